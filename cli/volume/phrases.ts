/** Puts the operations and copies of a volume into words, for progress lines and `volume status`. */

import { formatBytes, formatDuration } from '../../lib/amount.ts'
import { MILLISECOND_NS } from '../../lib/clock.ts'
import { timeAt } from '../../lib/json/json.ts'
import type {
  CopyJson,
  OperationJson,
  OutcomeJson,
  StandbyJson,
  VolumeStatus,
} from '../../rules/api/volume-status.ts'
import { CHECKPOINT_ID } from '../../rules/data/checkpoints.ts'
import { formatLoss } from '../../rules/data/loss.ts'
import { formatFailoverLoss } from '../../rules/data/unsynced.ts'
import { describeMade, describeRestored } from './backup-phrases.ts'

const NOUNS: Readonly<Record<string, string>> = {
  promote: 'promotion',
  adopt: 'switch to another copy',
}
const SHORT_ID_LENGTH = 8

/** Formats nanoseconds with a precision that suits their size: `2.4s`, `1m30s`, `26h`. */
export function formatSpan(nanoseconds: number): string {
  const step = nanoseconds < 10e9 ? 1e8 : nanoseconds < 3_600e9 ? 1e9 : 60e9
  return formatDuration(Math.round(nanoseconds / step) * step)
    .replace(/m0s$/, 'm')
    .replace(/h0m$/, 'h')
}

/** Formats the `Loss` of a standby or an outcome. */
export function formatBound(json: StandbyJson | OutcomeJson): string {
  return formatLoss((json.Loss ?? 0) / MILLISECOND_NS)
}

/** Formats a time as `2026-01-02 03:04 UTC`, or returns an empty string. */
export function formatMinute(time: string | undefined): string {
  const ms = timeAt(time)
  return ms === undefined ? '' : `${new Date(ms).toISOString().slice(0, 16).replace('T', ' ')} UTC`
}

export function shortenBackupId(id: string): string {
  return id.slice(0, SHORT_ID_LENGTH)
}

export function nameOfOperation(operation: OperationJson | OutcomeJson): string {
  const kind = operation.Kind
  return NOUNS[kind] ?? kind
}

/** Says what the operation of the volume is doing. The text changes only with the step. */
export function describeStep(volume: VolumeStatus): string {
  const operation = volume.Operation
  const [kind, phase] = [operation?.Kind ?? '', operation?.Phase ?? '']
  const node = operation?.To.Node ?? ''
  if (phase === 'stopping' && operation?.From !== undefined) return 'stopping the tasks'
  if (operation?.IsProbing) return 'testing the repository'
  if (kind === 'backup') return `backing up on ${node}`
  if (operation?.UsesMirror) {
    const isBehind = volume.Standbys.some(({ Mirror }) =>
      ['behind', 'catching-up'].includes(Mirror?.State ?? ''),
    )
    return `${isBehind ? 'waiting for' : 'switching to'} the mirror on ${node}`
  }
  if (kind === 'move')
    return phase === 'finishing' ? `copying the rest to ${node}` : `copying to ${node}`
  if (phase !== 'preparing' || kind === 'adopt') return `switching to ${node}`
  if (kind === 'import') return `storing the files on ${node}`
  return kind === 'restore' ? `restoring on ${node}` : `preparing the copy on ${node}`
}

/** Returns the bytes that the present step has copied, or an empty string. */
export function describeBytes(volume: VolumeStatus): string {
  const bytes = volume.Operation?.StepBytes ?? 0
  const total = volume.Operation?.StepTotalBytes ?? 0
  if (bytes === 0) return ''
  return total < bytes ? formatBytes(bytes) : `${formatBytes(bytes)} of ${formatBytes(total)}`
}

/** Says what an operation that succeeded has done, after the volume's name. */
export function describeSuccess(outcome: OutcomeJson): string {
  const [from, to] = [outcome.From?.Node ?? '', outcome.To.Node]
  const backup = shortenBackupId(outcome.Backup ?? '')
  const kind = outcome.Kind
  const facts = outcome.BackupFacts
  if (kind === 'backup') return `was backed up as ${backup}${describeMade(facts)}`
  if (kind === 'restore' && CHECKPOINT_ID.test(outcome.Backup ?? ''))
    return `was restored on ${to} from checkpoint ${outcome.Backup}`
  if (kind === 'restore')
    return `was restored on ${to} from backup ${backup}${describeRestored(facts, formatMinute(facts?.CreatedAt))}`
  if (kind === 'import') return `was filled on ${to}`
  if (kind === 'adopt') return `switched to the copy on ${to}`
  if (kind === 'promote') {
    if (outcome.UsesMirror) {
      const boundMs = outcome.LossText ? (outcome.Loss ?? 0) / MILLISECOND_NS : 0
      return `switched to its mirror on ${to}, and lost ${formatFailoverLoss(boundMs)}`
    }
    if (outcome.Cause === 'newer-copy')
      return `switched to its standby on ${to}, which may lack the last writes`
    const amount = outcome.IsBound ? `at most ${formatBound(outcome)}` : 'an unknown amount'
    return `switched to an older copy on ${to}, and lost ${amount} of writes`
  }
  const isInPlace = outcome.From?.NodeID === outcome.To.NodeID
  return isInPlace ? `got its new size or settings on ${to}` : `moved from ${from} to ${to}`
}

export function describeKeeping(copy: CopyJson): string {
  return `until ${formatMinute(copy.Until) || 'you discard it'}`
}
