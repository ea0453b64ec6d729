/**
 * Tests which Raft ids new members get, how a member's address changes, and which nodes are
 * refused.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../lib/random.ts'
import type { MemberJoin } from '../proto/gen/control.ts'
import type { Member } from '../proto/gen/types.ts'
import { node, storeWith } from '../test/build.ts'
import { type JoinPlan, newRaftId, planMemberJoin } from './member-join.ts'

const view = storeWith({
  nodes: [
    node({ id: 'n1', spec: { role: 'manager' } }),
    node({ id: 'n2', spec: { role: 'manager' } }),
    node({ id: 'w1', spec: { role: 'worker' } }),
  ],
}).view()
const m1: Member = { raftId: 11, nodeId: 'n1', raftAddr: '10.0.0.1:7946', addr: '10.0.0.1:2377' }
const random = newSeededRandom('member-join')

function plan(
  part: Partial<MemberJoin>,
  callerId = part.nodeId ?? 'n1',
  isConnected = false,
): JoinPlan {
  return planMemberJoin(
    view,
    { nodeId: 'n1', raftAddr: m1.raftAddr, addr: m1.addr, raftId: 0, ...part },
    { caller: { nodeId: callerId, role: 'manager' }, members: [{ ...m1, isConnected }], random },
  )
}

test('a node that is not a member yet gets a new id', () => {
  const { member, change } = plan({ nodeId: 'n2', raftAddr: 'b:7946', addr: 'b:2377' })

  expect(member).toMatchObject({ nodeId: 'n2', raftAddr: 'b:7946', addr: 'b:2377' })
  expect(member?.raftId).not.toBe(11)
  expect(change).toEqual({ kind: 'add', member })
})

test('a member that returns with its directory keeps its membership unchanged', () => {
  expect(plan({ raftId: 11 })).toEqual({ member: m1, change: undefined })
})

test.each([{ raftAddr: '10.0.0.9:7946' }, { addr: '10.0.0.9:2377' }])(
  'a member that returns with another address is updated (%j)',
  (moved) => {
    const { member, change } = plan({ raftId: 11, ...moved })

    expect(member).toEqual({ ...m1, ...moved })
    expect(change).toEqual({ kind: 'update', member })
  },
)

test('a member that returns with an empty directory gets a new id', () => {
  const { member, change } = plan({ raftId: 0 })

  expect(member?.raftId).not.toBe(11)
  expect(change).toEqual({ kind: 'add', member })
})

test.each(['n1', 'n2'])(
  'a removed member that returns with its old id gets no membership (%s)',
  (nodeId) => {
    expect(plan({ nodeId, raftId: 5 })).toEqual({ member: undefined, change: undefined })
  },
)

test.each([
  ['for another node', { nodeId: 'n2' }, 'n1', 'permission-denied'],
  ['for a worker', { nodeId: 'w1' }, 'w1', 'failed-precondition'],
  ['for a node that is not there', { nodeId: 'n9' }, 'n9', 'failed-precondition'],
])('joining %s is refused', (_, part, callerId, code) => {
  expect(() => plan(part, callerId)).toThrow(expect.objectContaining({ code }))
})

test('a new raft id is neither zero nor the id of a member', () => {
  // Each Raft id is built from two random values. The first pair yields zero and the second an
  // existing member's id, so both must be rejected. The third pair yields an unused id.
  const draws = [0, 0, 0, 11, 0, 12]
  const scripted = { ...random, integer: () => draws.shift() ?? 99 }

  expect(newRaftId({ members: [m1], random: scripted })).toBe(12)
  expect(draws).toEqual([])
})

test('raft ids are safe integers over the whole range', () => {
  const ids = Array.from({ length: 1_000 }, () => newRaftId({ members: [], random }))

  for (const id of ids) expect(Number.isSafeInteger(id) && id > 0).toBe(true)
  expect(new Set(ids).size).toBe(1_000)
  expect(Math.max(...ids)).toBeGreaterThan(2 ** 51)
})

test('a delayed request does not replace a connected member', () => {
  expect(() => plan({ raftId: 0 }, 'n1', true)).toThrow(/is already connected as a manager/)
  expect(plan({ raftId: 0 }, 'n1', false).change).toMatchObject({ kind: 'add' })
  expect(plan({ raftId: 11 }, 'n1', true).change).toBeUndefined()
})
