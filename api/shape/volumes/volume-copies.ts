/** Says where a kept copy comes from, and what a switch to a standby's copy has lost. */

import { isFormerSide } from '../../../manager/model/volumes/copies.ts'
import type { KeptCopy, VolumeOutcome } from '../../../proto/gen/volumes.ts'
import { formatLoss } from '../../../rules/data/loss.ts'
import { formatFailoverLoss } from '../../../rules/data/unsynced.ts'

export function describeOrigin(copy: KeptCopy): string {
  const { isNewer, isFound, isOfStandby, reason } = copy
  if (copy.removedUntilMs !== undefined) return 'removed'
  if (isFormerSide(copy)) return 'overwritten if its node catches up as the mirror; moved'
  const found = isOfStandby ? 'found as a standby' : 'found'
  const kept = isOfStandby ? 'kept from a standby' : reason
  return `${isNewer ? 'may be newer than the current copy, ' : ''}${isFound ? found : kept}`
}

/** Returns an empty string unless the outcome is that of a promotion that succeeded. */
export function describeLoss(outcome: VolumeOutcome): string {
  const { kind, error, ageMs, isBound, usesMirror, unsyncedMs } = outcome
  if (kind !== 'promote' || error !== '') return ''
  if (usesMirror) return formatFailoverLoss(unsyncedMs)
  return `${isBound ? `at most ${formatLoss(ageMs)}` : 'an unknown amount'} of writes`
}
