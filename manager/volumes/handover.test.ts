/** Tests what becomes of the volumes of a host that shuts down. */
import { expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyMember } from '../../proto/gen/types.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'
import { backupTo, type Wanted } from '../../test/volume-swarm.ts'

const GUARDED = {
  settings: { standbys: 1, intervalMs: 5_000, maxLossMs: HOUR_MS, backup: backupTo() },
  task: { disconnect: { stopAfterMs: 10_000 } },
}

function withDatabase(wanted: Wanted, usedBytes = 2 ** 40): ListingSwarm {
  const swarm = new ListingSwarm()
  swarm.held.add('measure')
  swarm.create('db', wanted)
  swarm.pass(MINUTE_MS)
  for (const order of swarm.orders('n1').orders) swarm.finish('n1', order, { usedBytes })
  return swarm
}

function shutDown(swarm: ListingSwarm, nodeId = 'n1'): void {
  swarm.describe(nodeId, { isShuttingDown: true })
  swarm.pass(0)
}

test.each([
  ['a large volume with a standby', GUARDED, 2 ** 40],
  ['a small plain volume', {}, 2 ** 20],
  ['a large plain volume', {}, 2 ** 35],
])('the host waits until %s has moved with its last writes', (_name, wanted, usedBytes) => {
  const swarm = withDatabase(wanted, usedBytes)
  swarm.held.add('stop')

  shutDown(swarm)
  expect(swarm.orders('n1')).toMatchObject({ mayShutDown: false, isHandingOver: true })
  swarm.release('stop')

  expect([swarm.where('db'), swarm.orders('n1').mayShutDown]).toEqual([['n2'], true])
  expect(swarm.volume().outcomes).toMatchObject([{ kind: 'move', cause: 'shutdown', error: '' }])
})

test.each([
  ['a thousandth', 1, { mayShutDown: true }, 'longer than a shutdown can wait'],
  ['nothing', 0, { mayShutDown: true }, 'longer than a shutdown can wait'],
  ['a hundredth', 10, { isHandingOver: true }, undefined],
])('the task runs on while %s is copied in five minutes', (_name, bytes, orders, error) => {
  const swarm = withDatabase({})
  const tasks = swarm.running('db')
  swarm.held.add('copy')
  shutDown(swarm)
  for (const order of swarm.orders('n2').orders)
    swarm.finish('n2', order, { state: 'running', bytes, totalBytes: 1_000 })

  swarm.pass(5 * MINUTE_MS - 2_000)
  expect(swarm.orders('n1').isHandingOver).toBe(true)
  swarm.pass(4_000)

  expect(swarm.orders('n1')).toMatchObject(orders)
  expect(swarm.volume().outcomes.map(({ error }) => error)).toEqual(
    error === undefined ? [] : [expect.stringContaining(error)],
  )
  expect(swarm.running('db')).toEqual(tasks)
})

test('a backup gives way, and does not count as failed', () => {
  const swarm = withDatabase(GUARDED)
  swarm.held.add('backup')
  swarm.ask({ kind: 'backup', backup: { settings: undefined, startAgain: false } })

  shutDown(swarm)

  expect([swarm.where('db'), swarm.volume().backups?.error ?? '']).toEqual([['n2'], ''])
  expect(swarm.volume().outcomes[0]).toMatchObject({
    kind: 'backup',
    error: 'it gave way to another operation',
  })
})

test.each<[string, Wanted, (swarm: ListingSwarm) => unknown]>([
  ['its moves fail', GUARDED, (swarm) => swarm.failing.set('copy', 'no route')],
  [
    'the other hosts shut down too',
    GUARDED,
    (swarm) => ['n2', 'n3'].map((id) => shutDown(swarm, id)),
  ],
  [
    'the quorum goes with the host',
    GUARDED,
    (swarm) => swarm.put({ ...swarm.getNode('n1'), member: { ...emptyMember, raftId: 1 } }),
  ],
])('a volume waits for its host, and does not fail over, if %s', (_name, wanted, prepare) => {
  const swarm = withDatabase(wanted)
  prepare(swarm)

  shutDown(swarm)
  expect(swarm.orders('n1').mayShutDown).toBe(true)
  swarm.turnNode('n1', 'down', { isAbsencePlanned: true })
  swarm.pass(5 * MINUTE_MS)
  swarm.describe('n1', { isShuttingDown: false })
  swarm.turn('n1', 'ready')
  swarm.pass(MINUTE_MS)

  expect([swarm.where('db'), swarm.volume().epoch]).toEqual([['n1'], 1])
})
