/** Checks that the output of a failed `ip` command is never mistaken for a complete list. */
import { expect, test } from 'vitest'
import { readJson } from './kernel-lists.ts'

const WHOLE = { exitCode: 0, stdout: '[{"ifname":"lo"},{"ifname":"br0"}]', stderr: '' }
const INTERRUPTED = {
  exitCode: 0,
  stdout: '[{"ifname":"lo"}]',
  stderr: 'Dump was interrupted and may be inconsistent.\n',
}
const failure = (stderr: string): typeof WHOLE => ({ exitCode: 255, stdout: '', stderr })

/**
 * Lists the interface names through a fake `ip`, which returns the given results in turn and then
 * repeats the last one.
 */
async function listNames(first: typeof WHOLE, ...later: (typeof WHOLE)[]): Promise<string[]> {
  let next = first
  const run = async (): Promise<typeof WHOLE> => {
    const answer = next
    next = later.shift() ?? answer
    return answer
  }
  return (await readJson({ run }, ['ip', 'link'])).map((link) => link.text('ifname'))
}

test('an interrupted list is read again, but not forever', async () => {
  expect(await listNames(INTERRUPTED, INTERRUPTED, WHOLE)).toEqual(['lo', 'br0'])
  await expect(listNames(INTERRUPTED)).rejects.toThrow('Dump was interrupted')
})

test.each([
  'Cannot open network namespace "ts-1": No such file or directory',
  'setting the network namespace "ts-1" failed: Invalid argument',
])('a missing namespace has no links: %s', async (stderr) => {
  expect(await listNames(failure(stderr))).toEqual([])
})

test.each([
  'Cannot open network namespace "ts-1": Too many open files in system',
  'mount of /sys failed: Cannot allocate memory',
  '',
])('another failure is an error: %j', async (stderr) => {
  await expect(listNames(failure(stderr))).rejects.toThrow('command "ip link" failed')
})
