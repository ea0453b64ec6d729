/** Tests when checkpoints are made, which tasks wait for them, and which nodes keep them. */
import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { DAY_MS, HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { emptyStackRollback } from '../../proto/gen/control.ts'
import { emptyProductionUpdate } from '../../proto/gen/production.ts'
import { emptyJobSchedule } from '../../proto/gen/schedules.ts'
import type { BackupSettings } from '../../proto/gen/specs.ts'
import { CheckpointSwarm, type Services, type Step } from '../../test/checkpoint-swarm.ts'
import { getDeployedWallMs } from '../model/checkpoints/revisions.ts'
import { withState } from '../model/checkpoints/sets.ts'
import { listRevisions } from '../model/stacks.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'
import { sortOldNodes } from '../restore/old-nodes.ts'
import { listRestoreChanges } from '../restore/restored-state.ts'
import { withWish } from './rounds.ts'

/** New tasks wait this long for the mirror's copy of their checkpoint. */
const SAVE_MS = 15 * SECOND_MS
const TWO: Services = { db: {}, files: { mounts: ['files'] } }
const WEB: Services = { db: { image: 'v1' }, web: { mounts: [] } }

function newSwarm(services?: Services): CheckpointSwarm {
  return new CheckpointSwarm().protect().open(services)
}

/** Returns a swarm in which the volume `files` lives on n3. */
function newSpreadSwarm(): CheckpointSwarm {
  const swarm = newSwarm(TWO)
  swarm.move('n3', 'files')
  swarm.pass(MINUTE_MS)
  expect([swarm.volume().nodeId, swarm.volume('files').nodeId]).toEqual(['n1', 'n3'])
  swarm.starts.length = 0
  return swarm
}

function listCauses(swarm: CheckpointSwarm, name = 'data'): readonly string[] {
  return swarm.state(name).points.flatMap(({ cause }) => (cause === 'period' ? [] : cause))
}

function withBackup(swarm: CheckpointSwarm, part: Partial<BackupSettings>): void {
  const { settings } = swarm.volume()
  swarm.set({ ...settings, backup: { ...defined(settings?.backup, 'the backup'), ...part } })
  swarm.pass(MINUTE_MS)
  expect(swarm.volume().settings?.backup).toMatchObject(part)
  swarm.starts.length = 0
}

function listHolders(swarm: CheckpointSwarm, id = ''): readonly string[] {
  return ['n1', 'n2', 'n3'].filter((nodeId) => swarm.kept(nodeId).has(id))
}

describe('regular checkpoints', () => {
  test('come every five minutes without a stop, and thin out on both sides until two days are over', () => {
    const swarm = newSwarm()

    swarm.pass(HOUR_MS)
    expect(swarm.answered.filter(({ checkpoint }) => checkpoint?.step === 'save')).toHaveLength(12)
    swarm.pass(HOUR_MS)
    const ids = swarm.state().points.map(({ id }) => id)
    expect([ids.length, swarm.starts]).toEqual([15, []])
    expect([[...swarm.kept('n1')], [...swarm.kept('n2')]]).toEqual([ids, ids])
    swarm.now += 2 * DAY_MS
    swarm.pass(MINUTE_MS)

    expect([swarm.kept('n1').size, swarm.kept('n2').size]).toEqual([1, 1])
  })

  test('hold all volumes of a stack before any of them goes on', () => {
    const swarm = newSpreadSwarm()
    const listSteps = (): readonly unknown[] =>
      swarm.answered.flatMap(({ checkpoint, name }) => (name === 'data' && checkpoint?.step) || [])
    swarm.answered.length = 0

    swarm.slow.add('prepare on n3')
    swarm.take()
    expect(listSteps()).toEqual(['prepare'])
    swarm.slow.add('hold on n3').delete('prepare on n3')
    swarm.pass(0)
    expect(listSteps()).toEqual(['prepare', 'hold'])
    swarm.mend()

    expect(swarm.state('files').points.at(-1)?.id).toBe(swarm.state().points.at(-1)?.id)
    expect(swarm.answered.some(({ checkpoint }) => checkpoint?.isAlone)).toBe(false)
  })

  test('claim no common instant for a volume that has gone to another stack meanwhile', () => {
    const swarm = newSpreadSwarm()
    swarm.slow.add('prepare on n3')
    swarm.take()

    const object = { ...swarm.volume('files'), labels: new Map([[STACK_LABEL, 'blog']]), users: [] }
    swarm.remove('shop_files')
    swarm.write([{ kind: 'update', table: 'volumes', object }])
    swarm.pass(2 * SECOND_MS)
    swarm.mend()

    const points = ['data', 'files'].map((name) => swarm.state(name).points.at(-1))
    expect(points).toMatchObject([{ isApart: false }, { id: points[0]?.id, isApart: true }])
  })

  test('claim none either if the volume has gone there before its round began', () => {
    const swarm = newSpreadSwarm()
    const pointId = '0loyw6gg6m76'
    const wished = ['data', 'files'].map((name) =>
      withWish(swarm.volume(name), 'deployment', swarm, { pointId }),
    )

    swarm.remove('shop_files')
    swarm.write(
      wished.map((each, at) => {
        const moved = { ...each, labels: new Map([[STACK_LABEL, 'blog']]), users: [] }
        return { kind: 'update', table: 'volumes', object: at === 0 ? each : moved }
      }),
    )
    swarm.pass(SECOND_MS)

    const points = ['data', 'files'].map((name) => swarm.state(name).points.at(-1))
    expect(points).toMatchObject(Array(2).fill({ id: pointId, isApart: true }))
  })

  test('name the new revision if they begin as the wait of a deployment ends', () => {
    const swarm = newSwarm()
    swarm.slow.add('fetch')
    swarm.deploy('v2')
    const nextMs = defined(swarm.state().round, 'the round').stepMs + SAVE_MS
    const object = withState(swarm.volume(), { nextMs })
    swarm.write([{ kind: 'update', table: 'volumes', object }])

    swarm.pass(20 * SECOND_MS)

    const point = swarm.state().points.at(-1)
    expect([point?.cause, point?.origin?.revision]).toEqual(['period', 2])
  })

  test('become a warning if they fail for long', () => {
    const swarm = newSwarm()
    const listProblems = (): readonly string[] =>
      listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs).map(({ message }) => message)

    swarm.broken.add('save')
    swarm.pass(6 * MINUTE_MS)
    expect(listProblems()).toEqual([])
    swarm.pass(6 * MINUTE_MS)
    expect(listProblems()).toEqual(['volume data gets no new checkpoints: n1: no room'])
    swarm.mend(5 * MINUTE_MS)
    expect(listProblems()).toEqual([])
  })

  test('need the production settings', () => {
    const services = { db: { settings: { mirrors: 1 } } }
    const swarm = new CheckpointSwarm().open(services)

    swarm.deploy('v2', services)
    swarm.pass(HOUR_MS)

    expect([swarm.volume().hasBlockFile, swarm.starts]).toEqual([true, ['db v2 on v1']])
    expect(swarm.answered.filter(({ kind }) => kind === 'checkpoint')).toEqual([])
    expect(() => swarm.take()).toThrow('checkpoints need the production settings')
  })

  test('end with the production settings, and those that exist can be used until they expire', () => {
    const swarm = new CheckpointSwarm().protect('').open()
    swarm.deploy('v2')
    swarm.pass(MINUTE_MS)
    const atWallMs = getDeployedWallMs(swarm.view, 'shop')
    swarm.slow.add('save')
    swarm.take()

    swarm.send({ kind: 'productionUpdate', productionUpdate: emptyProductionUpdate })
    swarm.mend(MINUTE_MS)
    const { points } = swarm.state()
    swarm.pass(10 * MINUTE_MS)
    expect([swarm.state().round, swarm.state().points.at(-1)]).toEqual([undefined, points.at(-1)])
    swarm.rewind(atWallMs, 'data')
    swarm.pass(MINUTE_MS)
    expect(swarm.state().outcomes).toMatchObject([{ error: '' }])
    swarm.pass(10 * DAY_MS)

    expect([swarm.state().points, swarm.kept('n1').size, swarm.kept('n2').size]).toEqual([[], 0, 0])
    expect([swarm.volume().settings?.mirrors, swarm.running('shop_db').length]).toEqual([1, 1])
  })
})

describe('new tasks', () => {
  const rollBack = (swarm: CheckpointSwarm): unknown =>
    swarm.send({ kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'shop' } })
  const updateWeb = (swarm: CheckpointSwarm): void => {
    const { annotations } = swarm.service('shop_web').spec ?? {}
    swarm.update('shop_web', { image: 'v3', mounts: [], spec: { annotations } })
  }
  const job = { mode: 'job', mounts: [] } as const
  const addJob = (swarm: CheckpointSwarm): void =>
    swarm.deploy('v2', { ...WEB, migrate: { ...job, image: 'v3' } })

  test.each<[string, (swarm: CheckpointSwarm) => void, string, string]>([
    ['a deployment', (swarm) => swarm.deploy('v3', WEB), 'deployment', 'web v3 on v1'],
    ['a service update', updateWeb, 'deployment', 'web v3 on v1'],
    ['a stack rollback', rollBack, 'rollback', 'web v1 on v1'],
    [
      'a service rollback',
      (each) => each.update('shop_web', 'rollback'),
      'rollback',
      'web v1 on v1',
    ],
    ['a job', addJob, 'deployment', 'migrate v3 on v1'],
  ])('of %s wait until both sides have a checkpoint', (_, act, cause, start) => {
    const swarm = newSwarm(WEB)
    swarm.deploy('v2', WEB)
    swarm.pass(MINUTE_MS)
    swarm.starts.length = 0

    swarm.slow.add('fetch')
    act(swarm)
    swarm.changeLeader()
    swarm.pass(5 * SECOND_MS)
    expect([swarm.starts, swarm.running('shop_web').length]).toEqual([[], 1])
    swarm.mend()

    expect([swarm.starts, listCauses(swarm)]).toEqual([[start], ['deployment', cause]])
  })

  test('wait for a volume that their stack uses, although it belongs to another service', () => {
    const swarm = new CheckpointSwarm().protect()
    swarm.create('tool', { image: 'v1' })
    swarm.open(WEB)
    expect(swarm.volume().labels.has(STACK_LABEL)).toBe(false)
    const before = listCauses(swarm)
    swarm.slow.add('hold')

    swarm.deploy('v2', WEB)

    expect(swarm.starts).toEqual([])
    swarm.mend(MINUTE_MS)
    expect(listCauses(swarm)).toEqual([...before, 'deployment'])
  })

  test('do not take the point of a deployment that was rolled back while it waited', () => {
    const swarm = newSwarm()
    swarm.slow.add('fetch')
    swarm.deploy('v2', WEB)
    swarm.send({ kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'shop' } })
    swarm.data.set('data', 'later')

    swarm.deploy('v3')
    swarm.mend(MINUTE_MS)

    expect(swarm.read(swarm.state().deployedPointId)).toBe('later')
  })

  test('of a service rollback still belong to a rollback after their wait', () => {
    const swarm = newSwarm(WEB)
    swarm.deploy('v2', WEB)
    swarm.pass(MINUTE_MS)

    swarm.update('shop_web', 'rollback')
    swarm.pass(MINUTE_MS)

    expect(swarm.service('shop_web').updateStatus?.state).toBe('rollback-completed')
  })

  test('of each scheduled run wait for a checkpoint', () => {
    const schedule = { ...emptyJobSchedule, cron: '0 * * * *' }
    const swarm = newSwarm({ db: {}, report: { ...job, spec: { schedule } } })

    for (const count of [1, 2]) {
      swarm.pass(HOUR_MS - (swarm.wallMs % HOUR_MS) - SECOND_MS)
      swarm.slow.add('prepare')
      swarm.pass(5 * SECOND_MS)
      expect(swarm.starts).toHaveLength(count - 1)
      swarm.mend()
      expect([swarm.starts.length, listCauses(swarm).length]).toEqual([count, count])
      swarm.exit('shop_report', 'complete')
    }
  })

  test('do not wait if a service is only scaled', () => {
    const swarm = newSwarm(WEB)

    swarm.slow.add('prepare')
    swarm.deploy('v1', { ...WEB, web: { mounts: [], replicas: 2 } })

    expect(swarm.starts).toEqual(['web v1 on v1'])
  })

  test.each<['slow' | 'broken', Step, number]>([
    ['slow', 'prepare on n1', 31],
    ['slow', 'hold on n1', 11],
    ['broken', 'prepare on n1', 0],
    ['broken', 'save on n1', 0],
  ])(
    'get a backup in place of a %s %s after %i s, and other volumes get theirs',
    (how, step, seconds) => {
      const swarm = newSpreadSwarm()

      swarm[how].add(step)
      swarm.deploy('v2', TWO)
      swarm.pass(seconds * SECOND_MS)

      expect(swarm.starts).toHaveLength(2)
      const [own, other] = ['data', 'files'].map((name) => swarm.state(name).points.at(-1))
      expect([swarm.read(own?.backupId), swarm.read(other?.id, 'files')]).toEqual(['v1', 'v1'])
      expect(own).toMatchObject({ id: other?.id, cause: 'deployment', isApart: true })
    },
  )

  test('wait for a checkpoint from the mirror that is taking over', () => {
    const swarm = newSwarm()
    swarm.held.add('promote')
    swarm.turn('n1', 'down')

    swarm.deploy('v2')
    swarm.pass(3 * SECOND_MS)
    swarm.mend(MINUTE_MS)

    const point = swarm.state().points.find(({ cause }) => cause === 'deployment')
    expect([swarm.read(point?.id), swarm.data.get('data')]).toEqual(['v1', 'v2'])
  })

  test('get a new id for all volumes if the home fails while it saves, and may have the first try', () => {
    const swarm = newSpreadSwarm()
    swarm.slow.add('save on n1')
    swarm.deploy('v2', TWO)
    swarm.pass(SECOND_MS)
    const firstId = swarm.state().round?.point?.id

    swarm.turn('n1', 'down')
    swarm.mend(MINUTE_MS)

    const { deployedPointId: id } = swarm.state('files')
    expect([firstId, swarm.state().deployedPointId]).toEqual([expect.not.stringMatching(id), id])
    for (const name of ['data', 'files']) {
      expect(swarm.state(name).points.find((each) => each.id === id)?.isApart).toBe(false)
      expect([swarm.read(id, name), swarm.data.get(name)]).toEqual(['v1', 'v2'])
    }
  })

  test('do not take an earlier backup that is still under way for theirs', () => {
    const swarm = new CheckpointSwarm({ checkpoints: true }).protect()
    swarm.held.add('backup')
    const { id, kind } = swarm.open().volume().operation ?? {}

    swarm.deploy('v2')
    swarm.mend()

    expect([kind, listCauses(swarm)]).toEqual(['backup', ['deployment']])
    expect(swarm.volume().outcomes.map((each) => each.id)).not.toContain(id)
  })

  test('wait for a backup, where the volume has snapshots but no mirror', () => {
    const swarm = new CheckpointSwarm({ checkpoints: true }).protect().open()

    swarm.held.add('backup')
    swarm.deploy('v2')
    swarm.pass(30 * SECOND_MS)
    expect(swarm.starts).toEqual([])
    swarm.mend()

    const [point] = swarm.state().points
    expect([swarm.read(point?.backupId), swarm.starts]).toEqual(['v1', ['db v2 on v1']])
    swarm.ask({ kind: 'backup', backup: { settings: undefined, startAgain: false } })
    const newest = swarm.answered.findLast(({ kind }) => kind === 'backup')
    expect(newest?.keepBackupIds).toEqual([point?.backupId])
    const backups = swarm.answered.filter(({ kind }) => kind === 'backup')
    expect(backups.slice(-2).map(({ isAwaited }) => isAwaited)).toEqual([true, false])
  })

  test('start once that backup has its snapshot, if its loss is accepted', () => {
    const swarm = new CheckpointSwarm({ checkpoints: true }).protect().open()
    swarm.accepting('data')
    swarm.held.add('backup')
    swarm.deploy('v2')
    swarm.pass(SECOND_MS)
    const [order] = swarm.orders('n1').orders.filter(({ kind }) => kind === 'backup')

    swarm.finish('n1', defined(order, 'the backup'), { state: 'running', hasInstant: true })
    swarm.pass(SECOND_MS)
    expect(swarm.starts).toEqual(['db v2 on v1'])
    swarm.pass(10 * MINUTE_MS)
    swarm.mend()

    expect(listCauses(swarm)).toEqual(['deployment'])
  })

  /** Returns a swarm that deploys v3 while it sends the backup from before v2. */
  function deployTwice(bytes: number): CheckpointSwarm {
    const swarm = new CheckpointSwarm({ checkpoints: true }).protect().open()
    swarm.accepting('data')
    swarm.held.add('backup')
    swarm.deploy('v2')
    swarm.pass(SECOND_MS)
    const [order] = swarm.orders('n1').orders.filter(({ kind }) => kind === 'backup')
    swarm.finish('n1', defined(order, 'the backup'), { state: 'running', hasInstant: true, bytes })
    swarm.pass(20 * SECOND_MS)
    swarm.deploy('v3')
    return swarm
  }

  test('wait until the backup of the deployment before is sent, and get their own', () => {
    const swarm = deployTwice(1)

    swarm.pass(5 * MINUTE_MS)
    expect(swarm.starts).toEqual(['db v2 on v1'])
    swarm.mend(5 * SECOND_MS)

    expect(swarm.starts.at(-1)).toBe('db v3 on v2')
    expect(listCauses(swarm)).toEqual(['deployment', 'deployment'])
    expect(swarm.read(swarm.state().points.at(-1)?.backupId)).toBe('v2')
  })

  test.each([
    ['cannot reach its repository', 0, 3],
    ['is very large', 1, 10],
  ])('do not wait for ever if that backup %s', (_, bytes, minutes) => {
    const swarm = deployTwice(bytes)

    swarm.pass(minutes * MINUTE_MS + 2 * SECOND_MS)

    expect(swarm.starts.at(-1)).toBe('db v3 on v2')
    expect(swarm.state().error).toBe('an earlier backup was still being sent')
  })

  test('use the snapshots of a volume, even if its own backups stop it', () => {
    const swarm = new CheckpointSwarm({ checkpoints: true }).protect().open(WEB)
    withBackup(swarm, { stop: true })

    swarm.deploy('v2', WEB)
    swarm.pass(MINUTE_MS)

    expect([swarm.starts, listCauses(swarm)]).toEqual([['web v2 on v1'], ['deployment']])
  })
})

describe('a volume whose backup stops its tasks', () => {
  const MIGRATED: Services = { db: { image: 'v1' }, migrate: { mode: 'job', mounts: [] } }
  const open = (services?: Services): CheckpointSwarm =>
    new CheckpointSwarm({ btrfs: false, listsCopies: true }).protect().open(services)

  test('gets one before a deployment, and goes back to it and forward again', () => {
    const swarm = open()

    swarm.deploy('v2')
    swarm.pass(MINUTE_MS)
    expect(swarm.read(swarm.state().points[0]?.backupId)).toBe('v1')
    expect(swarm.starts.at(-1)).toBe('db v2 on v1')
    swarm.rewind()
    swarm.pass(MINUTE_MS)
    expect(swarm.starts.at(-1)).toBe('db v1 on v1')
    swarm.rewind(swarm.state().points.find(({ cause }) => cause === 'rewind')?.asOfWallMs)
    swarm.pass(MINUTE_MS)

    expect(swarm.starts.at(-1)).toBe('db v2 on v2')
  })

  test('runs again before a migration starts, however long the backup takes', () => {
    const swarm = open(MIGRATED)
    swarm.exit('shop_migrate', 'complete')
    swarm.held.add('backup')

    swarm.deploy('v2', MIGRATED)
    swarm.pass(30 * MINUTE_MS)
    expect(swarm.starts).toEqual([])
    swarm.mend(5 * SECOND_MS)

    expect(swarm.starts).toEqual(['db v1 on v1', 'migrate v2 on v1'])
  })

  test('lets no deployment run out of time while it waits for that backup', () => {
    const swarm = open(WEB)
    swarm.held.add('backup')

    swarm.deploy('v2', { ...WEB, added: { mounts: [] } })
    swarm.pass(30 * MINUTE_MS)
    expect(swarm.service('shop_web').updateStatus?.state).toBe('updating')
    swarm.mend(2 * MINUTE_MS)

    expect(listRevisions(swarm.view, 'shop')[0]?.verification?.state).toBe('passed')
    expect(swarm.starts.slice(1).sort()).toEqual(['added v2 on v1', 'web v2 on v1'])
  })

  test.each(['held', 'failing'] as const)('runs on if the test of its repository is %s', (how) => {
    const swarm = open(WEB)
    if (how === 'held') swarm.held.add('probe')
    else swarm.failing.set('probe', 'no route')

    swarm.deploy('v2', WEB)
    swarm.pass(4 * MINUTE_MS)

    expect([swarm.starts, listCauses(swarm)]).toEqual([[], []])
    expect([swarm.running('shop_db').length, swarm.running('shop_web').length]).toEqual([1, 1])
  })

  test.each([
    ['0 * * * *', 2],
    ['*/10 * * * *', 12],
  ])('stops once an hour for a job with the schedule %s', (cron, runs) => {
    const schedule = { ...emptyJobSchedule, cron }
    const swarm = open({ db: {}, mail: { mode: 'job', mounts: [], spec: { schedule } } })

    for (let minute = 0; minute < 120; minute++) {
      swarm.pass(MINUTE_MS)
      if (swarm.running('shop_mail').length > 0) swarm.exit('shop_mail', 'complete')
    }

    expect(swarm.starts.slice(0, 2)).toEqual(['db v1 on v1', 'mail v1 on v1'])
    expect(swarm.starts.filter((each) => each.startsWith('mail'))).toHaveLength(runs)
    expect(listCauses(swarm)).toEqual(['job', 'job'])
  })

  test('also stops if its own backups run a command, whose files could not go back', () => {
    const swarm = open(WEB)
    withBackup(swarm, { stop: false, command: ['dump'] })

    swarm.deploy('v2', WEB)
    swarm.pass(MINUTE_MS)

    expect(swarm.starts).toEqual(['db v1 on v1', 'web v2 on v1'])
    expect(listCauses(swarm)).toEqual(['deployment'])
  })
})

describe('the copies of a checkpoint', () => {
  test('stay on both sides through a switch and a failover, and follow to a new mirror', () => {
    const swarm = newSwarm()
    const id = swarm.state().points[0]?.id

    swarm.move('n2')
    swarm.pass(MINUTE_MS)
    expect([swarm.volume().nodeId, listHolders(swarm, id)]).toEqual(['n2', ['n1', 'n2']])
    swarm.turn('n2', 'down')
    swarm.pass(10 * MINUTE_MS)
    expect([swarm.volume().nodeId, listHolders(swarm, id)]).toEqual(['n1', ['n1', 'n2', 'n3']])
    swarm.turn('n2', 'ready')
    swarm.pass(5 * MINUTE_MS)

    expect([listHolders(swarm, id), swarm.kept('n2').size]).toEqual([['n1', 'n3'], 0])
  })

  test('stay on a former home while the mirror is down', () => {
    const swarm = newSwarm()
    const id = swarm.state().points[0]?.id

    swarm.slow.add('fetch')
    swarm.move('n3')
    swarm.pass(MINUTE_MS)
    swarm.turn(swarm.volume().mirror?.nodeId ?? '', 'down')
    swarm.mend(MINUTE_MS)

    expect(listHolders(swarm, id)).toEqual(['n1', 'n2', 'n3'])
  })

  test('do not count on a node that is deleting them, even if it becomes the home again', () => {
    const swarm = newSwarm()
    const id = swarm.state().points[0]?.id ?? ''
    swarm.slow.add('tidy on n1')
    swarm.move('n3')
    swarm.pass(MINUTE_MS)
    expect(swarm.orders('n1').orders[0]?.checkpoint?.dropIds).toEqual([id])
    swarm.kept('n1').delete(id)

    swarm.move('n1')
    expect(listHolders(swarm, id)).toEqual(['n2', 'n3'])
    swarm.mend(MINUTE_MS)

    expect(listHolders(swarm, id)).toEqual(['n1', 'n2'])
  })

  test('do not count on a node whose deletion has given way to another job', () => {
    const swarm = newSwarm()
    const id = swarm.state().points[0]?.id ?? ''
    swarm.slow.add('tidy on n1')
    swarm.move('n3')
    swarm.pass(MINUTE_MS)
    swarm.kept('n1').delete(id)
    swarm.move('n1')

    swarm.slow.add('prepare')
    swarm.take()
    swarm.pass(5 * SECOND_MS)

    expect(swarm.state().points[0]?.nodeIds).toEqual(['n2', 'n3'])
  })

  test.each<[string, (swarm: CheckpointSwarm) => void]>([
    ['a checkpoint is made', (swarm) => swarm.take()],
    ['the node is away', (swarm) => swarm.turn('n1', 'down')],
  ])('await the result of a deletion, also if %s meanwhile', (_, happen) => {
    const swarm = newSwarm()
    swarm.slow.add('tidy on n1')
    swarm.move('n3')
    swarm.pass(MINUTE_MS)
    const [tidy] = swarm.state().jobs

    swarm.slow.add('prepare')
    happen(swarm)
    swarm.pass(5 * SECOND_MS)

    expect(tidy?.step).toBe('tidy')
    expect(swarm.state().jobs).toContainEqual(tidy)
  })

  test('are forgotten once both nodes have deleted them for lack of room', () => {
    const swarm = newSwarm()

    for (const nodeId of ['n1', 'n2']) swarm.kept(nodeId).clear()
    swarm.take()
    swarm.pass(6 * MINUTE_MS)

    expect(swarm.state().points.map(({ cause }) => cause)).toEqual(['request', 'period'])
  })

  test.each<[string, (swarm: CheckpointSwarm) => void]>([
    [
      'is removed and discarded',
      (swarm) => {
        swarm.pass(MINUTE_MS)
        swarm.ask({ kind: 'remove', remove: { nodeId: 'n1', canWait: false, awaitedId: '' } })
        swarm.ask({ kind: 'discard', discard: { nodeId: '', epoch: 0 } })
      },
    ],
    ['is forgotten', (swarm) => swarm.ask({ kind: 'forget', forget: { force: true } })],
    ['turns them off', (swarm) => swarm.set({ ...swarm.volume().settings, checkpoints: false })],
  ])('are deleted if the volume %s, also on a node that returns later', (_, act) => {
    const swarm = newSwarm()
    swarm.remove('shop_db')
    swarm.turn('n2', 'disconnected')

    act(swarm)
    expect([swarm.kept('n1').size, swarm.kept('n2').size]).toEqual([0, 1])
    swarm.turn('n2', 'ready')
    swarm.pass(5 * MINUTE_MS)

    expect(swarm.kept('n2').size).toBe(0)
    expect([...swarm.view.volumes.list()].flatMap((each) => each.checkpoints?.points)).toEqual([])
  })
})

test('a restored swarm does not give the present data the time of an old deployment', () => {
  const swarm = newSwarm()
  swarm.slow.add('prepare')
  swarm.take()
  swarm.deploy('v2')
  const { view } = swarm
  const host = swarm.getNode('n1')

  const changes = listRestoreChanges(view, host, sortOldNodes(view, host, ['n1']), swarm.wallMs)

  const restored = changes.find(({ table }) => table === 'volumes')
  expect(swarm.state()).toMatchObject({ wish: {}, round: {}, jobs: [{}] })
  expect(restored).toMatchObject({
    object: { checkpoints: { wish: undefined, round: undefined, jobs: [] } },
  })
})
