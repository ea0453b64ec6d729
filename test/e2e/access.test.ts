/**
 * Tests access control with real daemons and the docker CLI. The tests cover:
 * - a token that is limited to one stack, and its Docker context
 * - root certificate rotation
 * - the nodes' gRPC ports
 * - the audit logs of two nodes
 */
import { execFile, spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:http2'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustTsswarm, TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { listNodeMethods } from '../node-methods.ts'
import { asJson, type Cluster, IMAGE, openCluster } from './cluster.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000
const GRPC_UNIMPLEMENTED = '12'
const folder = mkdtempSync(join(tmpdir(), 'tsswarm-access-'))
let shipped = ''
const syslog = createServer((socket) =>
  socket
    .on('error', () => undefined)
    .on('data', (lines) => {
      shipped += lines.toString()
    }),
)
let cluster: Cluster
let token = ''

async function run(program: string, args: readonly string[], env: object = {}): Promise<string> {
  const options = { env: { PATH: process.env['PATH'], DOCKER_CONFIG: folder, ...env } }
  return (await promisify(execFile)(program, args, options)).stdout.trim()
}

const docker = (...args: string[]): Promise<string> => run('docker', ['--context', 'shop', ...args])
const asAdmin = (...args: string[]): Promise<string> =>
  run(TSSWARM, args, { TSSWARM_HOST: `unix://${cluster.host(1).socket}` })

function withToken(given: string): Readonly<Record<string, string>> {
  return { TSSWARM_HOST: `tcp://${cluster.host(1).address}:2376`, TSSWARM_TOKEN: given }
}

function writeStack(settings: string): string {
  const path = join(folder, 'compose.yaml')
  const web = `image: ${IMAGE}, command: [sleep, "1000"], stop_grace_period: 1s, ${settings}`
  writeFileSync(path, `version: "3.8"\nservices: {web: {${web}}}\nvolumes: {data: {}}\n`)
  return path
}

/**
 * Sends a gRPC call with a user's API token to the port that nodes use to talk to each other.
 * Returns `reached` if the call got to the method. Returns `refused` otherwise, including if the
 * connection is closed.
 */
async function callNodePort(path: string, certificate: object): Promise<'refused' | 'reached'> {
  const options = { ...certificate, rejectUnauthorized: false }
  const session = connect(`https://${cluster.host(1).address}:2377`, options)
  session.on('error', () => undefined)
  const call = session.request({
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    authorization: `Bearer ${token}`,
  })
  const isReached = await new Promise<boolean>((resolve) => {
    call.on('response', (headers) => resolve(headers['grpc-status'] !== GRPC_UNIMPLEMENTED))
    call.on('error', () => resolve(false)).on('close', () => resolve(false))
    // Five zero bytes are the gRPC frame of an empty message.
    call.end(Buffer.alloc(5))
  })
  session.destroy()
  return isReached ? 'reached' : 'refused'
}

beforeAll(async () => {
  const server = join(folder, 'syslog.sock')
  await once(syslog.listen(server), 'listening')
  const flags = [
    ...['--api', 'tcp://0.0.0.0:2376'],
    ...['--audit-log-driver', 'syslog', '--audit-log-opt', `syslog-address=unix://${server}`],
  ]
  cluster = await openCluster(70, { hosts: 2, managers: 1, flags })
  await cluster.createService(cluster.host(1), { name: 'other', replicas: 0 })
  const scope = ['--role', 'deploy', '--stack', 'shop', '--expires', '90d']
  token = await asAdmin('token', 'create', 'ci', ...scope, '--docker-context', 'shop')
})

afterAll(() => {
  cluster.close()
  syslog.close()
  rmSync(folder, { recursive: true })
})

test('Docker deploys a stack through the context of a token, within its rights', async () => {
  const deploy = (settings: string): Promise<string> =>
    docker('stack', 'deploy', '--resolve-image', 'never', '-c', writeStack(settings), 'shop')

  await deploy('volumes: ["data:/data"]')

  await cluster.untilRunning(cluster.host(1), 'shop_web', 1)
  expect(await docker('service', 'ls', '--format', '{{.Name}}')).toBe('shop_web')
  expect(await docker('stack', 'ps', 'shop')).toContain('Running')
  await expect(deploy('volumes: ["/etc:/data"]')).rejects.toThrow('--grant host-path=/etc')
})

test('a token’s certificate grants no access on the node port', async () => {
  const tls = join(folder, 'contexts', 'tls', hash('sha256', 'shop'), 'docker')
  const [cert, key] = ['cert', 'key'].map((name) => readFileSync(join(tls, `${name}.pem`)))
  const methods = listNodeMethods().filter(({ roles }) => roles.length > 0)
  expect(methods.length).toBeGreaterThan(10)

  expect(await callNodePort('/tsswarm.Bootstrap/GetRootCertificate', {})).toBe('reached')
  for (const { path } of methods)
    for (const certificate of [{ cert, key }, {}])
      expect([path, await callNodePort(path, certificate)]).toEqual([path, 'refused'])
})

test('tokens and contexts outlast a rotation of the root certificate', async () => {
  await asAdmin('swarm', 'ca', '--rotate', '--quiet')

  expect(await run(TSSWARM, ['stack', 'ls', '--format', '{{.Name}}'], withToken(token))).toBe(
    'shop',
  )
  expect(await docker('service', 'ls', '-q')).not.toBe('')
})

test('the audit log shows both nodes, follows them, and is shipped', async () => {
  const operator = withToken(await asAdmin('token', 'create', 'ada', '--role', 'operator'))
  const audit = spawn(TSSWARM, ['-H', `unix://${cluster.host(1).socket}`, 'audit', '-f', '--json'])
  let text = ''
  audit.stdout.on('data', (chunk: Buffer) => {
    text += chunk.toString()
  })
  const until = (part: string): Promise<true> =>
    waitFor(part, WAIT_MS, async () => (text.includes(part) ? true : undefined))
  try {
    await until('"Object":"ada"')
    await run(TSSWARM, ['task', 'exec', 'shop_web.1', 'echo', 'hunter2'], operator)
    await mustTsswarm(cluster.host(2), 'volume', 'create', 'direct')
    await run(TSSWARM, ['--node', cluster.host(2).name, 'volume', 'create', 'far'], operator)
    for (const part of ['/exec/:id/start', '"Object":"far"']) await until(part)
  } finally {
    audit.kill()
  }

  const entries = text
    .trim()
    .split('\n')
    .map((line) => asJson(JSON.parse(line)))
  const find = (name: string) => entries.filter((entry) => entry['Object'] === name)
  const Node = cluster.host(2).name
  expect(find('shop_web')).toMatchObject([{ User: 'ci', Result: 'ok' }, { Result: 'denied' }])
  expect(find('direct')).toMatchObject([{ User: 'local', From: 'socket', Node }])
  expect(find('far')).toMatchObject([{ User: 'ada', From: expect.stringContaining(' via '), Node }])
  expect(text).toContain('"Command":"echo"')
  expect(text).not.toContain('hunter2')
  await waitFor('the entry at syslog', WAIT_MS, async () => shipped.includes('"far"') || undefined)
})

test('removing a token revokes its Docker context', async () => {
  await asAdmin('token', 'rm', 'ci')

  await expect(docker('service', 'ls')).rejects.toThrow('the token is not valid')
  await expect(run(TSSWARM, ['service', 'ls'], withToken(token))).rejects.toThrow('not valid')
})
