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
