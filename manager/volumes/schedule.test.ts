/** Tests backups, their schedule, and restores. */
import { describe, expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { type BackupScheduleChange, emptyBackupRunResult } from '../../proto/gen/backup-schedule.ts'
import type { BackupSettings } from '../../proto/gen/specs.ts'
import type { VolumeRestore } from '../../proto/gen/volumes.ts'
import { backupTo, VolumeSwarm, type Wanted } from '../../test/volume-swarm.ts'
import { getCluster } from '../ca/ca.ts'
import { isBackupOverdue } from '../model/volumes/backups.ts'

const KEEP = { last: 3, hourly: 0, daily: 7, weekly: 0, monthly: 0 }
const NIGHTLY = backupTo({ everyMs: DAY_MS, atMs: 3 * HOUR_MS, keep: KEEP })
const HOURLY = { snapshots: true, backup: backupTo({ everyMs: HOUR_MS }) }

function withDatabase(wanted: Wanted = {}): VolumeSwarm {
  const swarm = new VolumeSwarm()
  swarm.create('db', wanted)
  return swarm
}

function backUp(swarm: VolumeSwarm, part: Partial<BackupSettings> = {}): void {
  swarm.ask({ kind: 'backup', backup: { settings: backupTo(part), startAgain: false } })
}

function restore(swarm: VolumeSwarm, name: string, part: Partial<VolumeRestore> = {}): void {
  const { destination } = backupTo()
  const asked = { sourceName: 'data', destination, snapshot: '', nodeId: '', replace: false }
  swarm.ask(
    {
      kind: 'restore',
      restore: {
        ...asked,
        allowInconsistent: false,
        dataFrom: [],
        untilWallMs: 0,
        checkpointId: '',
        ...part,
      },
    },
    name,
  )
}

describe('a backup', () => {
  test('from a snapshot stops nothing, and its order has the password', () => {
    const swarm = withDatabase({ settings: { snapshots: true } })
    const tasks = swarm.running('db')

    backUp(swarm)

    const access = { repository: '/backups', password: new Uint8Array([1]) }
    expect(swarm.answered.at(-1)).toMatchObject({ kind: 'backup', nodeId: 'n1', epoch: 1, access })
    expect([swarm.running('db'), swarm.volume().backups?.snapshot]).toEqual([tasks, 'abcd1234'])
  })

  test('waits while another node may create the repository, but only the first time', () => {
    const swarm = withDatabase({ on: 'n1', settings: HOURLY })
    swarm.create('other', { on: 'n2', mounts: ['more'], settings: HOURLY })
    const countBackups = (): number =>
      ['n1', 'n2'].flatMap((id) => swarm.orders(id).orders).filter(({ kind }) => kind === 'backup')
        .length

    const counts = [1, 2].map(() => {
      swarm.held.add('backup')
      swarm.pass(HOUR_MS - (swarm.wallMs % HOUR_MS) + 5_000)
      const count = countBackups()
      swarm.release()
      swarm.pass(5_000)
      return count
    })

    expect(counts).toEqual([1, 2])
  })

  test('takes turns with the first backup of the swarm to the same repository', () => {
    const swarm = withDatabase({ on: 'n1', settings: { snapshots: true } })
    const send = (body: BackupScheduleChange['body']): string =>
      swarm.send({ kind: 'backupScheduleChange', backupScheduleChange: { body } }).id ?? ''
    const begin = (): string =>
      send({ kind: 'begin', begin: { nodeId: 'n2', runnerId: 'r', followsChange: false } })
    const isOrdered = (): boolean => swarm.orders('n1').orders.some(({ kind }) => kind === 'backup')
    const version = getCluster(swarm.view).meta?.version ?? 0
    send({ kind: 'update', update: { settings: backupTo(), version, resume: false } })
    send({ kind: 'request', request: { startAgain: false } })
    const id = begin()
    swarm.held.add('backup')

    backUp(swarm)
    expect(isOrdered()).toBe(false)

    send({ kind: 'end', end: { id, result: { ...emptyBackupRunResult, error: 'full' } } })
    expect(isOrdered()).toBe(true)
    send({ kind: 'request', request: { startAgain: false } })
    expect(begin).toThrow('no backup can begin now')
    swarm.release()
    expect(begin).not.toThrow()
  })

  test('with a command names the task of the chosen service', () => {
    const swarm = withDatabase()
    swarm.create('tools')

    backUp(swarm, { command: ['dump'], service: 'tools' })

    const taskId = swarm.running('tools')[0]?.id
    expect(swarm.answered.at(-1)).toMatchObject({ kind: 'backup', command: ['dump'], taskId })
  })

  test('with a stop restarts no more tasks than a paused home has room for', () => {
    const swarm = new VolumeSwarm()
    const setMemory = (memoryBytes: number): void => {
      const node = swarm.getNode('n1')
      const resources = { nanoCpus: 0, memoryBytes, generic: [] }
      swarm.put({ ...node, description: node.description && { ...node.description, resources } })
    }
    setMemory(2e9)
    swarm.create('db', { replicas: 2, task: { resources: { reservations: { memoryBytes: 1e9 } } } })
    swarm.pass(MINUTE_MS)
    expect(swarm.where('db')).toEqual(['n1', 'n1'])
    swarm.setAvailability('n1', 'pause')
    swarm.held.add('backup')
    backUp(swarm, { stop: true })

    setMemory(1e9)
    swarm.release()

    expect(swarm.where('db')).toEqual(['n1'])
    expect(swarm.tasks('db').filter(({ status }) => status?.state === 'rejected')).toEqual([])
  })

  test.each([
    ['active', ''],
    ['active', 'wrong password'],
    ['pause', ''],
  ] as const)(
    'with a stop restarts the task on a home that is %s, after the result "%s"',
    (availability, error) => {
      const swarm = withDatabase({ task: { restart: { condition: 'none' } } })
      swarm.listen('db')
      swarm.pass(MINUTE_MS)
      swarm.setAvailability('n1', availability)
      swarm.failing.set('backup', error)
      swarm.held.add('backup').add('stop')
      backUp(swarm, { stop: true })
      const stopping = swarm.orders('n1').orders
      swarm.release('stop')
      const reading = swarm.reasons('db')

      swarm.changeLeader()
      swarm.release()

      expect([stopping, reading]).toEqual([[], ['volume data is being backed up']])
      expect(swarm.where('db')).toEqual(['n1'])
      expect(swarm.volume()).toMatchObject({
        epoch: 1,
        backups: { error: error && `n1: ${error}` },
      })
    },
  )

  test('to another place does not count as the scheduled one', () => {
    const swarm = withDatabase({ settings: HOURLY })
    const destination = { repository: '/other', passwordSecret: 'pw', credentialsSecret: '' }

    backUp(swarm, { destination })

    expect(swarm.volume()).toMatchObject({ outcomes: [{ error: '' }], backups: { snapshot: '' } })
  })
})

describe('a schedule', () => {
  test('backs up at once and then at the time of day, with the retention, under any leader', () => {
    const swarm = withDatabase({ settings: { snapshots: true, backup: NIGHTLY } })

    swarm.pass(DAY_MS)
    swarm.changeLeader()
    swarm.pass(DAY_MS)

    const { outcomes } = swarm.volume()
    expect(outcomes.slice(1).map(({ startedWallMs }) => startedWallMs % DAY_MS)).toEqual([
      3 * HOUR_MS,
      3 * HOUR_MS,
    ])
    expect(swarm.answered.find(({ kind }) => kind === 'backup')?.keep).toEqual(KEEP)
  })

  test('repeats a failed backup with growing pauses and at its next time, and is overdue', () => {
    const swarm = withDatabase({ settings: HOURLY })
    swarm.pass(MINUTE_MS)
    swarm.failing.set('backup', 'wrong password')
    swarm.pass(HOUR_MS - (swarm.wallMs % HOUR_MS) + 65 * MINUTE_MS)
    const failing = [
      swarm.volume().backups?.failures,
      isBackupOverdue(swarm.volume(), swarm.wallMs),
    ]

    swarm.failing.clear()
    swarm.pass(HOUR_MS)

    expect(failing).toEqual([4, true])
    expect([swarm.volume().backups?.error, isBackupOverdue(swarm.volume(), swarm.wallMs)]).toEqual([
      '',
      false,
    ])
  })

  test('says that the home is down, and makes up for all missed backups with one', () => {
    const swarm = withDatabase({ settings: HOURLY })
    swarm.turn('n1', 'down')
    swarm.pass(5 * HOUR_MS)
    const error = swarm.volume().backups?.error

    swarm.turn('n1', 'ready')
    swarm.pass(10 * MINUTE_MS)

    expect(error).toBe('the home of volume data, n1, is not up')
    expect(swarm.volume().outcomes).toMatchObject([{ cause: 'schedule', error: '' }])
  })

  test('rests while no service uses the volume', () => {
    const swarm = withDatabase({ settings: HOURLY })

    swarm.remove('db')
    swarm.pass(MINUTE_MS)
    const { outcomes } = swarm.volume()
    swarm.pass(3 * HOUR_MS)

    expect(outcomes).toMatchObject([{ kind: 'backup' }])
    expect([swarm.volume().outcomes, isBackupOverdue(swarm.volume(), swarm.wallMs)]).toEqual([
      outcomes,
      false,
    ])
  })

  test('stops no more slots at once than the disruption budget allows', () => {
    const swarm = withDatabase({
      mounts: ['data-{{.Task.Slot}}'],
      replicas: 3,
      settings: { backup: backupTo({ everyMs: HOUR_MS, stop: true }) },
      spec: { disruptionBudget: { maxUnavailable: 1 } },
    })
    swarm.watch = () =>
      expect(
        swarm.running('db').filter(({ desiredState }) => desiredState === 'running').length,
      ).toBeGreaterThan(1)

    swarm.pass(HOUR_MS)

    expect(swarm.answered.filter(({ kind }) => kind === 'backup')).toHaveLength(6)
  })
})

describe('a restore', () => {
  test('makes a new volume on any node, and its service waits for it', () => {
    const swarm = new VolumeSwarm()
    swarm.held.add('restore')
    restore(swarm, 'copy', { nodeId: 'n3', snapshot: 'abcd' })
    swarm.create('db', { mounts: ['copy'] })
    const waiting = [swarm.reasons('db'), swarm.orders('n3').orders]

    swarm.release()

    expect(waiting).toMatchObject([
      ['volume copy is being restored'],
      [{ sourceName: 'data', snapshot: 'abcd', epoch: 1 }],
    ])
    expect(swarm.where('db')).toEqual(['n3'])
  })

  test('that failed lets no task start on an empty volume', () => {
    const swarm = new VolumeSwarm()
    swarm.failing.set('restore', 'wrong password')
    restore(swarm, 'data')
    swarm.create('db')
    swarm.pass(HOUR_MS)
    const reasons = swarm.reasons('db')

    swarm.failing.clear()
    restore(swarm, 'data', { nodeId: 'n2' })

    expect(reasons).toEqual([expect.stringContaining('the restore of volume data failed')])
    expect(swarm.where('db')).toEqual(['n2'])
  })

  test('over a live volume keeps its data aside, and a failure does not stop the task', () => {
    const swarm = withDatabase()
    const tasks = swarm.running('db')
    swarm.failing.set('restore', 'no space left')
    restore(swarm, 'data', { replace: true })
    const afterFailure = swarm.running('db')

    swarm.failing.clear()
    restore(swarm, 'data', { replace: true })

    expect(afterFailure).toEqual(tasks)
    expect(swarm.running('db')).toMatchObject([{ nodeId: 'n1', replaces: tasks[0]?.id }])
    expect(swarm.volume()).toMatchObject({ epoch: 3, copies: [{ epoch: 1, reason: 'diverged' }] })
  })

  test('replaces a lost home', () => {
    const swarm = withDatabase()
    backUp(swarm, { stop: true })
    swarm.turn('n1', 'down')
    const reasons = swarm.reasons('db')

    restore(swarm, 'data', { replace: true })

    expect(reasons).toEqual([expect.stringContaining("'tsswarm volume restore data --replace'")])
    expect(swarm.where('db')).toEqual(['n2'])
  })
})
