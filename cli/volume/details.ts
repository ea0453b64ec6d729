/** Formats the output of `volume status NAME`. */
import { formatBytes } from '../../lib/amount.ts'
import { timeAt } from '../../lib/json/json.ts'
import type {
  CopyJson,
  OperationJson,
  OutcomeJson,
  PlaceJson,
  StandbyJson,
  UserJson,
  VolumeProblemJson,
  VolumeStatus,
} from '../../rules/api/volume-status.ts'
import { formatLines, type Line } from '../pretty/lines.ts'
import { listOutlookLines } from '../pretty/outlooks.ts'
import { listSettingLines } from '../pretty/volume-settings.ts'
import { formatAgo } from '../text/ago.ts'
import {
  describeBytes,
  describeKeeping,
  describeStep,
  describeSuccess,
  formatMinute,
  formatSpan,
  nameOfOperation,
  shortenBackupId,
} from './phrases.ts'

const CAUSES: Readonly<Record<string, string>> = {
  drain: 'drain',
  placement: 'placement',
  snapshots: 'its size or settings have changed',
  'lost-home': 'the home was lost',
  schedule: 'schedule',
  shutdown: 'the host was shutting down',
  'newer-copy': 'a newer copy was found',
  balance: 'its home had more mirrored volumes than its mirror',
}

export function formatDetails(volume: VolumeStatus, nowMs: number): string {
  const home = volume.Home
  const others = volume.Nodes.filter((each) => each.NodeID !== (home?.NodeID ?? ''))
  const each = <T>(items: readonly T[], describe: (item: T) => string): readonly Line[] =>
    items.map((item) => ['', describe(item)])
  const problems = volume.Problems
  const failures = volume.Failures.filter((failure) => !failure.IsInProblems)
  return formatLines([
    ['Name', volume.Name],
    ['State', volume.State],
    ['Home', home === undefined ? '' : describePlace(home)],
    [home === undefined ? 'Nodes' : 'Same name on', others.map(describePlace).join(', ')],
    ['Size', describeSize(volume)],
    ['Snapshots', volume.HasSnapshots ? 'true' : ''],
    ['Points', volume.Checkpoints ? `it ${volume.Checkpoints}` : ''],
    ['Users', volume.Users.map(describeUser).join(', ') || 'none'],
    ['Moves with', volume.Group.join(', ')],
    ['Operation', describeOperation(volume)],
    ['Outlook', listOutlookLines(volume)],
    ['Problems', problems.map(toProblemLine)],
    ['Failures', failures.map((failure) => ['', describeFailure(failure)])],
    [volume.Settings.Mirrors ? 'Mirror' : 'Standbys', each(volume.Standbys, describeStandby)],
    ['Old copies', each(volume.Copies, describeCopy)],
    ['Backups', listBackupLines(volume.Backups, nowMs)],
    ['Settings', listSettingLines(volume.Settings)],
    ['History', each(volume.Outcomes, describeOutcome)],
  ])
}

export function describeSize(volume: VolumeStatus): string {
  if (volume.Usage === undefined) return ''
  const used = formatBytes(volume.Usage.UsedBytes)
  const capacity = volume.Usage.CapacityBytes
  if (capacity === 0) return used
  const { Inodes } = volume.Usage
  const ratio = Inodes === undefined ? 0 : Inodes.Used / Inodes.Capacity
  const lacksInodes = ratio > Math.max(0.5, volume.Usage.UsedBytes / capacity)
  const inodes = lacksInodes ? `, ${Math.floor(100 * ratio)}% of inodes` : ''
  return `${used} of ${formatBytes(capacity)}${inodes}`
}

function describePlace(place: PlaceJson): string {
  const state = place.NodeState
  return state === 'ready' ? place.Node : `${place.Node} (${state})`
}

function describeUser(user: UserJson): string {
  const slot = user.Slot ?? 0
  const name = `${user.Service}${slot === 0 ? '' : `.${slot}`}`
  return user.RunsAtHome ? name : `${name} (a copy on each node)`
}

function describeOperation(volume: VolumeStatus): string {
  const operation = volume.Operation
  if (operation === undefined) return ''
  const name = `${nameOfOperation(operation)}${describeCause(operation)}`
  return [name, describeStep(volume), describeBytes(volume)].filter(Boolean).join(': ')
}

function describeCause(operation: OperationJson | OutcomeJson): string {
  // A standby is newer than the backup of the swarm, but older than its lost home.
  if (operation.Kind === 'promote' && operation.Cause === 'newer-copy') return ''
  const cause = CAUSES[operation.Cause]
  return cause === undefined ? '' : ` (${cause})`
}

function toProblemLine(problem: VolumeProblemJson): Line {
  const [message, advice] = [problem.Message, problem.Advice]
  return advice === '' ? ['', message] : [message, [['', advice]]]
}

function describeFailure(failure: VolumeStatus['Failures'][number]): string {
  const count = failure.Count
  const times = count === 1 ? 'once' : `${count} times`
  return `${failure.Job} on ${failure.Node} failed ${times}: ${failure.Error}`
}

function describeStandby(standby: StandbyJson): string {
  if (standby.Mirror && standby.Mirror.State !== 'behind')
    return `${describePlace(standby)}: ${standby.Mirror.Text}`
  if (!standby.TakenAt) return `${describePlace(standby)}: no copy yet`
  return `${describePlace(standby)}: the copy is ${formatSpan(standby.Age ?? 0)} old`
}

function describeCopy(copy: CopyJson): string {
  const since = `${copy.Origin || copy.Reason} ${formatMinute(copy.Since)}`
  const fate = copy.IsDiscarded ? 'being deleted' : `kept ${describeKeeping(copy)}`
  return `copy ${copy.Epoch} on ${describePlace(copy)}: ${since}, ${fate}`
}

function listBackupLines(backups: VolumeStatus['Backups'], nowMs: number): readonly Line[] {
  const ago = (time?: string): string => formatAgo(timeAt(time), nowMs)
  const [id, error] = [backups.LastID ?? '', backups.Error ?? '']
  const overdue = backups.IsOverdue ? ' (overdue)' : ''
  return [
    ['Last', id && `${ago(backups.LastAt)} (${shortenBackupId(id)})`],
    ['Method', backups.Method ?? ''],
    ['Oldest', formatMinute(backups.OldestAt)],
    ['Count', String(backups.Count || '')],
    ['Trial restore', id && (ago(backups.CheckedAt) || 'none yet')],
    ['Check failed', backups.CheckError ?? ''],
    ['Failed', error && `${ago(backups.FailedAt)}: ${error}`],
    ['Next', formatMinute(backups.NextAt) + overdue],
  ]
}

function describeOutcome(outcome: OutcomeJson): string {
  const error = outcome.Error ?? ''
  const text = error ? `${nameOfOperation(outcome)} failed: ${error}` : describeSuccess(outcome)
  return `${formatMinute(outcome.EndedAt)}  ${text}${describeCause(outcome)}`
}
