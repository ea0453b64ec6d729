/** Tests that a user's list cannot keep the daemon busy, or fill its memory. */
import { expect, test } from 'vitest'
import { MERGE_ENTRIES_MAX } from '../../rules/data/folder-merge.ts'
import { readSums } from './merge-lists.ts'

const LINE = '["key","sum","stamp",""]\n'

test('other work goes on while a long list is read', async () => {
  let turns = 0
  const count = (): NodeJS.Immediate =>
    setImmediate(() => {
      turns++
      next = count()
    })
  let next = count()

  const sums = await readSums([Buffer.from(LINE.repeat(10_000))])

  clearImmediate(next)
  expect([sums?.size, turns >= 19]).toEqual([1, true])
})

test.each([
  ['without line ends', ' '.repeat(10_000), 5],
  ['with too many lines', LINE.repeat(MERGE_ENTRIES_MAX / 4), 5],
])('an endless list %s is given up early', async (_, text, piecesMax) => {
  let pieces = 0
  function* repeat(): Generator<Uint8Array> {
    while (++pieces < 100) yield Buffer.from(text)
  }

  expect(await readSums(repeat())).toBeUndefined()
  expect(pieces).toBeLessThanOrEqual(piecesMax)
})
