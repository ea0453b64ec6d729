/** Tests that the keeper's own log stays small while the keeper runs. */
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { newKeeperLog } from './keeper-log.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-keeper-log-'))
afterAll(() => rmSync(folder, { recursive: true }))

test('the log is rotated at run time, and keeps the newest lines', () => {
  const path = join(folder, 'keeper.log')
  const log = newKeeperLog(path)

  for (let line = 1; line <= 500; line++) log.info({ line }, 'x'.repeat(10_000))

  for (const file of [path, `${path}.1`]) expect(statSync(file).size).toBeLessThan(1_100_000)
  expect(readFileSync(path, 'utf8')).toContain('"line":500,')
})
