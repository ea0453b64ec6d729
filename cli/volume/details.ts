/** Formats the output of `volume status NAME`. */
import { formatBytes } from '../../lib/amount.ts'
import {
  at,
  flagAt,
  type Json,
  listAt,
  numberAt,
  textAt,
  textsAt,
  timeAt,
} from '../../lib/json/json.ts'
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
  snapshots: 'snapshots were turned on',
  'lost-home': 'the home was lost',
  schedule: 'schedule',
  shutdown: 'the host was shutting down',
  'newer-copy': 'a newer copy was found',
}

export function formatDetails(volume: Json, nowMs: number): string {
  const home = at(volume, 'Home')
  const others = listAt(volume, 'Nodes').filter(
    (each) => textAt(each, 'NodeID') !== textAt(home, 'NodeID'),
  )
  const each = (field: string, describe: (item: Json) => string): readonly Line[] =>
    listAt(volume, field).map((item) => ['', describe(item)])
  const problems = listAt(volume, 'Problems')
  const failures = listAt(volume, 'Failures').filter(
    (failure) => !problems.some((one) => textAt(one, 'Message').includes(textAt(failure, 'Error'))),
  )
  const isLoose = home !== undefined && !flagAt(volume, 'WaitsForHome')
  return formatLines([
    ['Name', textAt(volume, 'Name')],
    ['State', textAt(volume, 'State')],
    ['Home', home === undefined ? '' : describePlace(home)],
    [home === undefined ? 'Nodes' : 'Same name on', others.map(describePlace).join(', ')],
    ['Size', describeSize(volume)],
    ['Snapshots', flagAt(volume, 'HasSnapshots') ? 'true' : ''],
    ['Users', listAt(volume, 'Users').map(describeUser).join(', ') || 'none'],
    ['Moves with', textsAt(volume, 'Group').join(', ')],
    ['Operation', describeOperation(volume)],
    [
      'Warning',
      isLoose
        ? "tasks do not wait for a lost home: run 'tsswarm swarm update --wait-for-volumes'"
        : '',
    ],
    ['Outlook', listOutlookLines(volume)],
    ['Problems', problems.map(toProblemLine)],
    ['Failures', failures.map((failure) => ['', describeFailure(failure)])],
    ['Standbys', each('Standbys', describeStandby)],
    ['Kept copies', each('Copies', describeCopy)],
    ['Backups', listBackupLines(at(volume, 'Backups'), nowMs)],
    ['Settings', listSettingLines(at(volume, 'Settings'))],
    ['History', each('Outcomes', describeOutcome)],
  ])
}

export function describeSize(volume: Json): string {
  if (at(volume, 'Usage') === undefined) return ''
  const used = formatBytes(numberAt(volume, 'Usage', 'UsedBytes'))
  const capacity = numberAt(volume, 'Usage', 'CapacityBytes')
  return capacity === 0 ? used : `${used} of ${formatBytes(capacity)}`
}

function describePlace(place: Json): string {
  const state = textAt(place, 'NodeState')
  return state === 'ready' ? textAt(place, 'Node') : `${textAt(place, 'Node')} (${state})`
}

function describeUser(user: Json): string {
  const slot = numberAt(user, 'Slot')
  const name = `${textAt(user, 'Service')}${slot === 0 ? '' : `.${slot}`}`
  return flagAt(user, 'RunsAtHome') ? name : `${name} (a copy on each node)`
}

function describeOperation(volume: Json): string {
  const operation = at(volume, 'Operation')
  if (operation === undefined) return ''
  const name = `${nameOfOperation(operation)}${describeCause(operation)}`
  return [name, describeStep(volume), describeBytes(volume)].filter(Boolean).join(': ')
}

function describeCause(operation: Json): string {
  const cause = CAUSES[textAt(operation, 'Cause')]
  return cause === undefined ? '' : ` (${cause})`
}

function toProblemLine(problem: Json): Line {
  const [message, advice] = [textAt(problem, 'Message'), textAt(problem, 'Advice')]
  return advice === '' ? ['', message] : [message, [['', advice]]]
}

function describeFailure(failure: Json): string {
  const count = numberAt(failure, 'Count')
  const times = count === 1 ? 'once' : `${count} times`
  return `${textAt(failure, 'Job')} on ${textAt(failure, 'Node')} failed ${times}: ${textAt(failure, 'Error')}`
}

function describeStandby(standby: Json): string {
  if (textAt(standby, 'TakenAt') === '') return `${describePlace(standby)}: no copy yet`
  return `${describePlace(standby)}: the copy is ${formatSpan(numberAt(standby, 'Age'))} old`
}

function describeCopy(copy: Json): string {
  const since = `${textAt(copy, 'Origin') || textAt(copy, 'Reason')} ${formatMinute(copy, 'Since')}`
  const fate = flagAt(copy, 'IsDiscarded') ? 'being deleted' : `kept ${describeKeeping(copy)}`
  return `copy ${numberAt(copy, 'Epoch')} on ${describePlace(copy)}: ${since}, ${fate}`
}

function listBackupLines(backups: Json, nowMs: number): readonly Line[] {
  const ago = (field: string): string => formatAgo(timeAt(backups, field), nowMs)
  const [id, error] = [textAt(backups, 'LastID'), textAt(backups, 'Error')]
  const overdue = flagAt(backups, 'IsOverdue') ? ' (overdue)' : ''
  return [
    ['Last', id && `${ago('LastAt')} (${shortenBackupId(id)})`],
    ['Method', textAt(backups, 'Method')],
    ['Oldest', formatMinute(backups, 'OldestAt')],
    ['Count', String(numberAt(backups, 'Count') || '')],
    ['Trial restore', id && (ago('CheckedAt') || 'none yet')],
    ['Check failed', textAt(backups, 'CheckError')],
    ['Failed', error && `${ago('FailedAt')}: ${error}`],
    ['Next', formatMinute(backups, 'NextAt') + overdue],
  ]
}

function describeOutcome(outcome: Json): string {
  const error = textAt(outcome, 'Error')
  const text = error ? `${nameOfOperation(outcome)} failed: ${error}` : describeSuccess(outcome)
  return `${formatMinute(outcome, 'EndedAt')}  ${text}${describeCause(outcome)}`
}
