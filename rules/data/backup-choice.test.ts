/** Tests which backup a restore takes, and when it asks the user. */
import { expect, test } from 'vitest'
import { emptyRestoreTerms, type RestoreTerms } from '../../proto/gen/backups.ts'
import { chooseBackup, type MarkedBackup } from './backup-choice.ts'

const OWNER = { swarmId: 'ours', volumeId: 'v1', series: 0, isContinued: false }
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
    (id): MarkedBackup => ({ id, owner: OWNER, method: 'snapshot', isEmpty: false, ...KINDS[id] }),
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
