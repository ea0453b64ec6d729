/** Tests that programs which handle a volume reach nothing else of the host, whatever a task does. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, onTestFinished, test } from 'vitest'
import { NOT_INSTALLED, sandboxed } from '../../engine/runtime/sandbox.ts'
import { ResticBackups } from '../../engine/volumes/backup/restic-backups.ts'
import { silentLog } from '../../lib/log.ts'
import { emptyBackupOwner } from '../../proto/gen/backups.ts'
import { newLocalPrograms } from '../local-programs.ts'
import { runProgram, sh, VolumeNode } from './volume-nodes.ts'

/** Each round has a backup, a restore and a move. */
const ROUNDS = Number(process.env['TSSWARM_SWAP_ROUNDS'] ?? 8)
const fill = (text: string): string => `for name in $(seq 100); do echo ${text} >$name; done`
/** Replaces the folder `x` in each given folder with a link, and back again. */
const SWAP = `
  const [target, ...folders] = process.argv.slice(1)
  const each = (step) => folders.forEach((top) => { try { step(top + '/x') } catch {} })
  const pause = (ms) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Math.random() * ms)
  for (;;) {
    each((x) => { fs.renameSync(x, x + '-away'); fs.symlinkSync(target, x) })
    pause(30)
    each((x) => { fs.unlinkSync(x); fs.renameSync(x + '-away', x) })
    pause(30)
  }`

const root = mkdtempSync(join(tmpdir(), 'tsswarm-sandbox-'))
const outside = newFolder('outside', fill('marker'))

afterAll(() => rmSync(root, { recursive: true }))

function newFolder(name: string, script = ''): string {
  const folder = join(root, name)
  mkdirSync(folder)
  sh(folder, script)
  return folder
}

test.each([false, true])('a program sees only what it is given (client: %s)', async (isClient) => {
  const read = newFolder(`it's $a\n\\040 ${isClient}`, `echo own >file; ln -s ${outside} link`)
  const written = newFolder(`written ${isClient}`, 'mknod zero c 1 5')
  const sandbox = { reads: [read], writes: [written], cwd: read, isClient }
  const run = (script: string) => runProgram(sandboxed(['sh', '-c', script, written], sandbox))

  expect(await run('cp file "$0" && cat "$0/file"')).toMatchObject({ exitCode: 0, stdout: 'own\n' })
  for (const script of [
    'cat link/1',
    `cat /proc/*/root${outside}/1`,
    'cat /etc/shadow',
    'ls /old/tmp',
    'head -c 1 "$0/zero"',
    'touch file',
    'mkdir /made',
  ])
    expect((await run(`${script} || echo refused`)).stdout, script).toBe('refused\n')
})

test('a program that is not installed is named', async () => {
  expect(await runProgram(sandboxed(['nosuch'], {}))).toMatchObject({
    exitCode: NOT_INSTALLED,
    stderr: 'program "nosuch" is not installed\n',
  })
})

test('a task that swaps a folder for a link leads no backup, restore or move outside', {
  timeout: ROUNDS * 60_000,
}, async () => {
  const source = await new VolumeNode('a').create(false, `mkdir x; cd x; ${fill('own')}`)
  const target = new VolumeNode('b')
  const backups = new ResticBackups({
    programs: newLocalPrograms(root),
    stateDirectory: join(root, 'state'),
    runDirectory: join(root, 'run'),
    log: silentLog,
  })
  const secrets = {
    password: Buffer.from('word'),
    credentials: Buffer.alloc(0),
    formerPasswords: [],
  }
  const common = { name: 'db', access: { repository: newFolder('repository'), ...secrets } }
  const options = { signal: new AbortController().signal, onProgress: () => undefined }
  const settings = { owner: emptyBackupOwner, exclude: [], keep: undefined }
  const backUp = () =>
    backups.backUp({ ...common, ...settings, method: 'live', folder: source.files }, options)
  const describeOutside = (): string => sh(outside, "find . -printf '%p %C@ %s\\n' | sort")
  const before = describeOutside()
  const folder = newFolder('restored')
  await backUp()
  await target.copy(source, {})
  const staged = join(target.directory, ...target.list('copies/*/_data'))
  expect(sh(staged, 'cat x/1')).toBe('own')
  // No task can reach the folders that are written to, but the sandbox must not depend on that.
  const task = spawn(process.execPath, ['-e', SWAP, outside, source.files, folder, staged])
  onTestFinished(async () => {
    task.kill('SIGKILL')
    await Promise.all([once(task, 'exit'), backups.settle()])
  })

  for (let round = 0; round < ROUNDS; round++) {
    // Any step may fail, because its files change.
    await Promise.allSettled([backUp(), target.copy(source, {})])
    await Promise.allSettled([
      backups.restore({ ...common, snapshot: '', folder, terms: undefined }, options),
    ])
    task.kill('SIGSTOP')
    expect(sh(root, `grep -rls marker ${folder} ${staged} || :`)).toBe('')
    expect(describeOutside()).toBe(before)
    sh(root, `rm -rf ${folder}/* ${staged}/*`)
    task.kill('SIGCONT')
  }
})
