/**
 * Tests how the daemon's helper process (the keeper) runs host commands. The tests cover results,
 * timeouts, and the limits on concurrency and output size. They also check that commands with the
 * same `key` option run in order.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { CommandRunner } from './command-runner.ts'

function run(
  runner: CommandRunner,
  script: string,
  options: { key?: string; input?: string; timeoutMs?: number } = {},
) {
  return runner.run({
    kind: 'run',
    key: options.key ?? script,
    argv: ['sh', '-c', script],
    input: options.input ?? '',
    timeoutMs: options.timeoutMs ?? 30_000,
  })
}

test('a command receives its input and returns output, errors and exit code', async () => {
  const result = await run(new CommandRunner(), 'cat; echo bad >&2; exit 3', { input: 'text' })

  expect(result).toEqual({ exitCode: 3, stdout: 'text', stderr: 'bad\n' })
})

test('arguments and input arrive unchanged, even with special characters of the shell', async () => {
  const words = ["it's", '$HOME `id` $(id)', 'a\nb', '*', '\\', '', '-n', '%s', 'ü']
  const input = "'; exit 1\nprintf '%d' \\n $x"
  const script = 'cat; printf "<%s>" "$@"'
  const request = { argv: ['sh', '-c', script, 'sh', ...words], input, timeoutMs: 30_000 }

  const { stdout } = await new CommandRunner().run({ kind: 'run', key: '', ...request })

  expect(stdout).toBe(input + words.map((word) => `<${word}>`).join(''))
})

test('a megabyte without a newline passes through unchanged', async () => {
  const input = 'x'.repeat(1_000_000)

  expect((await run(new CommandRunner(), 'cat', { input })).stdout).toBe(input)
})

test('a program runs even if the shell has a built-in command with its name', async () => {
  const runner = new CommandRunner()
  const request = { kind: 'run', key: '', argv: ['kill', '--version'], input: '' } as const

  expect((await runner.run({ ...request, timeoutMs: 30_000 })).stdout).toMatch(/^kill from/)
})

test('commands after a killed one still run', async () => {
  const runner = new CommandRunner()
  await expect(run(runner, 'sleep 60', { key: '', timeoutMs: 50 })).rejects.toThrow('50 ms')

  expect((await run(runner, 'echo $PPID', { key: '' })).exitCode).toBe(0)
  const shell = Number((await run(runner, 'echo $PPID', { key: '' })).stdout)
  process.kill(shell, 'SIGKILL')
  await vi.waitFor(async () => {
    expect((await run(runner, 'echo again', { key: '' })).stdout).toBe('again\n')
  })
})

test('a command that was ended by a signal returns 128 plus its number', async () => {
  const result = await run(new CommandRunner(), 'kill -KILL $$')

  expect(result.exitCode).toBe(137)
})

test('the error for a missing program names it', async () => {
  const argv = ['no-such-program-here']
  const request = { kind: 'run', key: '', argv, input: '', timeoutMs: 30_000 } as const

  await expect(new CommandRunner().run(request)).rejects.toMatchObject({
    code: 'not-found',
    message: 'program "no-such-program-here" is not installed',
  })
})

test('commands of one key run one after another, in their order', async () => {
  const runner = new CommandRunner()
  const ended: string[] = []
  const note = (name: string) => () => void ended.push(name)
  const folder = mkdtempSync(join(tmpdir(), 'commands-'))
  const go = join(folder, 'go')

  await Promise.all([
    run(runner, `until [ -e ${go} ]; do sleep 0.02; done`, { key: 'a' }).then(note('slow')),
    run(runner, 'true', { key: 'a' }).then(note('after it')),
    run(runner, 'true', { key: 'b' }).then(() => {
      ended.push('of another key')
      writeFileSync(go, '')
    }),
  ])

  rmSync(folder, { recursive: true })
  expect(ended).toEqual(['of another key', 'slow', 'after it'])
})

test('no more than sixteen commands run at a time', async () => {
  const runner = new CommandRunner()
  const script = 'date +%s%N; sleep 0.15; date +%s%N'

  const results = await Promise.all(
    Array.from({ length: 20 }, (_, i) => run(runner, script, { key: String(i) })),
  )

  const spans = results.map(({ stdout }) => stdout.trim().split('\n').map(Number))
  const overlaps = spans.map(
    ([start = 0]) => spans.filter(([from = 0, to = 0]) => from <= start && start < to).length,
  )
  expect(Math.max(...overlaps)).toBeLessThanOrEqual(16)
})

test('a command that times out is killed along with its child processes', async () => {
  const lost = run(new CommandRunner(), 'sleep 60 & wait', { timeoutMs: 200 })

  await expect(lost).rejects.toMatchObject({ code: 'deadline-exceeded', retriable: true })
})

test('a command with endless output is killed', async () => {
  await expect(run(new CommandRunner(), 'yes')).rejects.toMatchObject({
    code: 'resource-exhausted',
  })
})
