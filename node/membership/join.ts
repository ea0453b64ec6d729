/** Asks the managers to add this node to the Raft group, or tells them that it has left. */
import type { JoinMembersReply } from '../../proto/gen/ca.ts'
import { CALL_MS, withCa } from '../io/ask-managers.ts'
import type { TransportIdentity } from '../io/node-tls.ts'

const MEMBERS_MS = 20_000

/**
 * Asks the managers to add this node to the Raft group. `raftId` is the Raft id of the node's
 * existing log, or 0 if it has no log.
 */
export function joinMembers(options: {
  readonly managers: readonly string[]
  readonly identity: TransportIdentity
  readonly raftAddr: string
  readonly addr: string
  readonly raftId: number
}): Promise<JoinMembersReply> {
  const { raftAddr, addr, raftId } = options
  return withCa(options.managers, options.identity, (ca) =>
    ca.joinMembers({ raftAddr, addr, raftId }, { deadlineMs: MEMBERS_MS }),
  )
}

/** Tells the managers that this node has left the cluster and will not return. */
export async function notifyLeave(
  managers: readonly string[],
  identity: TransportIdentity,
): Promise<void> {
  await withCa(managers, identity, (ca) => ca.leave({}, { deadlineMs: CALL_MS }))
}
