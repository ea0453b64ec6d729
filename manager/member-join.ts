/**
 * Decides which membership change is needed when a node asks to join the Raft group. A Raft id is
 * tied to one data directory, which leads to these rules:
 * - A member that returns with its directory keeps its Raft id. Only its address can change.
 * - A member that returns with an empty directory gets a new Raft id. The same membership change
 *   removes its old id.
 * - A node whose Raft id was removed from the group must rejoin with an empty directory.
 */
import { SwarmError } from '../lib/errors.ts'
import type { Random } from '../lib/random.ts'
import type { Caller, MemberJoin } from '../proto/gen/control.ts'
import type { Member } from '../proto/gen/types.ts'
import type { MembershipChange } from './consensus/consensus-interface.ts'
import type { View } from './store/view.ts'
import { refuseOldVersion } from './versions.ts'

/** A member of the Raft group, and whether the leader is currently connected to it. */
export type JoinedMember = Member & { readonly isConnected: boolean }

export type JoinPlan =
  /**
   * The plan for an accepted join. `member` describes the node as a Raft member. `change` is the
   * membership change to propose. It is undefined if the node is already a member with the right
   * addresses.
   */
  | { readonly member: Member; readonly change: MembershipChange | undefined }
  /** The Raft id in the join request no longer belongs to a member of the group. */
  | { readonly member: undefined; readonly change: undefined }

export function planMemberJoin(
  view: View,
  request: MemberJoin,
  options: {
    readonly caller: Caller
    readonly members: readonly JoinedMember[]
    readonly random: Random
  },
): JoinPlan {
  const { nodeId, raftAddr, addr } = request
  const node = view.nodes.get(nodeId)
  if (options.caller.nodeId !== nodeId)
    throw new SwarmError('permission-denied', 'a node may join the managers only for itself')
  if (node?.spec?.role !== 'manager')
    throw new SwarmError(
      'failed-precondition',
      `node ${nodeId} does not have the manager role: promote it first`,
    )
  refuseOldVersion(view, nodeId)
  const known = options.members.find((member) => member.nodeId === nodeId)
  if (known !== undefined && known.raftId === request.raftId) {
    const member: Member = { raftId: known.raftId, nodeId, raftAddr, addr }
    const isSame = known.raftAddr === raftAddr && known.addr === addr
    return { member, change: isSame ? undefined : { kind: 'update', member } }
  }
  // The join request contains the Raft id of a former member. This id is no longer valid, so the
  // node must join again with an empty data directory.
  if (request.raftId !== 0) return { member: undefined, change: undefined }
  // A member asks for a new Raft id only after losing its data directory. This member is still
  // connected under its current id, so it has not lost the directory, and the request must be
  // stale. Accepting the request would remove a valid member.
  if (known?.isConnected === true)
    throw new SwarmError(
      'unavailable',
      `node ${nodeId} is already connected as a manager; if it lost its log, try again in a few seconds`,
      { retriable: true },
    )
  const member: Member = { raftId: newRaftId(options), nodeId, raftAddr, addr }
  return { member, change: { kind: 'add', member } }
}

/**
 * Returns a random Raft id that no current member has. Former members are not checked: with 2^52
 * possible ids, a collision is very unlikely.
 */
export function newRaftId(options: {
  readonly members: readonly Member[]
  readonly random: Random
}): number {
  for (;;) {
    const id = options.random.integer(2 ** 20) * 2 ** 32 + options.random.integer(2 ** 32)
    if (id > 0 && !options.members.some((member) => member.raftId === id)) return id
  }
}
