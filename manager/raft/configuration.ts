/**
 * Computes the result of a membership change: the new configuration and the replication progress of
 * its members (thesis chapter 4; learners 4.2.1, joint configurations 4.3). The functions are pure.
 * Each one returns the result, or the reason why the change is impossible. `conf-change.ts` decides
 * when a change is made and what the leader does then. A joint configuration has an incoming half
 * with the new voters, and an outgoing half with the old ones.
 *
 *     (1 2 3) ── enterJoint ──> (1 4 5)&&(1 2 3) ── leaveJoint ──> (1 4 5)
 *
 * - Invariant: a learner is in neither half. If a voter of the outgoing half is to become a
 *   learner, it waits in `learnersNext` until the joint configuration ends.
 * - Invariant: `progress` has an entry for every member and for no other node.
 */
import { assert, defined, unreachable } from '../../lib/assert.ts'
import type { ConfChangeSingle, ConfState } from './message.ts'
import { newProgress, type Progress, type Window } from './progress.ts'

/** A configuration and its members' replication progress, both sorted by node id. */
export type Membership = {
  readonly confState: ConfState
  readonly progress: ReadonlyMap<number, Progress>
}

/** The values that the leader uses to initialise a new member's replication progress. */
export type Tracking = {
  /**
   * The index of the leader's last log entry. When a member is added, the leader probes that
   * member's log backwards from this index to find a match.
   */
  readonly lastIndex: number
  readonly window: Window
}

export type MembershipRefusal =
  | 'already-joint'
  | 'not-joint'
  | 'simple-in-joint'
  | 'no-voters'
  | 'all-voters-removed'
  | 'several-voters'

/**
 * Restores the membership from a stored configuration. Each member's replication progress is reset.
 */
export function restoreMembership(confState: ConfState, tracking: Tracking): Membership {
  const draft = newDraft({ confState, progress: new Map() })
  for (const id of [...draft.voters, ...draft.votersOutgoing]) track(draft, id, false, tracking)
  for (const id of draft.learners) track(draft, id, true, tracking)
  return finish(draft)
}

/**
 * Applies a membership change in one step, without a joint configuration. Such a change may affect
 * any number of learners, but at most one voter.
 */
export function changeSimply(
  membership: Membership,
  changes: readonly ConfChangeSingle[],
  tracking: Tracking,
): Membership | MembershipRefusal {
  if (isJoint(membership.confState)) return 'simple-in-joint'
  const draft = newDraft(membership)
  applyChanges(draft, changes, tracking)
  if (draft.voters.size === 0) return 'all-voters-removed'
  const before = membership.confState.voters
  const removed = before.filter((id) => !draft.voters.has(id)).length
  const added = draft.voters.size + removed - before.length
  return added + removed > 1 ? 'several-voters' : finish(draft)
}

/**
 * Starts a joint configuration: the old voters become the outgoing half, and the changes apply to
 * the incoming half.
 */
export function enterJoint(
  membership: Membership,
  changes: readonly ConfChangeSingle[],
  options: { readonly autoLeave: boolean; readonly tracking: Tracking },
): Membership | MembershipRefusal {
  if (isJoint(membership.confState)) return 'already-joint'
  if (membership.confState.voters.length === 0) return 'no-voters'
  const draft = newDraft(membership)
  draft.votersOutgoing = new Set(draft.voters)
  applyChanges(draft, changes, options.tracking)
  if (draft.voters.size === 0) return 'all-voters-removed'
  draft.autoLeave = options.autoLeave
  return finish(draft)
}

/**
 * Ends the joint configuration. Members that are only in the outgoing half become learners or are
 * removed.
 */
export function leaveJoint(membership: Membership): Membership | MembershipRefusal {
  if (!isJoint(membership.confState)) return 'not-joint'
  const draft = newDraft(membership)
  for (const id of draft.learnersNext) {
    draft.learners.add(id)
    draftProgress(draft, id).isLearner = true
  }
  draft.learnersNext.clear()
  for (const id of draft.votersOutgoing) {
    if (!draft.voters.has(id) && !draft.learners.has(id)) draft.progress.delete(id)
  }
  draft.votersOutgoing.clear()
  draft.autoLeave = false
  return finish(draft)
}

export function isJoint(confState: ConfState): boolean {
  return confState.votersOutgoing.length > 0
}

export function listVoters(confState: ConfState): readonly number[] {
  return isJoint(confState)
    ? ascending(new Set([...confState.voters, ...confState.votersOutgoing]))
    : confState.voters
}

type Draft = {
  voters: Set<number>
  votersOutgoing: Set<number>
  learners: Set<number>
  learnersNext: Set<number>
  autoLeave: boolean
  progress: Map<number, Progress>
}

/**
 * Returns a mutable copy of the membership, including each member's replication progress. The copy
 * shares the lists of in-flight messages with the original.
 */
function newDraft(membership: Membership): Draft {
  const { confState } = membership
  return {
    voters: new Set(confState.voters),
    votersOutgoing: new Set(confState.votersOutgoing),
    learners: new Set(confState.learners),
    learnersNext: new Set(confState.learnersNext),
    autoLeave: confState.autoLeave,
    progress: new Map(Array.from(membership.progress, ([id, progress]) => [id, { ...progress }])),
  }
}

function applyChanges(
  draft: Draft,
  changes: readonly ConfChangeSingle[],
  tracking: Tracking,
): void {
  for (const { type, nodeId } of changes) {
    // The application can cancel a proposed membership change by setting the change's `nodeId` to
    // 0.
    if (nodeId === 0) continue
    switch (type) {
      case 'add-voter':
        makeVoter(draft, nodeId, tracking)
        break
      case 'add-learner':
        makeLearner(draft, nodeId, tracking)
        break
      case 'remove-node':
        remove(draft, nodeId)
        break
      case 'update-node':
        break
      default:
        unreachable(type)
    }
  }
}

function makeVoter(draft: Draft, id: number, tracking: Tracking): void {
  track(draft, id, false, tracking)
  draftProgress(draft, id).isLearner = false
  draft.learners.delete(id)
  draft.learnersNext.delete(id)
  draft.voters.add(id)
}

function makeLearner(draft: Draft, id: number, tracking: Tracking): void {
  const known = draft.progress.get(id)
  if (known === undefined) {
    track(draft, id, true, tracking)
    draft.learners.add(id)
    return
  }
  if (known.isLearner) return
  remove(draft, id)
  draft.progress.set(id, known)
  if (draft.votersOutgoing.has(id)) {
    draft.learnersNext.add(id)
  } else {
    known.isLearner = true
    draft.learners.add(id)
  }
}

function remove(draft: Draft, id: number): void {
  draft.voters.delete(id)
  draft.learners.delete(id)
  draft.learnersNext.delete(id)
  // If a removed node is still a voter in the outgoing half of a joint configuration, it still
  // needs new log entries.
  if (!draft.votersOutgoing.has(id)) draft.progress.delete(id)
}

/**
 * Starts tracking a member's replication progress, unless the member is already tracked. The leader
 * probes the member's log backwards from the newest entry.
 */
function track(draft: Draft, id: number, isLearner: boolean, tracking: Tracking): void {
  if (draft.progress.has(id)) return
  const progress = newProgress(Math.max(tracking.lastIndex, 1), isLearner, tracking.window)
  // A new member initially counts as active. Otherwise the leader could step down at its next
  // quorum check, before the new member has had a chance to respond.
  progress.recentActive = true
  draft.progress.set(id, progress)
}

function draftProgress(draft: Draft, id: number): Progress {
  return defined(draft.progress.get(id), `member ${id} has a progress`)
}

function finish(draft: Draft): Membership {
  const confState: ConfState = {
    voters: ascending(draft.voters),
    learners: ascending(draft.learners),
    votersOutgoing: ascending(draft.votersOutgoing),
    learnersNext: ascending(draft.learnersNext),
    autoLeave: draft.autoLeave,
  }
  const progress = new Map(
    ascending(draft.progress.keys()).map((id) => [id, draftProgress(draft, id)]),
  )
  checkInvariants(confState, progress)
  return { confState, progress }
}

function checkInvariants(confState: ConfState, progress: ReadonlyMap<number, Progress>): void {
  const voters = listVoters(confState)
  assert(voters.length + confState.learners.length === progress.size, 'members have a progress', {
    voters,
    learners: confState.learners,
    tracked: [...progress.keys()],
  })
  for (const id of voters) {
    assert(progress.get(id)?.isLearner === false, 'a voter is no learner', { id })
  }
  for (const id of confState.learners) {
    assert(progress.get(id)?.isLearner === true, 'a learner is marked as one', { id })
    assert(!voters.includes(id), 'a learner is no voter', { id })
  }
  for (const id of confState.learnersNext) {
    assert(confState.votersOutgoing.includes(id), 'only an outgoing voter waits to learn', { id })
  }
  assert(isJoint(confState) || !confState.autoLeave, 'only a joint configuration is left')
}

function ascending(ids: Iterable<number>): readonly number[] {
  return [...ids].sort((a, b) => a - b)
}
