/** Tests the protection from the OOM killer. A plain file stands in for the kernel's file. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { OOM_SCORE_ADJ, protectFromOomKiller } from './oom-score.ts'

test.each([
  ['0', '-500'],
  ['-900', '-900'],
])('a process with the score %s ends up with %s', (before, after) => {
  const folder = mkdtempSync(join(tmpdir(), 'ts-oom-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'score')
  writeFileSync(path, before)

  protectFromOomKiller(path)

  expect(readFileSync(path, 'utf8')).toBe(after)
})

test('a refused score is not an error', () => {
  expect(() => protectFromOomKiller(tmpdir())).not.toThrow()
})

test.each(['tsswarm', 'tsswarm-keeper'])('the unit %s has the same score', (unit) => {
  const text = readFileSync(`${import.meta.dirname}/../../deploy/systemd/${unit}.service`, 'utf8')

  expect(text).toContain(`\nOOMScoreAdjust=${OOM_SCORE_ADJ}\n`)
})
