/** Tests which backup a restore takes, and when it asks the user. */
import { expect, test } from 'vitest'
import { emptyRestoreTerms, type RestoreTerms } from '../../proto/gen/backups.ts'
import { chooseBackup, type MarkedBackup } from './backup-choice.ts'

const OWNER = { swarmId: 'ours', volumeId: 'v1', series: 0, isContinued: false, copiedFrom: [] }
const RESTORED = { ...OWNER, series: 5, isContinued: true }
const EMPTIED = { ...OWNER, series: 5 }
const KINDS: Readonly<Record<string, Partial<MarkedBackup>>> = {
  empty: { isEmpty: true },
  live: { method: 'live' },
  released: { method: 'unknown', owner: { ...OWNER, swarmId: '' } },
  foreign: { owner: { ...OWNER, swarmId: 'theirs', volumeId: 'v2' } },
  namesake: { owner: { ...OWNER, volumeId: 'v3' } },
  restored: { owner: RESTORED },
  emptied: { owner: EMPTIED },
  paused: { owner: { ...RESTORED, isContinued: false } },
}

function choose(ids: string, terms: Partial<RestoreTerms>, snapshot = ''): string {
  const backups = (ids.match(/\w+/g) ?? []).map(
    (id, at): MarkedBackup => ({
      id,
      wallMs: (at + 1) * 1_000,
      owner: OWNER,
      method: 'snapshot',
      isEmpty: false,
      ...KINDS[id],
    }),
  )
  const all = { ...emptyRestoreTerms, owner: OWNER, ...terms }
  const chosen = chooseBackup(backups, { repository: '/b', name: 'db', snapshot, terms: all })
  return typeof chosen === 'string' ? chosen : chosen.id
}

test.each<[string, Partial<RestoreTerms>, string]>([
  ['empty older own', {}, 'own'],
  ['own foreign', { allowsForeign: true }, 'own'],
  ['foreign own', { isAutomatic: true }, 'own'],
  ['foreign', { allowsForeign: true }, 'foreign'],
  ['released', {}, 'released'],
  ['empty', {}, 'empty'],
  ['live', { allowsLive: true }, 'live'],
  ['own', { assumesLive: true }, 'own'],
  ['foreign own restored', { owner: RESTORED }, 'restored'],
  ['own restored', { isAutomatic: true }, 'restored'],
  ['own', { owner: RESTORED, isAutomatic: true }, 'own'],
  ['own', { owner: EMPTIED }, 'own'],
  ['own paused', { owner: RESTORED }, 'paused'],
  ['own emptied', { owner: EMPTIED, isAutomatic: true }, 'emptied'],
])('of "%s", a restore with %j takes %s', (ids, terms, id) => {
  expect(choose(ids, terms)).toBe(id)
})

test.each<[string, Partial<RestoreTerms>, RegExp]>([
  ['', { isAutomatic: true }, /has no backup of volume db$/],
  ['foreign', { isAutomatic: true }, /no backup of its own.*foreign is of another swarm/],
  ['foreign own', {}, /own is of the present data, and foreign is of another swarm/],
  ['namesake empty', {}, /empty is empty, and namesake is of another volume/],
  ['own', { owner: EMPTIED, isAutomatic: true }, /no backup since it began anew.*--backup ID/],
  ['own empty', { isAutomatic: true }, /not clear/],
  ['own namesake', { isAutomatic: true }, /not clear/],
  ['own emptied', { owner: EMPTIED }, /not clear/],
  ['own emptied', { isAutomatic: true }, /not clear/],
  ['own restored', {}, /not clear/],
  ['own paused', { isAutomatic: true }, /not clear/],
  ['namesake foreign', { allowsForeign: true }, /not clear/],
  ['own live', { isAutomatic: true }, /--allow-inconsistent/],
  ['released', { assumesLive: true }, /--allow-inconsistent/],
])('of "%s", a restore with %j takes none', (ids, terms, reason) => {
  expect(choose(ids, terms)).toMatch(reason)
})

test('an id selects any backup, but is no consent to files that were changing', () => {
  expect(choose('foreign own', {}, 'fore')).toBe('foreign')
  expect(choose('live own', {}, 'live')).toContain('--allow-inconsistent')
  expect(choose('empty emptied', {}, 'empt')).toContain('give more of the id')
})

// The backups began at 1 s, 2 s and so on.
test.each<[string, number, Partial<RestoreTerms>, string]>([
  ['a b c', 2_000, {}, 'b'],
  ['a b c', 1_999, {}, 'a'],
  ['a b restored', 2_500, { owner: RESTORED }, 'b'],
  ['a b restored', 9_000, { owner: RESTORED }, 'restored'],
  ['a restored b', 9_000, { owner: RESTORED }, 'restored'],
  ['a paused foreign b', 3_000, {}, 'a'],
  ['a b c', 2_000, { owner: undefined, allowsForeign: true }, 'b'],
  ['foreign a', 1_000, { allowsForeign: true }, 'or before, because the oldest began 1s later'],
  ['foreign', 1_000, {}, 'no backup of its own'],
  ['live a', 1_000, {}, '--allow-inconsistent'],
])('of "%s", a restore until %d ms with %j gives %s', (ids, untilWallMs, terms, result) => {
  expect(choose(ids, { ...terms, untilWallMs })).toMatch(
    /^\w+$/.test(result) ? new RegExp(`^${result}$`) : result,
  )
})
