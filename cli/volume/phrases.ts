/** Puts the operations and copies of a volume into words, for progress lines and `volume status`. */
import { formatBytes, formatDuration } from '../../lib/amount.ts'
import { MILLISECOND_NS } from '../../lib/clock.ts'
import { at, flagAt, type Json, numberAt, textAt, timeAt } from '../../lib/json/json.ts'
import { formatLoss } from '../../rules/data/loss.ts'
import { describeEmptiness, describeRestored } from './backup-phrases.ts'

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

/** Formats the `Loss` of a standby, an outcome or an outlook. */
export function formatBound(json: Json): string {
  return formatLoss(numberAt(json, 'Loss') / MILLISECOND_NS)
}

/** Formats the time at `path` as `2026-01-02 03:04 UTC`, or returns an empty string. */
export function formatMinute(json: Json, ...path: readonly string[]): string {
  const ms = timeAt(json, ...path)
  return ms === undefined ? '' : `${new Date(ms).toISOString().slice(0, 16).replace('T', ' ')} UTC`
}

export function shortenBackupId(id: string): string {
  return id.slice(0, SHORT_ID_LENGTH)
}

export function nameOfOperation(operation: Json): string {
  const kind = textAt(operation, 'Kind')
  return NOUNS[kind] ?? kind
}

/** Says what the operation of the volume is doing. The text changes only with the step. */
export function describeStep(volume: Json): string {
  const operation = at(volume, 'Operation')
  const [kind, phase] = [textAt(operation, 'Kind'), textAt(operation, 'Phase')]
  const node = textAt(operation, 'To', 'Node')
  if (phase === 'stopping') return 'stopping the tasks'
  if (flagAt(operation, 'IsProbing')) return 'testing the destination'
  if (kind === 'backup') return `backing up on ${node}`
  if (kind === 'move')
    return phase === 'finishing' ? `copying the rest to ${node}` : `copying to ${node}`
  if (phase === 'finishing' || kind === 'adopt') return `switching to ${node}`
  return kind === 'restore' ? `restoring on ${node}` : `preparing the copy on ${node}`
}

/** Returns the bytes that the present step has copied, or an empty string. */
export function describeBytes(volume: Json): string {
  const bytes = numberAt(volume, 'Operation', 'StepBytes')
  const total = numberAt(volume, 'Operation', 'StepTotalBytes')
  if (bytes === 0) return ''
  return total < bytes ? formatBytes(bytes) : `${formatBytes(bytes)} of ${formatBytes(total)}`
}

/** Says what an operation that succeeded has done, after the volume's name. */
export function describeSuccess(outcome: Json): string {
  const [from, to] = [textAt(outcome, 'From', 'Node'), textAt(outcome, 'To', 'Node')]
  const backup = shortenBackupId(textAt(outcome, 'Backup'))
  const kind = textAt(outcome, 'Kind')
  const facts = at(outcome, 'BackupFacts')
  if (kind === 'backup') return `was backed up as ${backup}${describeEmptiness(facts)}`
  if (kind === 'restore')
    return `was restored on ${to} from backup ${backup}${describeRestored(facts, formatMinute(facts, 'CreatedAt'))}`
  if (kind === 'adopt') return `switched to the copy on ${to}`
  if (kind === 'promote') {
    const amount = flagAt(outcome, 'IsBound')
      ? `at most ${formatBound(outcome)}`
      : 'an unknown amount'
    return `switched to its standby on ${to}, and lost ${amount} of writes`
  }
  const isInPlace = textAt(outcome, 'From', 'NodeID') === textAt(outcome, 'To', 'NodeID')
  return isInPlace ? `got snapshots on ${to}` : `moved from ${from} to ${to}`
}

export function describeKeeping(copy: Json): string {
  return `until ${formatMinute(copy, 'Until') || 'you discard it'}`
}
