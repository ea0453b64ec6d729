/**
 * Tests that a simulator run depends only on its seed, and not on the machine's time zone, locale,
 * working directory or thread count, or on how Node compiles the code.
 * docs/contributing/simulator.md describes how to compare runs across processors.
 */
import { execFile } from 'node:child_process'
import { tmpdir } from 'node:os'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import { runSeed } from './simulator.ts'

/** A short run with five nodes and many kinds of faults. */
const SEED = 29
const MAIN = fileURLToPath(new URL('main.ts', import.meta.url))
/**
 * Node.js options that disable the optimising compiler and change the timing of garbage collection.
 */
const OTHER_CODE = ['--no-opt', '--max-semi-space-size=1']
const OTHER_PLACE = { TZ: 'Pacific/Kiritimati', LC_ALL: 'tr_TR.UTF-8', UV_THREADPOOL_SIZE: '1' }

test('a seed produces the same trace in a different environment', async () => {
  const { stdout } = await promisify(execFile)(
    process.execPath,
    [...OTHER_CODE, MAIN, '--seed', String(SEED)],
    { cwd: tmpdir(), env: { ...process.env, ...OTHER_PLACE } },
  )

  expect(stdout).toContain(`hash ${runSeed(SEED).hash}\n`)
})
