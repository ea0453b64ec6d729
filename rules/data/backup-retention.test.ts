/** Tests which backups a new backup displaces. */
import { expect, test } from 'vitest'
import { emptyBackupRetention } from '../../proto/gen/specs.ts'
import { type DatedBackup, listExpired } from './backup-retention.ts'

const OWNER = { swarmId: 'ours', volumeId: 'v1', series: 0, isContinued: false }
const ONE = { ...emptyBackupRetention, last: 1 }

/** An id begins with the month and the day in 2026. */
function backup(id: string, part: Partial<DatedBackup> = {}): DatedBackup {
  const date = { dayMs: Date.parse(`2026-${id.slice(0, 5)}`), month: id.slice(0, 2) }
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
