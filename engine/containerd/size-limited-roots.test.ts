/**
 * Tests the disk quota for a container's writable layer: hosts without support report an error, and
 * containers without a quota are unaffected. `test/e2e/containerd.test.ts` tests a real quota.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { newHost } from '../../test/runtime-host.ts'
import type { Host, RunResult } from '../runtime/host.ts'
import { LimitedRoots } from './size-limited-roots.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-roots-'))
afterAll(() => rmSync(folder, { recursive: true }))

const failing = (command: string, stderr: string): Partial<Host> => ({
  run: async ([name]): Promise<RunResult> =>
    name === command
      ? { exitCode: 1, stdout: '', stderr }
      : { exitCode: 0, stdout: '', stderr: '' },
})

test.each<[string, Partial<Host>, string]>([
  [
    'without overlays',
    { facts: { ...newHost().facts, snapshotter: 'native' } },
    'this node does not support overlayfs',
  ],
  [
    'without space',
    failing('mkfs.ext4', 'No space left on device\n'),
    'mkfs.ext4 failed: No space left on device',
  ],
  [
    'without loop devices',
    failing('mount', 'failed to setup loop device\n'),
    'mount failed: failed to setup loop device',
  ],
])('a host %s refuses a size-limited root filesystem, and cleans up', async (_, calls, reason) => {
  const roots = new LimitedRoots(newHost(calls), folder)

  await expect(roots.prepare('task1', 2 ** 24)).rejects.toMatchObject({
    code: 'failed-precondition',
    message: expect.stringContaining(`ContainerSpec.StorageOpt.size: ${reason}`),
  })
  await roots.remove('task1')

  expect(existsSync(join(folder, 'task1'))).toBe(false)
})

test.each([
  ['a task', 'task1', true],
  ['a standalone container, which continues after a crash,', 'ab'.repeat(32), false],
])('the root of %s has no journal: %s %s', async (_, id, isWithout) => {
  const commands: string[] = []
  const run = async (argv: readonly string[]): Promise<RunResult> => {
    commands.push(argv.join(' '))
    return { exitCode: 0, stdout: '', stderr: '' }
  }
  await new LimitedRoots(newHost({ run }), folder).prepare(id, 2 ** 24)

  const format = commands.find((command) => command.startsWith('mkfs.ext4'))
  expect(format?.includes('^has_journal')).toBe(isWithout)
})

test('the mounts of a root without a limit stay unchanged', async () => {
  const mounts = [{ type: 'overlay', source: 'overlay', target: '', options: ['upperdir=/a'] }]

  expect(await new LimitedRoots(newHost(), folder).apply('task2', mounts)).toBe(mounts)
})
