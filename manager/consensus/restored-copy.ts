/**
 * Detects that this member's log directory was restored from an older copy. The member has then
 * forgotten votes and acknowledgements, but its disk looks valid (docs/log.md). The commit index in
 * a leader's heartbeat never exceeds the last entry that the member has acknowledged. So if the
 * member's log ends before this index, it has lost entries, and it stops before others rely on it.
 *
 * A new leader does not know what the member had acknowledged, so the check can miss a restored
 * copy. Restoring one is still not safe.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { Message } from '../raft/message.ts'

/**
 * Throws SwarmError 'data-loss' if the heartbeat has a commit index beyond the end of this member's
 * log. This shows that the member has lost entries which it had acknowledged. Heartbeats of earlier
 * terms are ignored.
 */
export function refuseRestoredCopy(
  message: Message,
  own: { readonly term: number; readonly lastIndex: number },
): void {
  const { type, term, commit } = message
  if (type !== 'heartbeat' || term < own.term || commit <= own.lastIndex) return
  const { lastIndex } = own
  throw new SwarmError(
    'data-loss',
    `this manager has acknowledged entry ${commit}, and its log ends at entry ${lastIndex}: raft/ was set back ` +
      'to an older copy and cannot be trusted: start the daemon once with --rebuild, which gets it ' +
      'anew from the other managers',
    { facts: { kind: 'old-copy', commit, lastIndex } },
  )
}
