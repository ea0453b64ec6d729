/** Tests the errors of failed host commands, with the messages that the real tools print. */
import { expect, test } from 'vitest'
import { runOrThrow } from './command-failure.ts'

const INPUT = 'first line\n  second line\nthird line\n'

test.each([
  [
    'a batch of `ip` names its first failed line',
    'RTNETLINK answers: File exists\nCommand failed -:2\nCannot find device "x"\nCommand failed -:3\n',
    'failed at "second line": RTNETLINK answers: File exists',
  ],
  [
    'a ruleset of `nft` names its failed rule',
    '/dev/stdin:3:5-9: Error: Could not process rule: No such file or directory\nthird line\n    ^^^^^\n',
    'failed at "third line": /dev/stdin:3:5-9: Error: Could not process rule: No such file or directory',
  ],
  [
    'a warning does not hide the error',
    'Warning: bridge: something.\nError: Unknown device type.\nCommand failed -:1\n',
    'failed at "first line": Error: Unknown device type.',
  ],
  ['a failure without a line quotes no input', 'Key is not valid\n', 'failed: Key is not valid'],
])('%s', async (_, stderr, message) => {
  const keeper = { run: async () => ({ exitCode: 1, stdout: '', stderr }) }

  await expect(runOrThrow(keeper, ['tool', '-'], { input: INPUT })).rejects.toMatchObject({
    message: `command "tool -" ${message}`,
  })
})

const NO_IPV6 = 'RTNETLINK answers: Address family not supported by protocol\nCommand failed -:1\n'
const BATCH = 'link set a addrgenmode none\nlink set a up\n'

test.for([
  { argv: ['ip', '-batch', '-'], inputs: [BATCH, 'link set a up\n'] },
  { argv: ['ip', '-force', '-batch', '-'], inputs: [BATCH] },
])('$argv sets up an interface that is too small for IPv6', async ({ argv, inputs }) => {
  const seen: unknown[] = []
  const run: Parameters<typeof runOrThrow>[0]['run'] = async (_, options) => {
    const isFirst = seen.push(options?.input) === 1
    return { exitCode: isFirst ? 1 : 0, stdout: '', stderr: isFirst ? NO_IPV6 : '' }
  }

  await runOrThrow({ run }, argv, { input: BATCH })

  expect(seen).toEqual(inputs)
})

test('another failure counts beside that of an interface without IPv6', async () => {
  const stderr = `${NO_IPV6}Cannot find device "a"\nCommand failed -:2\n`
  const keeper = { run: async () => ({ exitCode: 1, stdout: '', stderr }) }

  await expect(runOrThrow(keeper, ['ip', '-force'], { input: BATCH })).rejects.toThrow('failed at')
})
