/** Tests how the points to go back to are merged, folded and named. */
import { expect, test } from 'vitest'
import {
  describeEntry,
  describeRun,
  describeTarget,
  findOutcome,
  findReach,
  foldEntries,
  suggestName,
  toRewindWords,
  withBackups,
} from './points.js'

/** @import { TimelineEntry } from '../../rules/api/timeline.ts' */

/** @param {number} minute */
const timeOf = (minute) => new Date(minute * 60_000).toISOString()
/** @param {TimelineEntry['Kind']} Kind @param {number} minute @param {Partial<TimelineEntry>} [rest] @returns {TimelineEntry} */
const entry = (Kind, minute, rest) => ({ Kind, At: timeOf(minute), Text: '', Volumes: [], ...rest })
/** @param {number} minute @param {'checkpoint' | 'backup'} [kind] */
const regular = (minute, kind = 'checkpoint') =>
  entry(kind, minute, { IsRegular: true, Point: `p${minute}` })

test('the backups join newer entries, and bring no removed checkpoint back', () => {
  const stored = [
    regular(30),
    entry('deployment', 20, { Point: 'through the backup' }),
    regular(15, 'backup'),
    regular(10, 'backup'),
  ]
  const fresh = [regular(40), entry('deployment', 20), regular(10, 'backup')]

  expect(withBackups(fresh, stored).map(({ Point }) => Point)).toEqual([
    'p40',
    'through the backup',
    'p15',
    'p10',
  ])
})

test('long runs are folded, and stay open while their entries change', () => {
  const rest = [entry('deployment', 20), regular(15), regular(10)]
  const rows = foldEntries([regular(35), regular(30, 'backup'), regular(25), ...rest], new Set())

  expect(rows.map(({ run, entry }) => (run ? describeRun(run) : entry.Kind))).toEqual([
    '2 regular checkpoints and 1 regular backup',
    'deployment',
    'checkpoint',
    'checkpoint',
  ])
  const opened = new Set(rows.slice(0, 1).map(({ ID }) => ID))
  const later = foldEntries([regular(45), regular(40), regular(35), ...rest], opened)
  expect(later.map(({ run }) => run?.length ?? 0)).toEqual([3, 0, 0, 0, 0, 0, 0])
  expect(new Set(later.map(({ ID }) => ID)).size).toBe(7)
  expect(foldEntries([regular(3), regular(2), regular(1)], new Set())).toHaveLength(1)
})

test('the reach counts only the data that can be restored', () => {
  const event = entry('deployment', 20, { Point: 'time' })

  expect(findReach([regular(30), event, regular(10), entry('backup', 5)])).toEqual({
    count: 2,
    oldestMs: 600_000,
  })
  expect(findReach([entry('deployment', 20)])).toBeUndefined()
})

test('an event leads to the moment before it', () => {
  const entries = [entry('deployment', 1, { Revision: 3 }), entry('failover', 1), regular(1)]

  expect(entries.map((each) => describeTarget(each, 'noon'))).toEqual([
    'before revision 3',
    'before the failover of noon',
    'the checkpoint of noon',
  ])
})

test('a text gets the local time, and names the volumes if there are others', () => {
  const rewind = entry('rewind', 1, { Text: 'went back to 2027-01-04T13:45:36Z', Volumes: ['db'] })

  expect([1, 2].map((count) => describeEntry(rewind, count, () => 'noon'))).toEqual([
    'went back to noon',
    'went back to noon (db)',
  ])
})

test('a result is shown for an hour, until the next deployment or going back', () => {
  const last = { ID: 'r', EndedAt: timeOf(10), TargetAt: timeOf(1) }
  const Entries = [entry('deployment', 9)]
  const timeline = { Name: 'shop', Rewinds: [last], Entries, Volumes: [], Warnings: [] }
  const Method = /** @type {const} */ ('checkpoint')
  const busy = { Name: 'db', Method, Text: '', IsSaving: false, RewindID: 'next' }

  expect(findOutcome(timeline, 69 * 60_000)).toBe(last)
  expect(findOutcome(timeline, 71 * 60_000)).toBeUndefined()
  expect(findOutcome({ ...timeline, Entries: [entry('deployment', 11)] }, 0)).toBeUndefined()
  expect(findOutcome({ ...timeline, Volumes: [busy] }, 0)).toBeUndefined()
})

test('the commands name the point', () => {
  expect(
    [
      toRewindWords({ kind: 'stack', name: 'shop' }),
      toRewindWords({ kind: 'stack', name: 'shop' }, 'p'),
      toRewindWords({ kind: 'volume', name: 'db' }, 'p'),
    ].map((words) => words.join(' ')),
  ).toEqual([
    'stack rollback --with-data shop',
    'stack rollback --with-data --at p shop',
    'volume restore db --at p --replace',
  ])
})

test('a suggested name has the time, and is free', () => {
  const date = new Date(2027, 0, 4, 9, 5)

  expect(suggestName('shop', date, new Set())).toBe('shop-0104-0905')
  expect(suggestName('shop', date, new Set(['shop-0104-0905']))).toBe('shop-0104-0905-2')
})
