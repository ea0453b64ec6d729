/** Tests which of the members that other managers list are kept. */
import { expect, test } from 'vitest'
import { NewerMembers } from './newer-members.ts'

const listOf = (index: number, raftId: number) => ({
  index,
  members: [{ raftId, nodeId: `n${raftId}` }],
})

test('a listed member is forgotten once the own log has reached the list', () => {
  const newer = new NewerMembers()
  newer.add(listOf(10, 4))
  newer.add(listOf(20, 5))

  newer.catchUp(10)

  expect([newer.findNode(4), newer.findNode(5)]).toEqual([undefined, 'n5'])
})

test('a late answer does not shorten how long a member is kept', () => {
  const newer = new NewerMembers()
  newer.add(listOf(20, 4))
  newer.add(listOf(10, 4))

  newer.catchUp(15)

  expect(newer.findNode(4)).toBe('n4')
})
