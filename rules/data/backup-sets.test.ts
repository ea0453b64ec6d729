/** Tests which sets of backups are complete, which one a restore takes, and that the retention keeps them whole. */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import { emptyBackupOwner, emptyRestoreTerms, emptyStackMarks } from '../../proto/gen/backups.ts'
import { emptyBackupRetention } from '../../proto/gen/specs.ts'
import { type DatedBackup, listExpired } from './backup-retention.ts'
import { chooseFitting, listKeptInSets } from './backup-sets.ts'

/** `a3` is the backup of volume `a` in the set of hour 3. `a3 b1` says that `b` was as in `b1` then. */
function parse(...lines: readonly string[]): readonly DatedBackup[] {
  return lines.map((line) => {
    const [id = '', earlierId = ''] = line.split(' ')
    const [volumeId = '', setId = ''] = [id.slice(0, 1), id.slice(1)]
    const members = new Map(
      ['a', 'b'].map((each) => [each, earlierId[0] === each ? earlierId : '']),
    )
    const wallMs = Number(setId) * HOUR_MS
    return {
      id,
      wallMs,
      dayMs: wallMs - (wallMs % DAY_MS),
      month: '',
      owner: { ...emptyBackupOwner, volumeId },
      method: 'snapshot',
      isEmpty: false,
      isRequested: false,
      stack: { ...emptyStackMarks, setId, members },
    }
  })
}

function restore(all: readonly DatedBackup[], setId = ''): readonly string[] {
  return ['ab', 'ba'].map(([name = '', partner = '']) => {
    const stack = { partners: new Map([[partner, partner]]), codes: [], setId }
    const owner = { ...emptyBackupOwner, volumeId: name }
    const terms = { ...emptyRestoreTerms, isAutomatic: true, owner, stack }
    const chosen = chooseFitting(all, { repository: '/b', name, snapshot: '', terms })
    return typeof chosen === 'string' ? chosen : chosen.backup.id
  })
}

test.each([
  ['the newest set', ['a1', 'b1', 'a2', 'b2'], ['a2', 'b2']],
  ['no set that lacks a volume', ['a1', 'b1', 'a2'], ['a1', 'b1']],
  ['the earlier backup of an unchanged volume', ['a1', 'b1', 'a2 b1'], ['a2', 'b1']],
  ['no set whose unchanged volume has lost its backup', ['a1', 'b1', 'a3 b2'], ['a1', 'b1']],
  ['what a volume has stored after all', ['a1', 'b1', 'a2 b1', 'b2 b1'], ['a2', 'b2']],
  ['the newest of each, if no set is complete', ['a1', 'b2', 'a3'], ['a3', 'b2']],
])('a restore takes %s', (_name, lines, ids) => {
  expect(restore(parse(...lines))).toEqual(ids)
})

test('a restore that is repeated takes the set of its partner', () => {
  expect(restore(parse('a1', 'b1', 'a2', 'b2'), '1')).toEqual(['a1', 'b1'])
})

test('a restore takes no set with data that a user has replaced since', () => {
  const later = parse('a2').map((each) => ({
    ...each,
    owner: { ...each.owner, series: 5, isContinued: true },
  }))

  expect(restore([...parse('a1', 'b1'), ...later])).toEqual(['a2', 'b1'])
})

test.each([
  ['the last complete set of a day', ['a21', 'b21', 'a22', 'b22', 'a23', 'a25', 'b25'], ['a21']],
  [
    'the backup that stands for later sets',
    ['a22', 'b22', 'b25 a22', 'a26', 'a49', 'a50'],
    ['a49'],
  ],
])('the retention keeps %s', (_name, lines, ids) => {
  const all = parse(...lines)
  const keep = { ...emptyBackupRetention, daily: 2 }
  const expired = all
    .filter(({ id }) => id[0] === 'a')
    .slice(-1)
    .flatMap((made) => listExpired(all, made, keep, listKeptInSets(all, made, ['b'], keep)))

  expect(expired.map(({ id }) => id)).toEqual(ids)
})
