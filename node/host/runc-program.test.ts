/**
 * Tests the script that wraps runc. The output of a new container must go to the task's named
 * pipes. All other runc commands must be passed on unchanged.
 */
import { spawnSync } from 'node:child_process'
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type HostPaths, openHostPaths } from '../keeper/host-paths.ts'
import { installRuncProgram } from './runc-program.ts'

const CREATE = ['--root', '/r', 'create', '--bundle', '/b c', '--pid-file', '/p', 't1']

let folder: string
let paths: HostPaths

/** A fake runc that records its arguments and where its output goes. */
const RUNC = `#!/bin/sh
[ -p /dev/stdout ] && to=$(readlink /proc/$$/fd/1) && echo "$to" >"$FOLDER/out"
printf '%s\\n' "$@" >>"$FOLDER/out"
`

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'ts-runc-'))
  // The paths contain shell metacharacters, to test the script's quoting.
  paths = openHostPaths(join(folder, "state's $HOME"), join(folder, "run's $HOME"))
  writeFileSync(join(folder, 'runc'), RUNC)
  chmodSync(join(folder, 'runc'), 0o755)
})

afterEach(() => rmSync(folder, { recursive: true, force: true }))

const env = (): NodeJS.ProcessEnv => ({
  FOLDER: folder,
  PATH: `${folder}:${process.env['PATH']}`,
})

async function run(argv: readonly string[]): Promise<readonly string[]> {
  const program = await installRuncProgram(paths, {
    run: async ([path = '', ...rest]) => {
      const { status, stdout, stderr } = spawnSync(path, rest, { env: env(), encoding: 'utf8' })
      return { exitCode: status ?? -1, stdout, stderr }
    },
  })
  rmSync(join(folder, 'out'))
  spawnSync(program ?? '', argv, { env: env(), stdio: ['ignore', 'ignore', 'inherit'] })
  return readFileSync(join(folder, 'out'), 'utf8').trim().split('\n')
}

test('a new container writes to the pipes of its task', async () => {
  const pipes = join(paths.pipeDirectory, 't1')
  mkdirSync(pipes, { recursive: true })
  spawnSync('mkfifo', [join(pipes, 'stdout'), join(pipes, 'stderr')])

  expect(await run(CREATE)).toEqual([join(pipes, 'stdout'), ...CREATE])
})

test.each([
  ['whose pipes are not there', CREATE],
  ['that is there already', ['--root', '/r', 'exec', '--process', '/create', 't1']],
])('for a container %s, runc gets its arguments unchanged', async (_what, argv) => {
  expect(await run(argv)).toEqual(argv)
})

test('there is no wrapper if it cannot be executed', async () => {
  const refused = { exitCode: 126, stdout: '', stderr: 'Permission denied' }

  expect(await installRuncProgram(paths, { run: async () => refused })).toBeUndefined()
  expect(
    await installRuncProgram(paths, { run: () => Promise.reject(new Error('EACCES')) }),
  ).toBeUndefined()
})
