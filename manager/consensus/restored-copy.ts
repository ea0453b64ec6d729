/**
 * Detects that this member's log directory was restored from an older copy
 * (docs/contributing/log.md). The disk then looks valid, but the member has forgotten votes and
 * acknowledgements.
 *
 * The commit index in a leader's heartbeat never exceeds the last entry that this member
 * acknowledged. If the log ends before that index, entries have been lost. The member then stops,
 * before others rely on it.
 *
 * The check can miss a restored copy, because a newly elected leader does not know what the member
 * acknowledged earlier. Restoring a log directory therefore remains unsafe.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { Message } from '../raft/message.ts'

/**
 * Throws SwarmError 'data-loss' if a heartbeat's commit index is past the end of this member's log,
 * which means that the member has lost acknowledged entries. Heartbeats from earlier terms are
 * ignored.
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
    `this manager has acknowledged entry ${commit}, and its log ends at entry ${lastIndex}: raft/ was reverted ` +
      'to an older copy and cannot be trusted: start the daemon once with --rebuild, which downloads ' +
      'the log from the other managers',
    { facts: { kind: 'old-copy', commit, lastIndex } },
  )
}
