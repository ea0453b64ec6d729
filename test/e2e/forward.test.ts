/**
 * Tests `service forward` with real daemons, PostgreSQL, `psql` and `ssh`. The database's image has no
 * shell, and its server listens only on the task's localhost. The tasks start on the worker.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { connect, type Socket } from 'node:net'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { Readable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { mustTsswarm, sleep, TSSWARM, tsswarm } from '../../deploy/quickstart/cluster.ts'
import * as images from '../../deploy/quickstart/image.ts'
import { readText } from '../../lib/io/read-text.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { describePostgresImage, postgresProgram } from './postgres-image.ts'
import { type SshServer, startSshServer } from './ssh-server.ts'

const GIB = 2 ** 30
const ON_WORKER = ['--constraint', 'node.role==worker', '--stop-grace-period', '1s']
const USES_TLS = 'select ssl from pg_stat_ssl where pid = pg_backend_pid()'
const run = promisify(execFile)
type Env = Readonly<Record<string, string>>

let cluster: Cluster
const sshServers: SshServer[] = []
let contexts: Readonly<Record<string, Env>>

const admin = (...args: string[]): Promise<string> => mustTsswarm(cluster.host(1), ...args)
const inFolder = (...names: string[]): string => join(cluster.state.place.folder, ...names)

/** `initdb` needs a shell, so the image comes with its database. */
function writeBareImage(path: string): void {
  const data = fs.mkdtempSync('/var/tmp/tsswarm-forward-')
  const initdb = ['-D', data, '-U', 'postgres', '--no-sync', '--locale=C']
  const owner = ['--reuid=nobody', '--clear-groups', 'env', 'TZ=UTC']
  fs.chownSync(data, Number(execFileSync('id', ['-u', 'nobody'])), 0)
  execFileSync('setpriv', [...owner, postgresProgram('initdb'), ...initdb], {
    cwd: data,
    stdio: 'pipe',
  })
  const request = 'req -x509 -nodes -subj /CN=db -keyout server.key -out server.crt'
  execFileSync('openssl', request.split(' '), { cwd: data, stdio: 'pipe' })
  const files = ['', ...fs.readdirSync(data, { recursive: true, encoding: 'utf8' })].map((name) => {
    const [from, to] = [join(data, name), join('data', name)]
    const file = fs.statSync(from).isFile()
      ? images.imageFile(to, fs.readFileSync(from), 0o600)
      : images.imageFolder(to, 0o700)
    return { ...file, uid: 999, gid: 999 }
  })
  fs.rmSync(data, { recursive: true })
  const { layers, config } = describePostgresImage('/', (programs) =>
    [...programs, ...images.listLibraries(postgresProgram('postgres'))].map((file) =>
      images.imageFile(file.slice(1), fs.readFileSync(file), 0o755),
    ),
  )
  const Cmd = ['postgres', '-D', '/data', '-h', '127.0.0.1', '-k', '', '-l']
  const image = images.buildImage({
    name: 'bare:1',
    layers: [...layers.slice(1), files],
    config: { ...config, Cmd, User: '999', Volumes: {}, ExposedPorts: { '5432/tcp': {} } },
  })
  fs.writeFileSync(path, images.formatDockerArchive(image))
}

/** Starts an SSH server, and returns the variables with which a command reaches the manager through it. */
async function openSsh(name: string, settings: readonly string[]): Promise<Env> {
  const folder = inFolder(name)
  fs.mkdirSync(folder)
  const server = await startSshServer(folder, settings)
  sshServers.push(server)
  fs.writeFileSync(join(folder, 'known'), server.hostKey)
  const ssh = `/usr/bin/ssh -F /dev/null -i ${folder}/user -o UserKnownHostsFile=${folder}/known`
  fs.writeFileSync(join(folder, 'ssh'), `#!/bin/sh\nexec ${ssh} "$@"`, { mode: 0o755 })
  return {
    TSSWARM_HOST: `ssh://root@127.0.0.1:${server.port}${cluster.host(1).socket}`,
    PATH: `${folder}:${process.env['PATH']}`,
  }
}

beforeAll(async () => {
  const flags = ['--api', 'tcp://0.0.0.0:2376']
  cluster = await openCluster(27, { hosts: 2, managers: 1, flags })
  writeBareImage(inFolder('bare.tar'))
  await admin('image', 'load', '--input', inFolder('bare.tar'))
  await admin('node', 'update', '--availability', 'pause', 'h1')
  const settings = ['--mount', 'source=data,target=/data', '--update-monitor', '1s']
  await admin('service', 'create', '--name', 'db', ...settings, 'bare:1')
  await admin('node', 'update', '--availability', 'active', 'h1')
  const servers = `nc -ll -p 1 -e wc -c & nc -ll -p 2 -e dd if=/dev/zero bs=1M count=1024 status=none`
  await admin('service', 'create', '--name', 'pipes', ...ON_WORKER, IMAGE, 'sh', '-c', servers)
  const { socket, address } = cluster.host(1)
  contexts = {
    unix: { TSSWARM_HOST: `unix://${socket}` },
    token: {
      TSSWARM_HOST: `tcp://${address}:2376`,
      TSSWARM_TOKEN: (await admin('token', 'create', 'ada', '--role', 'operator')).trim(),
    },
    ssh: await openSsh('ssh', []),
    relay: await openSsh('relay', [
      'AllowStreamLocalForwarding=no',
      `SetEnv=PATH=${dirname(TSSWARM)}:/bin`,
    ]),
  }
  await untilListening('db', 5_432)
})

afterAll(async () => {
  for (const server of sshServers) await server.stop()
  cluster.close()
})

/** The database has no health check, so its task runs before it takes queries. */
async function untilListening(name: string, port: number): Promise<void> {
  const path = `/tsswarm/v1/services/${name}/forward?port=${port}`
  await cluster.insist(cluster.host(1), 'POST', path)
}

async function forward(
  context: string,
  name: string,
  port: number,
): Promise<{ readonly local: number; readonly child: ChildProcess }> {
  const child = spawn(TSSWARM, ['service', 'forward', '--json', name, `0:${port}`], {
    env: { ...process.env, ...contexts[context] },
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const exited = once(child, 'exit')
  onTestFinished(async () => void (child.kill() && (await exited)))
  const [line] = await Promise.race([once(createInterface(child.stdout), 'line'), exited])
  return { local: JSON.parse(line).LocalPort, child }
}

async function psql(port: number, sql: string): Promise<string> {
  const url = `postgresql://postgres@127.0.0.1:${port}/postgres?sslmode=require`
  return (await run(postgresProgram('psql'), [url, '-XAtc', sql])).stdout.trim()
}

/** Returns a connection on which PostgreSQL has agreed to TLS, which takes one round trip. */
async function greet(port: number): Promise<Socket> {
  const socket = connect(port, '127.0.0.1')
  socket.write(Buffer.from('0000000804d2162f', 'hex'))
  expect(String(await once(socket, 'data'))).toBe('S')
  return socket
}

function listWorkers(): readonly number[] {
  const folders = cluster.hosts.map((host) => openHostPaths(host.stateDirectory).runDirectory)
  return fs
    .readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid))
    .filter((pid) => {
      const [program = '', ...args] = readText(`/proc/${pid}/cmdline`).split('\0')
      return (
        program.endsWith('node') &&
        folders.some((folder) => args.join(' ').includes(`forward-worker.js ${folder}/`))
      )
    })
    .map(Number)
}

function readMegabytes(pid: number, field: 'VmRSS' | 'VmHWM' | 'RssAnon'): number {
  const status = readText(`/proc/${pid}/status`)
  return Math.round(Number(new RegExp(`${field}:\\s+(\\d+)`).exec(status)?.[1]) * 0.001_024)
}

// This test comes first, because earlier transfers would hide the growth.
test('1 GiB reaches a slow reader with little memory in each process', async () => {
  const { local, child } = await forward('token', 'pipes', 2)
  const pids = [child.pid ?? 0, ...cluster.hosts.map(({ pid }) => pid), ...listWorkers()]
  // This sets each process's peak back to its present size.
  for (const pid of pids) fs.writeFileSync(`/proc/${pid}/clear_refs`, '5')
  const before = pids.map((pid) => readMegabytes(pid, 'VmRSS'))
  const startMs = performance.now()
  let bytes = 0
  let pauses = 0

  for await (const data of connect(local, '127.0.0.1')) {
    bytes += data.length
    if (bytes > (pauses * GIB) / 100) await sleep(pauses++ === 1 ? 5_000 : 100)
  }

  const extra = pids.map((pid, at) => readMegabytes(pid, 'VmHWM') - (before[at] ?? 0))
  const workers = listWorkers().map((pid) => readMegabytes(pid, 'RssAnon'))
  const seconds = Math.round((performance.now() - startMs) / 1_000)
  console.log(
    `${seconds} s; extra MB of command, manager, node, workers: ${extra}; own: ${workers}`,
  )
  expect([bytes, workers.length]).toEqual([GIB, 2])
  expect(Math.max(...extra, ...workers)).toBeLessThan(50)
})

test.each(['unix', 'token', 'ssh'])('psql with TLS connects 100 times over %s', async (context) => {
  const { local } = await forward(context, 'db', 5_432)
  await expect.poll(() => psql(local, USES_TLS)).toBe('t')
  const workers = listWorkers()
  const timesMs: number[] = []

  for (let count = 0; count < 100; count++) expect(await psql(local, USES_TLS)).toBe('t')
  while (timesMs.length < 21) {
    const startMs = performance.now()
    const socket = await greet(local)
    timesMs.push(Math.round(performance.now() - startMs))
    socket.resetAndDestroy()
  }

  console.log(`${context}: first answer after ${timesMs.toSorted((a, b) => a - b)} ms`)
  expect(await psql(local, USES_TLS)).toBe('t')
  // A connection is quick because it starts no process.
  expect(workers).toEqual(expect.arrayContaining([...listWorkers()]))
})

test('the image has no shell, and the audit log has each connection', async () => {
  const { exitCode } = await tsswarm(cluster.host(1), ['task', 'exec', 'db.1', '/bin/sh'])
  const lines = (await admin('audit', '--since', '1h')).split('\n')

  expect(exitCode).toBe(127)
  const entry = / ada .* ok +POST \/services\/:id\/forward +db \(port 5432\)$/
  expect(lines.filter((line) => entry.test(line)).length).toBeGreaterThan(120)
})

test.each(['unix', 'token', 'ssh', 'relay'])(
  'a server answers after a half-close over %s',
  async (context) => {
    const { local } = await forward(context, 'pipes', 1)
    const socket = connect({ port: local, host: '127.0.0.1', allowHalfOpen: true })

    Readable.from(Array(100).fill(Buffer.alloc(1_000_000))).pipe(socket)

    expect(await text(socket)).toBe('100000000\n')
  },
)

test('the next connection works after a replaced task and after a volume move', async () => {
  const { local } = await forward('ssh', 'db', 5_432)
  await psql(local, "create table orders as select 'tea' as item")

  for (const change of ['service update --force db', 'volume move data h1']) {
    const workers = listWorkers().length
    await admin(...change.split(' '))
    expect(listWorkers().length).toBe(workers - 1)
    await untilListening('db', 5_432)
    expect(await psql(local, 'select * from orders')).toBe('tea')
  }

  expect((await cluster.listContainers(cluster.host(1))).size).toBe(1)
})

test('removing the token closes its connections within 2 s', async () => {
  const local = await forward('token', 'db', 5_432)
  const remote = await forward('token', 'pipes', 1)
  const counting = connect(remote.local, '127.0.0.1').resume()
  const findCounter = (): Promise<string> => admin('task', 'top', 'pipes.1')
  await expect.poll(findCounter).toMatch(/\d +wc -c$/m)
  const cut = [await greet(local.local), counting].map((socket) => once(socket, 'error'))

  await cluster.call(cluster.host(1), 'DELETE', '/tsswarm/v1/tokens/ada')
  const startMs = performance.now()
  await Promise.all(cut)

  const tookMs = Math.round(performance.now() - startMs)
  console.log(`the connections closed after ${tookMs} ms`)
  expect(tookMs).toBeLessThan(2_000)
  await expect.poll(findCounter).not.toMatch(/\d +wc -c$/m)
})

test("the ports of a task's host stay out of reach", async () => {
  const onHost = ['--network', 'host', ...ON_WORKER, IMAGE, 'sleep', '1000']
  await admin('service', 'create', '--name', 'open', ...onHost)

  await expect(admin('service', 'forward', 'open', '0:9090')).rejects.toThrow(
    'on h2: it uses the network of its host',
  )
  await expect(admin('service', 'forward', 'pipes', '0:9090')).rejects.toThrow(
    /nothing listens on TCP port 9090.*open \(1, 2\)/,
  )
})

test('a killed daemon leaves no worker', async () => {
  const workers = listWorkers().length
  await cluster.end(cluster.host(2), 'SIGKILL')
  await expect.poll(() => listWorkers().length).toBeLessThan(workers)
})
