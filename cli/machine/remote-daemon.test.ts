/** Tests the calls to a daemon that is still starting, or whose swarm is changing its leader. */
import { execFile, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer, type RequestListener } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, onTestFinished, test } from 'vitest'
import type { World } from '../command.ts'
import type { Login } from './login.ts'
import { askDaemon, deleteNode, demoteNode } from './remote-daemon.ts'

const world = { nowMs: () => 0, sleep: async () => undefined } as unknown as World

function answering(replies: [status: number, message: string][]): Login {
  const run = async (): Promise<string> => {
    const [status, message] = replies.shift() ?? [500, 'one call too many']
    return JSON.stringify({ status, body: JSON.stringify({ message }) })
  }
  return { name: 'a', address: {}, run } as unknown as Login
}

test('a removal outlasts the demotion and a lost answer', async () => {
  const manager = answering([
    [400, 'It must be demoted to worker before removal'],
    [503, 'the leader changed, outcome unknown'],
    [404, 'node n1 not found'],
  ])

  expect(await deleteNode(manager, world, 'n1')).toBeUndefined()
})

test('another refusal is not repeated', async () => {
  await expect(deleteNode(answering([[403, 'denied']]), world, 'n1')).rejects.toThrow('a: denied')
})

test('a demotion outlasts a change of the leader', async () => {
  const manager = answering([
    [503, 'the leader changed'],
    [200, 'the node'],
    [200, 'updated'],
  ])

  expect(await demoteNode(manager, world, 'n1')).toBe(true)
})

test('Node.js is not started while the socket is missing', async () => {
  const fakes = 'id() { echo 0; }; tsswarm() { :; }'
  const run = async (_what: string, script: string): Promise<string> => {
    throw new Error(spawnSync('sh', ['-c', `${fakes}\n${script}`]).stderr.toString())
  }
  const login = { address: { socketPath: "/dev/null/it's missing" }, run } as unknown as Login

  await expect(askDaemon(login, '/info')).rejects.toThrow('its socket is missing')
})

const LIMIT_MS = 2_000

/** Loads the HTTP client slowly, as a host does whose daemon has most of the processor. */
const SLOW_START = `
const Module = require('module'), load = Module.prototype.require
Module.prototype.require = function (name) {
  if (name === 'http') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ${LIMIT_MS})
  return load.call(this, name)
}`

/** Returns a login that runs the scripts on this machine, with a shorter time limit. */
async function startSlowHost(daemon: RequestListener): Promise<Login> {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-host-'))
  const [bin, socketPath] = [join(folder, 'bin'), join(folder, 'api.sock')]
  const server = createServer(daemon).listen(socketPath)
  onTestFinished(() => {
    server.close()
    rmSync(folder, { recursive: true })
  })
  await once(server, 'listening')
  mkdirSync(bin)
  symlinkSync(process.execPath, join(bin, 'node'))
  writeFileSync(join(bin, 'tsswarm'), '', { mode: 0o755 })
  writeFileSync(join(folder, 'slow.cjs'), SLOW_START)
  const env = { PATH: `${bin}:${process.env['PATH']}`, NODE_OPTIONS: `-r ${folder}/slow.cjs` }
  const run = async (_what: string, script: string, input: string): Promise<string> => {
    const shell = promisify(execFile)('sh', ['-c', script], { env })
    shell.child.stdin?.end(JSON.stringify({ ...JSON.parse(input), timeoutMs: LIMIT_MS }))
    return (await shell.catch(({ stderr }) => Promise.reject(new Error(stderr)))).stdout
  }
  return { address: { socketPath }, run } as unknown as Login
}

test("the client's own slow start does not count as the daemon's silence", async () => {
  const login = await startSlowHost((_, response) => response.end('"up"'))

  expect(await askDaemon(login, '/info')).toBe('up')
})

test.each<[string, RequestListener]>([
  ['before', () => undefined],
  ['in', (_, response) => response.write('"u')],
])('a daemon that hangs %s its reply is reported', async (_, daemon) => {
  await expect(askDaemon(await startSlowHost(daemon), '/info')).rejects.toThrow(
    /^the daemon does not answer \(no reply within 2 s\)/,
  )
})
