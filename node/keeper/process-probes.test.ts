/**
 * Tests the results and recorded output of health checks that run as real processes. No process may
 * be left behind.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { ProcessProbes } from './process-probes.ts'

let probes: ProcessProbes
let directory: string

beforeEach(() => {
  probes = new ProcessProbes()
  directory = mkdtempSync(join(tmpdir(), 'tsswarm-probes-'))
})

afterEach(() => {
  probes.endAll()
  rmSync(directory, { recursive: true })
})

function run(line: string, timeoutMs = 60_000): ReturnType<ProcessProbes['run']> {
  const env = ['PATH=/usr/bin:/bin', 'COLOUR=red']
  return probes.run({ taskId: 't1', argv: ['/bin/sh', '-c', line], env, directory, timeoutMs })
}

/** Returns whether a health check's process still exists. The check wrote its PID to `file`. */
function isAlive(file: string): boolean {
  const pid = Number(readFileSync(join(directory, file), 'utf8'))
  try {
    process.kill(pid, 0)
    return !readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z ')
  } catch {
    return false
  }
}

async function untilGone(file: string): Promise<void> {
  while (isAlive(file)) await new Promise((resolve) => setTimeout(resolve, 10))
}

test('a check returns its exit code and the output of both streams', async () => {
  expect(await run('echo $COLOUR; pwd; echo bad >&2; exit 3')).toEqual({
    kind: 'exited',
    exitCode: 3,
    output: `red\n${directory}\nbad\n`,
  })
})

test("a check does not inherit the keeper's OOM score", async () => {
  // A higher score stands in for the keeper's lower one, which needs a privilege.
  const path = '/proc/self/oom_score_adj'
  const before = readFileSync(path, 'utf8')
  onTestFinished(() => writeFileSync(path, before))
  writeFileSync(path, '700')

  expect(await run(`cat ${path}`)).toMatchObject({ output: '0\n' })
  expect(readFileSync(path, 'utf8')).toBe('700\n')
})

test('the first 4,096 bytes of long output are kept', async () => {
  const outcome = await run('head -c 1000000 /dev/zero | tr "\\0" x')

  expect(outcome).toEqual({ kind: 'exited', exitCode: 0, output: `${'x'.repeat(4_096)}...` })
})

test('a check that times out is killed with its child processes', async () => {
  const outcome = await run('sleep 1000 & echo $! >child; echo begun; wait', 3_000)

  expect(outcome).toEqual({ kind: 'late', output: 'begun\n' })
  await untilGone('child')
})

test('remaining child processes of a check are killed', async () => {
  const outcome = await run('sleep 1000 & echo $! >child')

  expect(outcome).toMatchObject({ kind: 'exited', exitCode: 0 })
  await untilGone('child')
})

test('a second check of a task replaces the first', async () => {
  const first = run('sleep 1000')
  const second = run('echo second')

  expect([await first, await second]).toEqual([
    { kind: 'late', output: '' },
    { kind: 'exited', exitCode: 0, output: 'second\n' },
  ])
})

test('a check whose program is missing is refused', async () => {
  const probe = { taskId: 't1', argv: ['/nonexistent'], env: [], directory, timeoutMs: 30_000 }

  await expect(probes.run(probe)).rejects.toThrow('the health check "/nonexistent" cannot be')
})
