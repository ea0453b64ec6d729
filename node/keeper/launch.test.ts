/**
 * Tests the shell script that supervises the keeper. It must restart the keeper immediately, but
 * back off after repeated failures.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { LOCKED_STATUS, SUPERVISOR } from './launch.ts'

let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'ts-launch-'))
})

afterEach(() => rmSync(folder, { recursive: true }))

/**
 * Runs a stub program under the supervisor script, and returns the times at which the stub started.
 * The stub exits with `status` until it has started `starts` times. Then it exits with 0.
 */
function supervise(status: number, starts: number): readonly number[] {
  const times = join(folder, 'times')
  const program = `date +%s%3N >>'${times}'; [ $(wc -l <'${times}') -ge ${starts} ] || exit ${status}`
  const argv = ['-c', SUPERVISOR, 'keeper', join(folder, 'lock'), 'sh', '-c', program]
  spawnSync('sh', argv, { stdio: 'ignore' })
  return readFileSync(times, 'utf8').trim().split('\n').map(Number)
}

test('after a few failures a keeper is started only once a second', () => {
  const times = supervise(1, 6)

  expect(times).toHaveLength(6)
  expect((times[5] ?? 0) - (times[4] ?? 0)).toBeGreaterThanOrEqual(1_000)
})

test('a keeper that finds another one running is not restarted', () => {
  expect(supervise(LOCKED_STATUS, 6)).toHaveLength(1)
})
