/** Tests the identity of a process with real processes. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { expect, test } from 'vitest'
import { identityOf, isAlive } from './process-identity.ts'

test('a process with another start time is not the one that was meant', () => {
  const own = identityOf(process.pid)

  expect([isAlive(own), isAlive({ ...own, startTime: '1' })]).toEqual([true, false])
})

test('a killed process is alive until its last thread has ended, which closes its files', async () => {
  // The last thread needs a moment to free this memory, and the first one is a zombie meanwhile.
  const script = 'kept = Buffer.alloc(2e8, 1); console.log(); setInterval(() => {}, 1e3)'
  const threads: number[] = []

  for (let round = 0; round < 3; round++) {
    const child = spawn(process.execPath, ['-e', script])
    await once(child.stdout, 'data')
    const identity = identityOf(child.pid ?? 0)
    child.kill('SIGKILL')
    while (isAlive(identity));
    threads.push(readdirSync(`/proc/${child.pid}/task`).length)
  }

  expect(threads).toEqual([1, 1, 1])
})
