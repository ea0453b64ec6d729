/** Tests the Raft group's membership, both now and at earlier log indexes. */
import { expect, test } from 'vitest'
import type { Member } from '../../proto/gen/types.ts'
import { type ConfState, emptyConfState } from '../raft/message.ts'
import { RaftGroup } from './raft-group.ts'

function memberOf(raftId: number): Member {
  return { raftId, nodeId: `n${raftId}`, raftAddr: `n${raftId}:7946`, addr: `n${raftId}:2377` }
}

function confOf(voters: readonly number[], learners: readonly number[] = []): ConfState {
  return { ...emptyConfState, voters: [...voters], learners: [...learners] }
}

function newGroup(...voters: readonly number[]): RaftGroup {
  const group = new RaftGroup(1, emptyConfState)
  group.install({ index: 5, confState: confOf(voters), members: voters.map(memberOf) })
  return group
}

const idsOf = (members: readonly Member[]): readonly number[] =>
  members.map((member) => member.raftId)

test('a member is in the group from its addition to its removal', () => {
  const group = newGroup(1, 2)

  group.apply(6, confOf([1, 2], [3]), [memberOf(3)])
  const added = idsOf(group.list())
  group.apply(8, confOf([1, 3]), [])

  expect([added, idsOf(group.list())]).toEqual([
    [1, 2, 3],
    [1, 3],
  ])
})

test('a snapshot contains the group of its index, not the current one', () => {
  const group = newGroup(1, 2)
  group.apply(6, confOf([1, 2], [3]), [memberOf(3)])
  group.apply(8, confOf([1, 3]), [])

  const states = [5, 6, 7, 8, 90].map((index) => idsOf(group.at(index).members))

  expect(states).toEqual([
    [1, 2],
    [1, 2, 3],
    [1, 2, 3],
    [1, 3],
    [1, 3],
  ])
  expect(() => group.at(4)).toThrow('before the first configuration')
})

test('states before a snapshot are forgotten, except the one that it needs', () => {
  const group = newGroup(1, 2)
  group.apply(6, confOf([1, 2], [3]), [memberOf(3)])
  group.apply(8, confOf([1, 3]), [])

  group.forgetBefore(group.at(7))

  expect(idsOf(group.at(7).members)).toEqual([1, 2, 3])
  expect(() => group.at(5)).toThrow('before the first configuration')
})

test('only the opening or closing of a stream is a change', () => {
  const group = newGroup(1, 2)

  const news = (['connected', 'connected', 'closed', 'closed'] as const).map((state) =>
    group.note(2, state),
  )

  expect(news).toEqual([true, false, true, false])
})

test('a member that leaves in a joint configuration still votes', () => {
  const group = newGroup(1, 2)
  group.apply(6, { ...confOf([1, 3]), votersOutgoing: [1, 2] }, [memberOf(3)])

  const states = group.listStates().map(({ raftId, isVoter, isConnected }) => ({
    raftId,
    isVoter,
    isConnected,
  }))

  expect(states).toEqual([
    { raftId: 1, isVoter: true, isConnected: true },
    { raftId: 2, isVoter: true, isConnected: false },
    { raftId: 3, isVoter: true, isConnected: false },
  ])
})
