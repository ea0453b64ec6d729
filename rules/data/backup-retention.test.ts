/** Tests which backups a new backup displaces. */
import { expect, test } from 'vitest'
import { emptyBackupRetention } from '../../proto/gen/specs.ts'
import { type DatedBackup, listExpired } from './backup-retention.ts'

const OWNER = { swarmId: 'ours', volumeId: 'v1', series: 0, isContinued: false, copiedFrom: [] }
const ONE = { ...emptyBackupRetention, last: 1 }

/** An id begins with the month and the day in 2026. That of a requested backup ends with `!`. */
function backup(id: string, part: Partial<DatedBackup> = {}): DatedBackup {
  const dayMs = Date.parse(`2026-${id.slice(0, 5)}`)
  const date = { dayMs, wallMs: dayMs, month: id.slice(0, 2), isRequested: id.endsWith('!') }
  return { id, ...date, owner: OWNER, method: 'snapshot', isEmpty: false, ...part }
}

// 1 March 2026 is a Sunday.
test.each([
  [{ last: 2 }, '03-03a'],
  [{ daily: 3 }, '03-01 03-02'],
  [{ weekly: 3 }, '02-20 03-01'],
  [{ monthly: 9, last: 2 }, '01-05 02-28 03-03a'],
  [{}, '01-05 02-20 02-28 03-01 03-02 03-03a'],
])('the retention %j keeps %s beside the new backup', (keep, kept) => {
  const older = ['01-05', '02-20', '02-28', '03-01', '03-02', '03-03a'].map((id) => backup(id))
  const made = backup('03-03b')

  const expired = listExpired([...older, made], made, { ...emptyBackupRetention, ...keep })

  expect(older.flatMap((each) => (expired.includes(each) ? [] : each.id)).join(' ')).toBe(kept)
})

test('an empty backup displaces only empty ones, and takes the place of no other', () => {
  const [good, next] = [backup('01-01'), backup('01-04')]
  const [empty, made] = [backup('01-02', { isEmpty: true }), backup('01-03', { isEmpty: true })]

  expect(listExpired([good, empty, made], made, ONE)).toEqual([empty])
  expect(listExpired([good, empty, next], next, { ...ONE, last: 2 })).toEqual([empty])
})

test.each([{ series: 4 }, { volumeId: 'v2' }])('a backup with %j spares the others', (part) => {
  const made = backup('01-02', { owner: { ...OWNER, ...part } })

  expect(listExpired([backup('01-01'), made], made, ONE)).toEqual([])
})

test('the new backup stays, even if the clock was set back', () => {
  const made = backup('01-01')

  expect(listExpired([made, backup('06-01')], made, ONE)).toEqual([])
})

test.each([
  ['03-01 03-02 03-03!', '03-02'],
  ['03-01 03-03a! 03-03b! 03-03c! 03-03d', '03-01 03-03a! 03-03b! 03-03c!'],
  ['02-01 02-02 03-02! 03-03a 03-03b', '02-02 03-02!'],
  ['02-02 03-01! 03-03', ''],
])('a requested backup and the one before it stay for two days: %s keeps "%s"', (ids, kept) => {
  const all = ids.split(' ').map((id) => backup(id))
  const [older, made = backup('')] = [all.slice(0, -1), all.at(-1)]

  const expired = listExpired(all, made, ONE)

  expect(older.flatMap((each) => (expired.includes(each) ? [] : each.id)).join(' ')).toBe(kept)
})

test('a named backup stays, also if only the beginning of its id is named', () => {
  const [named, other, made] = [backup('01-01abc'), backup('01-02'), backup('01-03')]

  expect(listExpired([named, other, made], made, ONE, ['01-01a', ''])).toEqual([other])
})

test('an hourly retention keeps the last backup of each of the latest hours', () => {
  const all = [10, 70, 80, 130, 140].map((at) => backup(`01-01/${at}`, { wallMs: at * 60_000 }))
  const made = backup('01-01/190', { wallMs: 190 * 60_000 })

  const expired = listExpired([...all, made], made, { ...emptyBackupRetention, hourly: 3 })

  expect(expired.map(({ id }) => id)).toEqual(['01-01/10', '01-01/70', '01-01/130'])
})
