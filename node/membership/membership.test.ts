/**
 * A manager that has no leader checks its own Raft membership by asking another manager. These
 * tests cover the three possible outcomes for the asking manager:
 * - It is still a member.
 * - It was removed.
 * - `force-new-cluster` has created a new group without it.
 */
import { expect, test } from 'vitest'
import { checkMembership } from './membership.ts'

const OWN = { raftId: 7, epoch: 2 }

test.each([
  ['a member of its group stays', { raftId: 7, epoch: 2 }, 'stays'],
  [
    'who is no member of its group any more was removed',
    { raftId: undefined, epoch: 2 },
    'removed',
  ],
  ['another member of its node has its place', { raftId: 8, epoch: 2 }, 'removed'],
  ['a later group shuts it out', { raftId: undefined, epoch: 3 }, 'shut-out'],
  ['an earlier group says nothing of it', { raftId: undefined, epoch: 1 }, 'stays'],
] as const)('membership: %s', (_, answer, verdict) => {
  expect(checkMembership(OWN, answer)).toBe(verdict)
})
