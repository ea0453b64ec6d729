/** Tests the `machine` commands without a host: their input, their context and their list. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type CliResult, runCli, ScriptedDaemon } from '../../test/cli-world.ts'
import { type Context, saveContext, useContext } from '../context/store.ts'
import { withMachine, withoutMachine } from './saved-machines.ts'

const A = { name: 'a', nodeId: 'n1', address: 'ssh://root@a' }
const B = { name: 'b', nodeId: 'n2', address: 'ssh://root@b:2222' }
const SHOP: Context = { name: 'shop', addresses: [A.address, B.address], machines: [A, B] }
let folder: string
let env: Readonly<Record<string, string>>

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'tsswarm-machine-'))
  // There is no `ssh` in this PATH.
  env = { TSSWARM_CONFIG: folder, PATH: folder }
})

afterEach(() => rmSync(folder, { recursive: true }))

function run(line: string, host = ''): Promise<CliResult> {
  return runCli(host, line.replaceAll('FOLDER', folder).split(' '), { env })
}

function use(context: Context): void {
  saveContext(env, context)
  useContext(env, context.name)
}

test.each([
  ['add -- -oProxyCommand=x', 125, 'invalid SSH address'],
  ['add --label =x a', 125, 'it has no key'],
  ['add --context default a', 125, 'use another name'],
  ['add --archive FOLDER/none a', 125, '/none: '],
  ['add --archive FOLDER/contexts.json a', 125, 'is not a release'],
  ['add --allow-unsigned --archive FOLDER/x64 --archive FOLDER/x64 a', 125, 'twice for x64'],
  ['add --archive FOLDER/x64 a', 125, 'add --allow-unsigned'],
  ['add --allow-unsigned --archive FOLDER/x64 a', 1, 'ssh is not installed'],
  ['ssh c', 1, 'has no machine "c" (it has a, b)'],
  ['rm a', 1, 'no manager of the context "shop" answers'],
])('machine %s is refused', async (line, code, message) => {
  use(SHOP)
  writeFileSync(join(folder, 'x64'), gzipSync('tsswarm-1.0.0-linux-x64/LICENSE'))

  expect(await run(`machine ${line}`)).toEqual({
    code,
    out: '',
    err: expect.stringContaining(message),
  })
})

test('a swarm is never guessed', async () => {
  const nowhere = `unix://${folder}/none.sock`
  saveContext(env, SHOP)

  expect((await run('machine add a')).err).toContain('add --context NAME')
  expect((await run('machine ls')).err).toContain('tsswarm context use NAME')
  expect((await run('machine add a', nowhere)).err).toContain('TSSWARM_HOST names a daemon')
  expect((await run('--context shpo machine add a')).err).toContain('"shpo" not found')
  expect((await run('-c shop machine add --context new a')).err).toContain('leave one out')
})

test('the list has saved machines and other nodes, and the machines also without a manager', async () => {
  const ready = { Status: { State: 'ready', Addr: '10.0.0.1' }, Spec: { Role: 'worker' } }
  const daemon = await ScriptedDaemon.start(() => ({
    body: [
      { ...ready, ID: 'n1', ManagerStatus: { Leader: true } },
      { ...ready, ID: 'n3', Description: { Hostname: 'c' } },
    ],
  }))
  use({ ...SHOP, addresses: [daemon.host] })
  const list = 'machine ls --format {{.Name}},{{.SSH}},{{.Role}},{{.Status}}'

  expect((await run(list)).out).toBe(
    'a,root@a,Leader,Ready\nb,root@b:2222,,Removed\nc,,Worker,Ready\n',
  )
  await daemon.close()
  expect(await run(list)).toMatchObject({
    code: 1,
    out: 'a,root@a,,Unknown\nb,root@b:2222,,Unknown\n',
  })
})

test('a context has one entry for each machine, and the addresses of managers only', () => {
  const moved = { ...A, address: 'ssh://admin@a' }

  expect(withMachine(SHOP, A, true)).toEqual(SHOP)
  expect(withMachine(SHOP, A, false)).toEqual({ ...SHOP, addresses: [B.address] })
  expect(withMachine(SHOP, moved, true)).toMatchObject({
    addresses: [B.address, moved.address],
    machines: [moved, B],
  })
  expect(withoutMachine(SHOP, 'n1')).toMatchObject({ addresses: [B.address], machines: [B] })
})
