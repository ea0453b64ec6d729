/** Tests what happens to new tasks if a volume gets neither a checkpoint nor a backup. */
import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { HOUR_MS, MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { emptyStackRemove, emptyStackRollback } from '../../proto/gen/control.ts'
import { emptyJobSchedule } from '../../proto/gen/schedules.ts'
import { emptyVolumeRemove } from '../../proto/gen/volumes.ts'
import { CheckpointSwarm, type Services } from '../../test/checkpoint-swarm.ts'
import { getScheduleStatus } from '../model/schedules/runs.ts'
import { listRevisions } from '../model/stacks.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'

const SHOP: Services = { db: {}, migrate: { mode: 'job' } }
const VERDICT = /volume data got no point .*n1: no room.*no route.*--accept-loss data/

function open(services: Services = { db: {} }, repository = '/b'): CheckpointSwarm {
  const swarm = new CheckpointSwarm().protect(repository).open(services)
  if ('migrate' in services) swarm.exit('shop_migrate', 'complete')
  swarm.pass(MINUTE_MS)
  return swarm
}

function spoil(swarm: CheckpointSwarm): CheckpointSwarm {
  swarm.broken.add('prepare')
  swarm.failing.set('backup', 'no route')
  swarm.starts.length = 0
  return swarm
}

function findVerdict({ view }: CheckpointSwarm, number: number) {
  return listRevisions(view, 'shop').find(({ revision }) => revision === number)?.verification
}

function listProblems(swarm: CheckpointSwarm): readonly string[] {
  return listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs)
    .filter(({ severity }) => severity === 'problem')
    .map(({ message }) => message)
}

function rollBack(swarm: CheckpointSwarm): void {
  swarm.send({ kind: 'stackRollback', stackRollback: { ...emptyStackRollback, name: 'shop' } })
  swarm.pass(MINUTE_MS)
}

describe('a deployment without a point', () => {
  test.each([
    ['/b', VERDICT],
    ['', /n1: no room.*no repository.*--accept-loss data/],
  ])('fails and leaves the old version running (repository "%s")', (repository, verdict) => {
    const swarm = spoil(open(SHOP, repository))
    const [old] = swarm.running('shop_db')

    swarm.deploy('v2', SHOP)
    swarm.pass(MINUTE_MS)
    swarm.mend(10 * MINUTE_MS)

    expect(findVerdict(swarm, 2)).toMatchObject({ state: 'failed', rollbackRevision: 3 })
    expect(findVerdict(swarm, 2)?.reason).toMatch(verdict)
    expect([swarm.starts, swarm.running('shop_db')[0]?.id]).toEqual([[], old?.id])
  })

  test('does not hold up a new volume that gets the name of the removed one', () => {
    const both: Services = { db: { mounts: ['data', 'wal'] } }
    const swarm = spoil(open(both))
    swarm.deploy('v2', both)
    swarm.pass(MINUTE_MS)
    swarm.remove('shop_db')
    swarm.mend(MINUTE_MS)
    swarm.ask({ kind: 'remove', remove: { ...emptyVolumeRemove, nodeId: 'n1' } }, 'wal')
    swarm.pass(MINUTE_MS)

    swarm.deploy('v3', both)
    swarm.pass(MINUTE_MS)

    expect(swarm.running('shop_db')).toHaveLength(1)
  })

  test('goes on if the loss is accepted, and the next one asks again', () => {
    const swarm = spoil(open())
    swarm.deploy('v2')
    swarm.pass(MINUTE_MS)

    swarm.accepting('data')
    swarm.deploy('v2')
    swarm.pass(MINUTE_MS)
    swarm.accepting('other')
    swarm.deploy('v3')
    swarm.pass(MINUTE_MS)

    expect(swarm.starts).toEqual(['db v2 on v1'])
  })

  test.each([
    ['checkpoint', (swarm: CheckpointSwarm) => swarm.slow.add('save')],
    ['backup', (swarm: CheckpointSwarm) => swarm.broken.add('prepare') && swarm.held.add('backup')],
  ])('waits for the end of its %s, which may still fail', (kind, delay) => {
    const swarm = open()
    delay(swarm)
    swarm.deploy('v2')
    swarm.pass(SECOND_MS)
    for (const order of swarm.orders('n1').orders.filter((each) => each.kind === 'backup'))
      swarm.finish('n1', order, { state: 'running', hasInstant: true, bytes: 1 })

    swarm.pass(20 * MINUTE_MS)
    expect(swarm.starts).toEqual([])
    swarm.mend(MINUTE_MS)

    const point = swarm.state().points.find(({ cause }) => cause === 'deployment')
    expect([swarm.starts, point?.backupId !== '']).toEqual([['db v2 on v1'], kind === 'backup'])
  })

  test('fails at once while the home is down, and the flag lets a repair through', () => {
    const services: Services = { db: { image: 'v1' }, web: { mounts: [] } }
    const swarm = open(services)
    swarm.turn('n2', 'down')
    swarm.turn('n1', 'down')
    swarm.pass(MINUTE_MS)

    swarm.deploy('v2', services)
    swarm.pass(SECOND_MS)
    expect(findVerdict(swarm, 2)?.reason).toMatch(/its home n1 is not up.*--accept-loss data/)
    swarm.accepting('data')
    swarm.deploy('v2', services)
    swarm.pass(11 * SECOND_MS)

    expect(swarm.starts.filter((each) => each.includes('v2'))).toEqual(['web v2 on v1'])
  })

  test('does not inherit the accepted loss of a deployment whose point it shares', () => {
    const services = { db: { mounts: ['data', 'other'] } }
    const swarm = open(services)
    swarm.starts.length = 0
    swarm.slow.add('save')
    swarm.accepting('data').deploy('v2', services)
    swarm.pass(20 * SECOND_MS)

    swarm.accepting('other').deploy('v3', services)
    swarm.broken.add('save')
    swarm.failing.set('backup', 'no route')
    swarm.slow.clear()
    swarm.pass(MINUTE_MS)

    expect(swarm.starts.filter((each) => each.includes('v3'))).toEqual([])
    expect(findVerdict(swarm, 3)?.reason).toMatch(/volume data got no point/)
  })

  test('does not start while the home is removed, and its mirror has yet to take over', () => {
    const swarm = open()
    swarm.held.add('promote')
    swarm.turn('n1', 'down')
    swarm.accepting('data')
    swarm.removeNode('n1')
    swarm.accepting()

    swarm.deploy('v2')
    swarm.pass(20 * SECOND_MS)
    swarm.mend(MINUTE_MS)

    const point = swarm.state().points.find(({ cause }) => cause === 'deployment')
    expect([swarm.read(point?.id), swarm.data.get('data')]).toEqual(['v1', 'v2'])
  })

  test('runs no job while the only copy is on a removed node, whose data may return', () => {
    const swarm = open(SHOP)
    swarm.held.add('copy').add('promote')
    for (const id of ['n1', 'n2']) swarm.turn(id, 'down')
    for (const id of ['n2', 'n1']) swarm.accepting('data').removeNode(id)
    swarm.accepting()

    swarm.deploy('v2', { db: {}, migrate: { mode: 'job', mounts: [] } })
    swarm.pass(MINUTE_MS)

    const started = [...swarm.view.tasks.list()].filter((task) => task.runningClusterMs > 0)
    expect(started.map(({ spec }) => spec?.container?.image)).not.toContain('v2')
    expect(findVerdict(swarm, 2)?.reason).toMatch(/got no point .*--accept-loss data/)
  })

  test('is not held up by a volume that no service uses any more', () => {
    const swarm = spoil(open({ db: {}, web: { mounts: [] } }))

    swarm.deploy('v2', { web: { mounts: [] } })
    swarm.pass(MINUTE_MS)

    expect(swarm.starts).toEqual(['web v2 on v1'])
  })
})

describe('a refused change that is not rolled back', () => {
  /** Returns a swarm whose stack was removed, and whose new deployment finds the old data. */
  function redeploy(): CheckpointSwarm {
    const swarm = open()
    swarm.send({ kind: 'stackRemove', stackRemove: { name: 'shop', expectedRevision: undefined } })
    swarm.pass(MINUTE_MS)
    spoil(swarm).deploy('v2')
    swarm.pass(MINUTE_MS)
    return swarm
  }

  test('is a problem, and starts neither by itself nor by a scaling', () => {
    const swarm = redeploy()
    swarm.deploy('v2', { db: { replicas: 2 } })
    swarm.pass(MINUTE_MS)
    swarm.mend(10 * MINUTE_MS)

    expect(swarm.starts).toEqual([])
    expect(listProblems(swarm)).toEqual([expect.stringMatching(/shop_db do not start.*no route/)])
  })

  test('gets a new try and a new verdict if it is repeated', () => {
    const swarm = redeploy()
    swarm.mend(10 * MINUTE_MS)

    swarm.deploy('v2')
    swarm.pass(MINUTE_MS)

    expect([swarm.starts, listProblems(swarm)]).toEqual([['db v2 on v1'], []])
    expect(findVerdict(swarm, 2)?.state).toBe('passed')
  })
})

test("the update of one service is rolled back, with a status that Docker's client shows", () => {
  const swarm = spoil(open())

  swarm.updateImage('v2')
  swarm.pass(MINUTE_MS)

  const { spec, updateStatus } = swarm.service('shop_db')
  expect([swarm.starts, spec?.task?.container?.image]).toEqual([[], 'v1'])
  expect(updateStatus?.message).toMatch(VERDICT)
})

test('a rollback by a user is refused, and its repetition has the same target', () => {
  const swarm = open()
  swarm.deploy('v2')
  swarm.pass(MINUTE_MS)

  rollBack(spoil(swarm))
  expect([swarm.starts, swarm.service('shop_db').updateStatus?.state]).toEqual([[], 'paused'])
  expect(findVerdict(swarm, 3)?.reason).toMatch(VERDICT)
  swarm.accepting('data')
  rollBack(swarm)

  expect([swarm.starts, findVerdict(swarm, 3)?.state]).toEqual([['db v1 on v2'], 'passed'])
})

test('a point does not name a revision that was replaced before any of its tasks started', () => {
  const swarm = open()
  swarm.held.add('stop')
  swarm.deploy('v2')
  swarm.pass(5 * SECOND_MS)

  swarm.deploy('v3')
  swarm.release('stop')
  swarm.pass(MINUTE_MS)

  const { points, deployedPointId } = swarm.state()
  expect(swarm.starts).not.toContain('db v2 on v1')
  expect(points.find(({ id }) => id === deployedPointId)?.origin?.revision).toBe(1)
})

test('a point names a replaced revision whose task has started while the point was awaited', () => {
  const swarm = open()
  swarm.held.add('stop')
  swarm.deploy('v2')
  swarm.pass(5 * SECOND_MS)

  swarm.held.add('checkpoint')
  swarm.deploy('v3')
  swarm.release('stop')
  swarm.pass(SECOND_MS)
  swarm.release('checkpoint')
  swarm.pass(MINUTE_MS)

  const { points, deployedPointId } = swarm.state()
  expect(swarm.starts).toContain('db v2 on v1')
  expect(points.find(({ id }) => id === deployedPointId)?.origin?.revision).toBe(2)
})

test("the automatic rollback of a service writes nothing into another deployment's point", () => {
  const swarm = open({ db: {}, web: { mounts: [] } })
  swarm.updateImage('v2')
  swarm.pass(12 * SECOND_MS)
  swarm.slow.add('prepare')
  swarm.updateImage('v3', 'web', { mounts: [] })

  swarm.exit('shop_db')
  swarm.pass(SECOND_MS)
  swarm.mend(MINUTE_MS)

  expect([swarm.read(swarm.state().deployedPointId), swarm.data.get('data')]).toEqual(['v2', 'v1'])
})

test('the automatic rollback to the last good version needs no point', () => {
  const swarm = open()
  swarm.deploy('v2')
  swarm.pass(5 * SECOND_MS)

  spoil(swarm).exit('shop_db')
  swarm.pass(2 * MINUTE_MS)

  expect(swarm.starts.at(-1)).toBe('db v1 on v2')
})

test('the automatic rollback to a version that has never run needs a point', () => {
  const swarm = spoil(open())
  swarm.send({ kind: 'stackRemove', stackRemove: { ...emptyStackRemove, name: 'shop' } })
  swarm.pass(MINUTE_MS)
  swarm.slow.add('prepare')
  swarm.deploy('v2')
  swarm.updateImage('v3')
  swarm.deploy('v4')
  swarm.slow.clear()

  swarm.pass(HOUR_MS)

  expect([swarm.service('shop_db').spec?.task?.container?.image, swarm.starts]).toEqual(['v3', []])
})

test('a scheduled run fails with the cause, and neither blocks the next one nor a run with the flag', () => {
  const schedule = { ...emptyJobSchedule, cron: '0 * * * *' }
  const swarm = spoil(open({ db: {}, report: { mode: 'job', spec: { schedule } } }))
  const { id } = swarm.service('shop_report')

  swarm.pass(HOUR_MS)
  const run = defined(getScheduleStatus(swarm.service('shop_report')).runs[0], 'run')
  expect([run.result, swarm.starts]).toEqual(['failed', []])
  expect(run.reason).toMatch(VERDICT)
  swarm.accepting('data')
  swarm.send({ kind: 'serviceRun', serviceRun: { id } })
  swarm.pass(MINUTE_MS)
  swarm.exit('shop_report', 'complete')
  swarm.mend(HOUR_MS)

  expect(swarm.starts).toEqual(['report v1 on v1', 'report v1 on v1'])
})
