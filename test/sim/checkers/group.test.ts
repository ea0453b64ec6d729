/**
 * Tests the Raft group checker by feeding it fabricated events from a healthy simulated cluster.
 */
import { expect, test } from 'vitest'
import type { Persist } from '../../../manager/consensus/consensus-interface.ts'
import { localCaller } from '../../../manager/manager.ts'
import { type Entry, NO_BYTES } from '../../../manager/raft/message.ts'
import { calmCluster, leaderOf, until } from '../calm.ts'
import type { SimNode } from '../sim-node.ts'
import { drawServiceSpec } from '../workload/specs.ts'
import type { World } from '../world.ts'
import { GroupChecker } from './group.ts'

/** A membership change entry, without a term or index. */
const CHANGE = { type: 'conf-change', data: NO_BYTES, confChange: undefined } as const

test('a commit without a quorum of disks is a violation', () => {
  const world = calmCluster(1)
  const leader = leaderOf(world)
  const group = new GroupChecker(world)
  const [first = 0, second = 0] = leader.consensus?.confState.voters ?? []
  expect([...group.stepped(leader)]).toEqual([])

  group.durable(first, commitMore(world, leader, 'one'))
  expect([...group.stepped(leader)].join()).toContain('S4')

  const end = commitMore(world, leader, 'two')
  group.durable(first, end)
  group.durable(second, end)
  expect([...group.stepped(leader)]).toEqual([])
})

test('a candidate must have applied all committed membership changes that it knows', () => {
  const world = calmCluster(1)
  const leader = leaderOf(world)
  const group = new GroupChecker(world)
  const { term, index } = commitMore(world, leader, 'one')
  const change = { ...CHANGE, term, index }
  expect([...group.appending(leader, [newPersist([change])])]).toEqual([])
  expect([...group.committed(leader, [change])]).toEqual([])
  expect([...group.campaigns(leader, { role: 'leader', term })]).toEqual([])

  // A fourth manager joins, so the leader now has four voters. The test hides this membership
  // change from the checker, which must therefore report a violation.
  world.join('m4', 'manager')
  until(world, () => leader.consensus?.confState.voters.length === 4)
  expect([...group.campaigns(leader, { role: 'leader', term })].join()).toContain('S12')
})

test('an index has one configuration, checked once all committed entries have arrived', () => {
  const world = calmCluster(1)
  const leader = leaderOf(world)
  const group = new GroupChecker(world)
  const { term, index } = commitMore(world, leader, 'one')
  const change = { ...CHANGE, term, index }
  expect([...group.appending(leader, [newPersist([change])])]).toEqual([])
  expect([...group.committed(leader, [change])]).toEqual([])
  world.join('m4', 'manager')
  until(world, () => leader.consensus?.confState.voters.length === 4)
  const end = leader.consensus?.status().commit ?? 0

  // The last committed entry could change the node's Raft configuration. So the checker must see
  // that entry before verifying the configuration.
  expect([...group.committed(leader, [{ term, index: end - 1 }])]).toEqual([])
  expect([...group.committed(leader, [{ term, index: end }])].join()).toContain('S12')
})

test('a log is compacted only up to its snapshot', () => {
  const world = calmCluster(1)
  const leader = leaderOf(world)
  const group = new GroupChecker(world)
  const snapshot = { index: 7, term: 1, confState: undefined, data: NO_BYTES }
  const cutAt = (compactIndex: number): Persist => ({
    ...newPersist([]),
    compaction: { snapshot, compactIndex, oldSnapshots: 0 },
  })

  expect([...group.appending(leader, [cutAt(7)])]).toEqual([])
  expect([...group.appending(leader, [cutAt(8)])].join()).toContain('S9')
})

test('a Raft id is used for one directory only', () => {
  const world = calmCluster(1)
  const leader = leaderOf(world)
  const group = new GroupChecker(world)

  expect([...group.joined(leader, 7)]).toEqual([])
  expect([...group.joined(leader, 8)]).toEqual([])
  expect([...group.joined(leader, 7)].join()).toContain('S12')
})

function newPersist(entries: readonly Entry[]): Persist {
  const nothing = { hardState: undefined, snapshot: undefined, compaction: undefined }
  return { sequence: 1, ...nothing, entries, mustSync: true }
}

/** Commits one more log entry without telling the checker that any node persisted it. */
function commitMore(world: World, leader: SimNode, name: string): { term: number; index: number } {
  const before = leader.consensus?.status().commit ?? 0
  const spec = drawServiceSpec(name, name, world.random.split(name))
  const body = { kind: 'serviceCreate', serviceCreate: { spec } } as const
  leader.write({ caller: localCaller, body }, false, () => undefined)
  until(world, () => (leader.consensus?.status().commit ?? 0) > before)
  const { term = 0, commit = 0 } = leader.consensus?.status() ?? {}
  return { term, index: commit }
}
