/** Tests the end of a process while a helper thread of V8 allocates memory. */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'

/**
 * The program exits as soon as it sees the helper thread's objects in the heap. On a busy machine,
 * they can be there before the first reading, so it exits after two seconds in any case.
 */
const PROGRAM = `
  import { exitNow } from ${JSON.stringify(join(import.meta.dirname, 'exit.ts'))}
  process.on('exit', (status) => console.log('the listener got', status))
  gc()
  const startBytes = process.memoryUsage().heapUsed
  setInterval(() => {
    if (process.memoryUsage().heapUsed > startBytes + 3e6) exitNow(7)
  }, 1)
  setTimeout(() => exitNow(7), 2_000)`
const FLAGS = ['--stress-concurrent-allocation', '--max-old-space-size=40', '--expose-gc']

test('a process exits although a helper thread waits for a garbage collection', () => {
  const ended = spawnSync(process.execPath, [...FLAGS, '--input-type=module', '-e', PROGRAM], {
    encoding: 'utf8',
    timeout: 20_000,
    killSignal: 'SIGKILL',
  })

  expect(ended).toMatchObject({ status: 7, stdout: 'the listener got 7\n', stderr: '' })
})
