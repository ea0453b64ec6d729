/** Prepares the points to go back to of a stack or a volume for display (docs/dashboard.md). */
import { plural } from './format.js'

/** @import { RewindOutcomeJson, TimelineEntry, TimelineJson } from '../../rules/api/timeline.ts' */
/** @typedef {{ kind: 'stack' | 'volume', name: string }} Subject */
/**
 * A row with `run` stands for these regular entries, and `entry` is the newest of them.
 * @typedef {{ ID: string, entry: TimelineEntry, run?: readonly TimelineEntry[] }} Row
 */

const TIME = /\d{4}-\d\d-\d\dT[\d:]{8}Z/
const FOLDED_MIN = 3
const OUTCOME_SHOWN_MS = 3_600_000

/**
 * Adds what only the repositories know to the newest entries. `stored` was loaded with the backups,
 * and may be older.
 * @param {readonly TimelineEntry[]} fresh @param {readonly TimelineEntry[]} stored
 * @returns {TimelineEntry[]}
 */
export function withBackups(fresh, stored) {
  const byKey = new Map(stored.map((entry) => [keyOf(entry), entry]))
  const known = new Set(fresh.map(keyOf))
  const backups = stored.filter(
    (entry) => entry.Kind === 'backup' && entry.IsRegular && !known.has(keyOf(entry)),
  )
  const completed = fresh.map((entry) =>
    entry.Point === undefined ? { ...byKey.get(keyOf(entry)), ...entry } : entry,
  )
  return [...completed, ...backups].sort((a, b) => Date.parse(b.At) - Date.parse(a.At))
}

/** @param {TimelineEntry} entry */
function keyOf({ Kind, At, Volumes }) {
  return [Kind, At, ...Volumes].join(' ')
}

/**
 * Folds each run of regular entries into one row. The entries of an opened run follow that row.
 * @param {readonly TimelineEntry[]} entries newest first
 * @param {ReadonlySet<string>} opened the IDs of rows
 * @returns {Row[]}
 */
export function foldEntries(entries, opened) {
  /** @type {Row[]} */
  const rows = []
  /** @type {TimelineEntry[]} */
  let run = []
  for (const entry of [...entries, undefined]) {
    if (entry?.IsRegular) {
      run.push(entry)
      continue
    }
    // A run gains and loses entries, so it is named after the entry below it.
    const ID = `after ${entry ? keyOf(entry) : 'nothing'}`
    const newest = run.length >= FOLDED_MIN ? run[0] : undefined
    if (newest) rows.push({ ID, entry: newest, run })
    if (!newest || opened.has(ID)) rows.push(...run.map(toRow))
    if (entry) rows.push(toRow(entry))
    run = []
  }
  return rows
}

/** @param {TimelineEntry} entry */
function toRow(entry) {
  return { ID: keyOf(entry), entry }
}

/** @param {readonly TimelineEntry[]} run */
export function describeRun(run) {
  return ['checkpoint', 'backup']
    .flatMap((kind) => {
      const count = run.filter(({ Kind }) => Kind === kind).length
      return count === 0 ? [] : plural(count, `regular ${kind}`)
    })
    .join(' and ')
}

/**
 * Returns the entry's text with local times, and with its volumes unless it is about all of them.
 * @param {TimelineEntry} entry @param {number} volumeCount @param {(time: string) => string} formatTime
 */
export function describeEntry({ Kind, Text, Volumes }, volumeCount, formatTime) {
  const text = Kind === 'rewind' ? Text.replace(TIME, (time) => formatTime(time)) : Text
  const isPartial = Volumes.length > 0 && Volumes.length < volumeCount
  return isPartial ? `${text} (${Volumes.join(', ')})` : text
}

/** Returns whether the entry is an event, whose point has the data from before it. @param {Pick<TimelineEntry, 'Kind'>} entry */
export function isEvent({ Kind }) {
  return Kind !== 'checkpoint' && Kind !== 'backup'
}

/** Returns words that follow "go back to". @param {Pick<TimelineEntry, 'Kind' | 'Revision'>} entry @param {string} time */
export function describeTarget(entry, time) {
  const { Kind, Revision } = entry
  if (Kind === 'deployment') return `before revision ${Revision}`
  if (Kind === 'rewind') return `before it went back on ${time}`
  return `${isEvent(entry) ? 'before ' : ''}the ${Kind} of ${time}`
}

/** Returns the number of points, and the time of the oldest. @param {readonly TimelineEntry[]} entries */
export function findReach(entries) {
  const points = entries.filter((entry) => entry.Point !== undefined && !isEvent(entry))
  const oldest = points.at(-1)
  return oldest && { count: points.length, oldestMs: Date.parse(oldest.At) }
}

/**
 * Returns the result of the last going back, while that is news.
 * @param {TimelineJson} timeline @param {number} nowMs
 * @returns {RewindOutcomeJson | undefined}
 */
export function findOutcome({ Rewinds: [last], Volumes, Entries }, nowMs) {
  if (last === undefined || Volumes.some(({ RewindID }) => RewindID)) return undefined
  const endedMs = Date.parse(last.EndedAt)
  const isOvertaken = Entries.some(
    ({ Kind, At }) => Kind === 'deployment' && Date.parse(At) > endedMs,
  )
  return isOvertaken || nowMs - endedMs > OUTCOME_SHOWN_MS ? undefined : last
}

/** Returns the arguments of the command that goes back. @param {Subject} subject @param {string} [point] */
export function toRewindWords({ kind, name }, point) {
  const at = point === undefined ? [] : ['--at', point]
  return kind === 'stack'
    ? ['stack', 'rollback', '--with-data', ...at, name]
    : ['volume', 'restore', name, ...at, '--replace']
}

/** Returns a name such as `shop-0104-1345`, in local time, that is not taken. @param {string} stem @param {Date} date @param {ReadonlySet<string>} taken */
export function suggestName(stem, date, taken) {
  const [month, day, hour, minute] = [
    date.getMonth() + 1,
    date.getDate(),
    date.getHours(),
    date.getMinutes(),
  ].map((number) => String(number).padStart(2, '0'))
  const first = `${stem}-${month}${day}-${hour}${minute}`
  let name = first
  for (let number = 2; taken.has(name); number++) name = `${first}-${number}`
  return name
}
