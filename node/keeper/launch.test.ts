/**
 * Tests the shell script that supervises the keeper. It must restart the keeper immediately, but
 * back off after repeated failures.
 */
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { LOCKED_STATUS, SUPERVISOR } from './launch.ts'

let folder: string

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'ts-launch-'))
})

afterEach(() => rmSync(folder, { recursive: true }))

type Supervised = { readonly starts: number; readonly pausesS: readonly number[] }

/**
 * Runs a stub program under the supervisor script, on a clock that stands still. The stub exits with
 * `status` until it has started `starts` times. Then it exits with 0.
 */
function supervise(status: number, starts: number): Supervised {
  const [runs, pauses] = [join(folder, 'runs'), join(folder, 'pauses')]
  writeFileSync(pauses, '')
  const clock = `date() { echo 0; }; sleep() { echo $1 >>'${pauses}'; }`
  const program = `echo run >>'${runs}'; [ $(wc -l <'${runs}') -ge ${starts} ] || exit ${status}`
  const argv = ['-c', clock + SUPERVISOR, 'keeper', join(folder, 'lock'), 'sh', '-c', program]
  spawnSync('sh', argv, { stdio: 'ignore' })
  const readLines = (path: string): string[] => readFileSync(path, 'utf8').split('\n').slice(0, -1)
  return { starts: readLines(runs).length, pausesS: readLines(pauses).map(Number) }
}

test('a keeper is restarted after 50 ms, but after a few failures only once a second', () => {
  expect(supervise(1, 6)).toEqual({ starts: 6, pausesS: [0.05, 0.05, 0.05, 1, 1] })
})

test('a keeper that finds another one running is not restarted', () => {
  expect(supervise(LOCKED_STATUS, 6)).toEqual({ starts: 1, pausesS: [] })
})
