/** Tests that the volumes of one task reach their standby from one moment. */
import { expect, test } from 'vitest'
import { MINUTE_MS } from '../../lib/clock.ts'
import type { Standby } from '../../proto/gen/volumes.ts'
import { ListingSwarm } from '../../test/listing-swarm.ts'

function withDatabase(): ListingSwarm {
  const swarm = new ListingSwarm()
  swarm.set({ standbys: 1, intervalMs: 5_000, maxLossMs: 30_000 }, 'data')
  swarm.set({ standbys: 1, intervalMs: MINUTE_MS, maxLossMs: 2 * MINUTE_MS }, 'wal')
  swarm.create('db', { mounts: ['data', 'wal'], task: { disconnect: { stopAfterMs: 10_000 } } })
  swarm.pass(32_000)
  return swarm
}

function listStandbys(swarm: ListingSwarm): readonly Standby[] {
  return ['data', 'wal'].flatMap((name) => swarm.volume(name).standbys)
}

test('volumes with different intervals are copied together, at the shorter one', () => {
  const swarm = withDatabase()

  const [data, wal] = listStandbys(swarm)

  expect(wal).toMatchObject({ momentId: data?.momentId || 'an id', takenMs: data?.takenMs })
  expect(swarm.now - (wal?.takenMs ?? 0)).toBeLessThan(5_000)
})

test.each(['failed', 'running'] as const)('a copy does not count if its partner is %s', (state) => {
  const swarm = withDatabase()
  const snapshots = listStandbys(swarm).map(({ snapshot }) => snapshot)
  swarm.held.add('copy')
  swarm.pass(4_000)
  const { orders } = swarm.orders('n2')
  expect(orders).toHaveLength(2)

  for (const order of orders) swarm.finish('n2', order, order.name === 'wal' ? { state } : {})
  swarm.cutPower()
  swarm.pass(MINUTE_MS)

  const promoted = swarm.answered.filter(({ kind }) => kind === 'promote')
  expect(promoted.map(({ snapshot }) => snapshot).sort()).toEqual(snapshots.sort())
})

test('the standby may repeat its last copies without a leader', () => {
  const swarm = withDatabase()

  const readers = swarm.orders('n1').homes.flatMap((home) => home.readers)
  const { follows } = swarm.orders('n2')

  expect(follows).toMatchObject([{ intervalMs: 5_000 }, { intervalMs: 5_000 }])
  for (const { snapshot: jobId, momentId } of listStandbys(swarm)) {
    expect(readers).toContainEqual({ jobId, nodeId: 'n2', isFinal: false, momentId })
    expect(follows.map(({ order }) => order?.jobId)).toContain(jobId)
  }
})

test('copies count although a partner of the volume has lost its last user', () => {
  const swarm = new ListingSwarm()
  for (const name of ['data', 'log1']) swarm.set({ standbys: 1, intervalMs: 5_000 }, name)
  const mounts = ['data', 'log{{.Task.Slot}}']
  swarm.create('db', { mounts })
  swarm.pass(MINUTE_MS)
  swarm.update('db', { mounts, replicas: 0 })
  swarm.held.add('copy')
  swarm.pass(MINUTE_MS)
  const { orders } = swarm.orders('n2')
  const [before] = swarm.volume().standbys

  for (const order of orders.toSorted((a, b) => b.name.localeCompare(a.name)))
    swarm.finish('n2', order)

  expect([swarm.volume('log1').users, swarm.volume().users.length]).toEqual([[], 1])
  expect(swarm.volume().standbys[0]?.takenMs).toBeGreaterThan(before?.takenMs ?? 0)
})
