/**
 * Tests the keeper, the daemon's helper process for container output, published ports and DNS, on a
 * real kernel as root. The host is a network namespace with its own keeper and a link to another
 * namespace, the "internet". No containers run: a plain process writes the output into a pipe, and
 * a network namespace stands in for the container.
 */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process'
import {
  closeSync,
  constants,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import type { LogPiece } from '../../engine/logs/log-file.ts'
import { type NameTable, planNames } from '../../engine/network/dns/name-table.ts'
import { gatewayOf, poolOf } from '../../engine/network/pool.ts'
import { planNamedResolvConf } from '../../engine/network/resolver.ts'
import { openProcessRuntime } from '../../engine/process/process.ts'
import type { Exit } from '../../engine/runtime/runtime.ts'
import { silentLog } from '../../lib/log.ts'
import { type KeeperHost, openKeeperHost } from '../../node/host/host.ts'
import { KeeperClient } from '../../node/keeper/client/keeper-client.ts'
import { type HostPaths, openHostPaths } from '../../node/keeper/host-paths.ts'
import { emptyTask, type Task } from '../../proto/gen/objects.ts'
import { emptyContainerSpec, emptyTaskSpec } from '../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../proto/gen/types.ts'
import { LOG_LIMITS } from '../../rules/log-driver.ts'
import { readLogPieces, textOf } from '../log-pieces.ts'
import { startFirewalld } from './firewalld.ts'
import { openTestHost } from './keeper-host.ts'
import { killBetweenPieces, pause } from './keeper-kill.ts'
import {
  call,
  callBlocked,
  dialKeeper,
  endServers,
  firstLine,
  inNamespace,
  ip,
  listen,
  outputIn,
  serve,
} from './namespaces.ts'
import { enableUfw, reloadUfw } from './ufw.ts'

const HOST = `kt${process.pid}`
const INTERNET = `kt${process.pid}net`
const HOST_ADDRESS = '198.51.100.2'
const INTERNET_ADDRESS = '198.51.100.1'
/**
 * How many times the test kills the keeper (the process that stores container output) while a task
 * is writing.
 */
const KILLS = 4

let folder = ''
/**
 * A directory of stubs that replace system programs for the keeper, the helper process under test.
 */
let programs = ''
let paths: HostPaths
let keeper: KeeperClient
const children: ChildProcess[] = []

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'keeper-e2e-'))
  paths = openHostPaths(join(folder, 'state'), join(folder, 'run'))
  programs = join(folder, 'programs')
  mkdirSync(programs)
  vi.stubEnv('PATH', `${programs}:${process.env['PATH']}`)
  for (const name of [HOST, INTERNET]) ip('netns', 'add', name)
  ip('-n', HOST, 'link', 'set', 'lo', 'up')
  ip('-n', INTERNET, 'link', 'set', 'lo', 'up')
  ip('-n', HOST, 'link', 'add', 'up0', 'type', 'veth', 'peer', 'name', 'in0', 'netns', INTERNET)
  ip('-n', HOST, 'address', 'add', `${HOST_ADDRESS}/24`, 'dev', 'up0')
  ip('-n', INTERNET, 'address', 'add', `${INTERNET_ADDRESS}/24`, 'dev', 'in0')
  ip('-n', HOST, 'link', 'set', 'up0', 'up')
  ip('-n', INTERNET, 'link', 'set', 'in0', 'up')
  ip('-n', HOST, 'route', 'add', 'default', 'via', INTERNET_ADDRESS)
  keeper = dial()
})

afterEach(async () => {
  vi.unstubAllEnvs()
  endServers()
  for (const child of children.splice(0)) child.kill('SIGKILL')
  try {
    const pid = await keeper.pid()
    await keeper.end(true)
    await vi.waitFor(() => expect(existsSync(`/proc/${pid}`)).toBe(false))
  } finally {
    for (const name of readdirSync('/run/netns'))
      if (name.includes(paths.hash) || name === HOST || name === INTERNET)
        ip('netns', 'delete', name)
    rmSync(folder, { recursive: true, force: true })
  }
})

function dial(): KeeperClient {
  return dialKeeper(HOST, paths)
}

async function openHost(): Promise<KeeperHost> {
  return openKeeperHost({
    paths,
    keeper,
    refusedPorts: new Map([['22/tcp', 'ssh']]),
    log: silentLog,
    // This containerd address is never used, because no containers run. Without an address, the
    // keeper would start its own containerd.
    containerd: 'unix:///nowhere',
  })
}

function hostPort(publishedPort: number): PortConfig {
  return { ...emptyPortConfig, targetPort: 80, publishedPort, publishMode: 'host' }
}

function countLoggedBytes(taskId: string): number {
  const directory = join(paths.logDirectory, taskId)
  const sizes = readdirSync(directory).map((name) => statSync(join(directory, name)).size)
  return sizes.reduce((total, size) => total + size, 0)
}

function readLines(taskId: string): readonly string[] {
  return textOf(readLogPieces(join(paths.logDirectory, taskId)))
    .split('\n')
    .slice(0, -1)
}

test('a writer of 1 MB/s goes on and loses no line when its keeper is killed', async () => {
  const { stdout } = await keeper.openLogs('t1', LOG_LIMITS)
  // This script writes lines until it receives input. It then prints how many lines it wrote.
  const script = `const fs = require('fs')
    const file = fs.openSync(${JSON.stringify(stdout)}, 'r+')
    let sent = 0, isOver = false
    process.stdin.once('data', () => { isOver = true }).unref()
    const start = performance.now()
    const step = () => {
      const due = Math.floor((performance.now() - start) * 10)
      for (; sent < due; sent++)
        fs.writeSync(file, String(sent).padStart(8, '0') + 'x'.repeat(91) + '\\n')
      if (!isOver) setTimeout(step, 1)
      else console.log(String(sent))
    }
    step()`
  const writer = spawn(process.execPath, ['-e', script], { stdio: ['pipe', 'pipe', 'inherit'] })
  children.push(writer)

  for (let kills = 0; kills < KILLS; kills++) {
    const killed = await keeper.pid()
    await killBetweenPieces(killed)
    await vi.waitFor(async () => expect(await keeper.pid()).not.toBe(killed), { interval: 10 })
    // Output piled up while the keeper was down. Wait until the log has grown enough to include all
    // of that backlog.
    const enough = countLoggedBytes('t1') + 700_000
    await vi.waitUntil(() => countLoggedBytes('t1') > enough, { timeout: 60_000, interval: 5 })
  }
  const done = firstLine(writer)
  writer.stdin.write('end')
  const count = Number(await done)
  await keeper.closeLogs('t1')

  const lines = readLines('t1')
  expect(lines.length).toBe(count)
  expect(lines.findIndex((line, i) => line !== String(i).padStart(8, '0') + 'x'.repeat(91))).toBe(
    -1,
  )
  expect(count).toBeGreaterThan(10_000)
})

test('a writer is not blocked while its keeper reads nothing', async () => {
  const { stdout } = await keeper.openLogs('t1', LOG_LIMITS)
  // These 50 kB fit into a new pipe.
  const lines = Array.from({ length: 500 }, (_, at) => String(at).padStart(99, '0'))
  const killed = await keeper.pid()
  await pause(killed)

  // A write that would block is cut short instead, so lines would be missing.
  const pipe = openSync(stdout, constants.O_WRONLY | constants.O_NONBLOCK)
  try {
    writeSync(pipe, `${lines.join('\n')}\n`)
  } finally {
    closeSync(pipe)
    process.kill(killed, 'SIGKILL')
  }
  await vi.waitFor(async () => expect(await keeper.pid()).not.toBe(killed))
  await keeper.closeLogs('t1')

  expect(readLines('t1')).toEqual(lines)
})

test.each(['its own', 'a later'])(
  'a task’s last output is kept by %s daemon even if the task ended while its keeper was down',
  async (daemon) => {
    const { stdout } = await keeper.openLogs('t1', LOG_LIMITS)
    if (daemon === 'a later') {
      keeper.close()
      keeper = dial()
      await openHost()
    }
    const killed = await keeper.pid()
    await pause(killed)

    writeFileSync(stdout, 'out of coffee\n')
    process.kill(killed, 'SIGKILL')
    await vi.waitFor(async () => expect(await keeper.pid()).not.toBe(killed))
    await keeper.closeLogs('t1')

    expect(readLines('t1')).toEqual(['out of coffee'])
  },
)

test('a keeper has a higher priority than writers, and its child processes do not', async () => {
  const policyOf = (pid: number | string): string =>
    execFileSync('chrt', ['--pid', String(pid)], { encoding: 'utf8' })

  const own = policyOf(await keeper.pid())
  const started = await keeper.run(['sh', '-c', 'chrt --pid $$; nice'])

  expect(own).toMatch(/policy: SCHED_RR\|SCHED_RESET_ON_FORK/)
  expect(started.stdout).toMatch(/policy: SCHED_OTHER/)
  expect(started.stdout.trim().endsWith('\n0')).toBe(true)
})

test('a keeper restarts by itself without a daemon', async () => {
  const first = await keeper.pid()
  keeper.close()

  process.kill(first, 'SIGKILL')
  const observer = new KeeperClient({ paths, log: silentLog, launch: () => undefined })
  const second = await vi.waitFor(() => observer.pid())

  expect(second).not.toBe(first)
  observer.close()
  keeper = dial()
})

test('a second keeper for the same state directory ends at once', async () => {
  const first = await keeper.pid()

  const main = fileURLToPath(new URL('../../node/keeper/main.ts', import.meta.url))
  const args = ['--state-dir', paths.stateDirectory, '--run-dir', paths.runDirectory]
  const second = spawn(process.execPath, [main, ...args], { stdio: 'ignore' })
  const code = await new Promise((resolve) => second.on('close', resolve))

  expect(code).toBe(75)
  expect(await keeper.pid()).toBe(first)
})

test('the private containerd outlives the keeper, and is restarted when it dies', async () => {
  await keeper.ensureContainerd()
  const pidOf = () =>
    Number(JSON.parse(readFileSync(join(paths.runDirectory, 'containerd.json'), 'utf8')).pid)
  const first = pidOf()

  process.kill(await keeper.pid(), 'SIGKILL')
  await vi.waitFor(() => keeper.ensureContainerd())
  expect(pidOf()).toBe(first)

  process.kill(first, 'SIGKILL')
  await vi.waitFor(() => expect(pidOf()).not.toBe(first))
  await keeper.ensureContainerd()
})

test('tasks reach the outside but not each other, and published ports keep the caller’s address', async () => {
  const host = await openHost()
  const [one, two] = await Promise.all(
    ['t1', 't2'].map((taskId) =>
      host.attachNetwork(taskId, { mode: 'link', hostname: taskId, networks: [] }),
    ),
  )
  const address = one?.address ?? ''
  const [first, second] = [one, two].map((task) => task?.netnsPath?.split('/').at(-1) ?? '')
  if (first === undefined || second === undefined) throw new Error('two tasks have two namespaces')
  await Promise.all([serve(INTERNET, 7000), serve(first, 80)])

  expect(await call(first, INTERNET_ADDRESS, 7000)).toBe(HOST_ADDRESS)
  expect(await callBlocked(second, address, 80)).toBe('no answer')
  ip('-n', INTERNET, 'route', 'add', address, 'via', HOST_ADDRESS)
  expect(await callBlocked(INTERNET, address, 80)).toBe('no answer')

  const [port] = await host.openPorts('t1', { address, ports: [hostPort(0)] })
  const published = port?.publishedPort ?? 0
  expect(published).toBeGreaterThan(0)
  expect(await call(INTERNET, HOST_ADDRESS, published)).toBe(INTERNET_ADDRESS)
  // Connections from loopback or from a container are proxied or get source NAT, so that replies
  // return through the host. The task sees its own gateway as their source.
  const gateway = address.replace(/\d+$/, '1')
  expect(await call(HOST, '127.0.0.1', published)).toBe(gateway)
  expect(await call(HOST, '::1', published)).toBe(gateway)
  expect(await call(HOST, HOST_ADDRESS, published)).toBe(HOST_ADDRESS)
  expect(await call(first, HOST_ADDRESS, published)).toBe(gateway)
  expect(await call(second, HOST_ADDRESS, published)).toBe(gateway)

  await host.closePorts('t1')
  expect(await call(INTERNET, HOST_ADDRESS, published)).toBe('ECONNREFUSED')
  await host.detachNetwork('t1')
  expect(existsSync(one?.netnsPath ?? '')).toBe(false)

  await host.removeNetwork()
  expect(
    execFileSync('nsenter', [`--net=/run/netns/${HOST}`, 'nft', 'list', 'ruleset']),
  ).toHaveLength(0)
  await vi.waitFor(() => expect(ip('-n', HOST, '-br', 'link')).not.toContain(`ts${paths.hash}`))
})

test('hosts that start on one machine at once get separate networks', async () => {
  const [first, ...others] = await Promise.all([1, 2, 3].map(() => openTestHost()))
  await first?.close()

  const attached = others.map(({ host }) =>
    host.attachNetwork('t1', { mode: 'link', hostname: 't1', networks: [] }),
  )

  const settled = await Promise.allSettled(attached)
  for (const other of others) await other.close()
  expect(settled.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled'])
})

test('task traffic is allowed in Docker’s iptables rules while tsswarm runs', async () => {
  const iptables = (...args: readonly string[]): string =>
    execFileSync('nsenter', [`--net=/run/netns/${HOST}`, 'iptables', '-w', ...args], {
      encoding: 'utf8',
    })
  iptables('-N', 'DOCKER-USER')
  iptables('-A', 'DOCKER-USER', '-j', 'RETURN')
  iptables('-A', 'FORWARD', '-j', 'DOCKER-USER')
  iptables('-P', 'FORWARD', 'DROP')
  const before = iptables('-S')
  await serve(INTERNET, 7000)

  const host = await openHost()
  const task = await host.attachNetwork('t1', { mode: 'link', hostname: 't1', networks: [] })
  expect(await call(task.netnsPath?.split('/').at(-1) ?? '', INTERNET_ADDRESS, 7000)).toBe(
    HOST_ADDRESS,
  )
  await openHost()
  expect(iptables('-S', 'DOCKER-USER').match(/-j ACCEPT/g)).toHaveLength(2)

  await host.removeNetwork()
  expect(iptables('-S')).toBe(before)
})

function loadRejectRules(): void {
  outputIn(
    HOST,
    'sh',
    '-ec',
    'iptables -w -F; iptables -w -A FORWARD -j REJECT --reject-with icmp-host-prohibited',
  )
}

test.each([
  ['a firewall that only rejects', loadRejectRules, loadRejectRules, ['iptables', '-S']],
  ['ufw', () => enableUfw(HOST), () => reloadUfw(HOST), ['iptables', '-S']],
  [
    'firewalld',
    () => startFirewalld(HOST, programs),
    () => startFirewalld(HOST, programs),
    ['nft', 'list', 'table', 'inet', 'firewalld'],
  ],
])(
  'tasks reach the outside, and callers reach them, also while %s is started or reloaded',
  async (_name, start, reload, list) => {
    await serve(INTERNET, 7000)
    const host = await openHost()
    const task = await host.attachNetwork('t1', { mode: 'link', hostname: 't1', networks: [] })
    const namespace = task.netnsPath?.split('/').at(-1) ?? ''
    await serve(namespace, 80)
    await host.openPorts('t1', { address: task.address ?? '', ports: [hostPort(8080)] })
    const look = async (): Promise<readonly unknown[]> => [
      await call(namespace, INTERNET_ADDRESS, 7000),
      await call(INTERNET, HOST_ADDRESS, 8080),
    ]
    const open = [HOST_ADDRESS, INTERNET_ADDRESS]
    expect(await look()).toEqual(open)

    start()
    const before = outputIn(HOST, ...list)
    expect(await callBlocked(namespace, INTERNET_ADDRESS, 7000)).not.toBe(HOST_ADDRESS)
    await host.repairNetwork()
    expect(await look()).toEqual(open)

    reload()
    await host.repairNetwork()
    expect(await look()).toEqual(open)
    await host.removeNetwork()
    expect(outputIn(HOST, ...list)).toBe(before)
  },
)

/** A Python program that sends a datagram from a chosen source address. */
const SEND_FROM = `import socket, sys
source, target, text = sys.argv[1:]
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.bind((source, 0))
udp.sendto(text.encode(), (target, 9))`

test('a task cannot send from its neighbour’s address, whatever the host’s rp_filter is', async () => {
  const set = 'for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 > $f; done'
  const host = await openHost()
  const [own, other] = await Promise.all(
    ['t1', 't2'].map((id) => host.attachNetwork(id, { mode: 'link', hostname: id, networks: [] })),
  )
  outputIn(HOST, 'sh', '-c', set)
  const task = own?.netnsPath?.split('/').at(-1) ?? ''
  const received = await listen(INTERNET, 9)
  const neighbour = other?.address ?? ''
  ip('-n', task, 'address', 'add', `${neighbour}/32`, 'dev', 'lo')
  const send = (source: string, text: string): string =>
    outputIn(task, 'python3', '-c', SEND_FROM, source, INTERNET_ADDRESS, text)

  send(neighbour, 'forged')
  send(own?.address ?? '', 'own')
  await vi.waitFor(() => expect(received).toContain('own'))
  // Without the firewall rule, the same datagram gets through, which proves that the rule was what
  // blocked it.
  outputIn(HOST, 'nft', 'flush', 'chain', 'inet', `tsswarm-${paths.hash}`, 'sources')
  send(neighbour, 'unchecked')
  await vi.waitFor(() => expect(received).toContain('unchecked'))

  expect(received).toEqual(['own', 'unchecked'])
})

test.each([
  ['a host that was no router stays closed to strangers', '0', []],
  ['a host that routed goes on', '1', ['hello']],
])('%s', async (_what, isRouter, expected) => {
  const site = `${HOST}site`
  outputIn(HOST, 'sh', '-c', `echo ${isRouter} > /proc/sys/net/ipv4/ip_forward`)
  ip('netns', 'add', site)
  try {
    ip('-n', HOST, 'link', 'add', 'up1', 'type', 'veth', 'peer', 'name', 'in0', 'netns', site)
    ip('-n', HOST, 'address', 'add', '203.0.113.2/24', 'dev', 'up1')
    ip('-n', HOST, 'link', 'set', 'up1', 'up')
    ip('-n', site, 'address', 'add', '203.0.113.1/24', 'dev', 'in0')
    ip('-n', site, 'link', 'set', 'in0', 'up')
    ip('-n', site, 'route', 'add', 'default', 'via', '203.0.113.2')
    ip('-n', INTERNET, 'route', 'add', '203.0.113.0/24', 'via', HOST_ADDRESS)
    const host = await openHost()
    const { netnsPath } = await host.attachNetwork('t1', {
      mode: 'link',
      hostname: 't1',
      networks: [],
    })
    const received = await listen(site, 9)
    const send = (from: string, text: string): string =>
      outputIn(from, 'python3', '-c', SEND_FROM, '0.0.0.0', '203.0.113.1', text)

    send(INTERNET, 'hello')
    send(netnsPath?.split('/').at(-1) ?? '', 'from a task')

    await vi.waitFor(() => expect(received).toContain('from a task'))
    expect(received).toEqual([...expected, 'from a task'])
  } finally {
    ip('netns', 'delete', site)
  }
})

test('the node’s own ports and ports in use are refused with a specific error', async () => {
  const host = await openHost()
  const { address = '' } = await host.attachNetwork('t1', {
    mode: 'link',
    hostname: 't1',
    networks: [],
  })
  await serve(HOST, 9000)

  await expect(host.openPorts('t1', { address, ports: [hostPort(22)] })).rejects.toThrow(
    'port 22/tcp belongs to ssh on this node; publish another one',
  )
  await expect(host.openPorts('t1', { address, ports: [hostPort(9000)] })).rejects.toMatchObject({
    code: 'already-exists',
    message: expect.stringMatching(/^port 9000\/tcp is in use on this node/),
  })
})

test('a check finds a port that a program uses, and lets one pass that an old task holds', async () => {
  const host = await openHost()
  const link = await host.attachNetwork('t1', { mode: 'link', hostname: 't1', networks: [] })
  await host.openPorts('t1', { address: link.address ?? '', ports: [hostPort(9001)] })
  await serve(HOST, 9000)

  await host.checkPorts([hostPort(9001), hostPort(9002), hostPort(0)])
  await host.checkPorts([{ ...hostPort(9000), address: '127.0.0.2' }])

  await expect(host.checkPorts([hostPort(22)])).rejects.toThrow('port 22/tcp belongs to ssh')
  await expect(host.checkPorts([hostPort(9002), hostPort(9000)])).rejects.toThrow(
    /^port 9000\/tcp is in use on this node: .* uses it/,
  )
})

test('a new daemon adopts links and ports, and a new keeper opens the ports again', async () => {
  const before = await openHost()
  const link = await before.attachNetwork('t1', { mode: 'link', hostname: 't1', networks: [] })
  const address = link.address ?? ''
  await serve(link.netnsPath?.split('/').at(-1) ?? '', 80)
  await before.openPorts('t1', { address, ports: [hostPort(8080)] })

  keeper.close()
  keeper = dial()
  const after = await openHost()
  expect(await after.attachNetwork('t1', { mode: 'link', hostname: 't1', networks: [] })).toEqual(
    link,
  )
  const other = await after.attachNetwork('t2', { mode: 'link', hostname: 't2', networks: [] })
  expect(other.address).not.toBe(address)
  expect(await call(INTERNET, HOST_ADDRESS, 8080)).toBe(INTERNET_ADDRESS)

  process.kill(await keeper.pid(), 'SIGKILL')
  await vi.waitFor(() => keeper.pid())
  expect(await call(HOST, '127.0.0.1', 8080)).toBe(address.replace(/\d+$/, '1'))

  await after.retain(new Set(['t2']))
  expect(await call(INTERNET, HOST_ADDRESS, 8080)).toBe('ECONNREFUSED')
  expect(existsSync(link.netnsPath ?? '')).toBe(false)
  await after.removeNetwork()
})

function processTask(id: string, script: string): Task {
  const container = { ...emptyContainerSpec, image: 'none', command: ['sh', '-c', script] }
  return { ...emptyTask, id, spec: { ...emptyTaskSpec, container } }
}

test('processes outlive daemon and keeper, and their exits are known', async () => {
  const exits: Exit[] = []
  const go = join(folder, 'go')
  const waiting = processTask(
    'waits',
    `echo begun; while ! test -e ${go}; do sleep 0.05; done; exit 4`,
  )
  const stubborn = processTask('stubborn', 'trap "" TERM; echo begun; while :; do sleep 0.05; done')
  const first = await openProcessRuntime({ keeper, paths, log: silentLog })
  for (const task of [waiting, stubborn]) {
    await first.prepare(task, AbortSignal.timeout(60_000))
    await first.start(task)
  }

  process.kill(await keeper.pid(), 'SIGKILL')
  keeper.close()
  keeper = dial()
  const second = await openProcessRuntime({ keeper, paths, log: silentLog })
  second.watch((exit) => exits.push(exit))
  expect((await second.list()).map((each) => [each.taskId, each.state]).sort()).toEqual([
    ['stubborn', 'running'],
    ['waits', 'running'],
  ])
  execFileSync('touch', [go])
  await vi.waitFor(() => expect(exits).toHaveLength(1))
  const container = { ...emptyContainerSpec, stopGraceMs: 100 }
  await second.stop({ ...stubborn, spec: { ...emptyTaskSpec, container } })
  await vi.waitFor(() => expect(exits).toHaveLength(2))

  expect(exits.map((exit) => [exit.taskId, exit.exitCode, exit.error])).toEqual([
    ['waits', 4, ''],
    ['stubborn', 137, ''],
  ])
  const pieces: LogPiece[] = []
  const options = { follow: true, stdout: true, stderr: true, tail: -1, sinceMs: 0, untilMs: 0 }
  for await (const piece of second.logs('waits', {
    ...options,
    signal: AbortSignal.timeout(60_000),
  }))
    pieces.push(piece)
  expect(textOf(pieces)).toBe('begun\n')
  await second.remove('waits')
  expect((await second.list()).map((each) => each.taskId)).toEqual(['stubborn'])
})

/**
 * Returns the DNS records that the resolver serves to the task at `address`. They describe one
 * service, "web", with 100 tasks and the virtual IP 10.0.1.2.
 */
function namesFor(address: string, nameServers: readonly string[]): NameTable {
  const tasks = Array.from({ length: 100 }, (_, i) => ({
    names: [`web.${i}`],
    serviceId: 'web',
    addresses: [`10.0.1.${i + 3}`],
    isServing: true,
    isStarted: true,
  }))
  const services = [{ id: 'web', names: ['web'], stack: '', virtualIps: ['10.0.1.2'], ports: [] }]
  return {
    networks: [{ id: 'n1', name: 'front', subnets: ['10.0.1.0/24'], services, tasks }],
    askers: planNames([], [{ id: 't', address, networkIds: ['n1'], nameServers }]).askers.map(
      (asker) => ({
        ...asker,
        isInternal: nameServers.length === 0,
      }),
    ),
  }
}

/**
 * Starts a simulated task whose name server, 127.0.0.11, is the node's resolver. Returns a function
 * that runs commands in the task.
 */
async function startNamedTask(
  nameServers: readonly string[],
): Promise<(...argv: readonly string[]) => string> {
  const host = await openHost()
  const { address = '', netnsPath = '' } = await host.attachNetwork('t1', {
    mode: 'link',
    hostname: 't1',
    networks: [],
  })
  const gateway = gatewayOf(poolOf(address))
  const port = await keeper.openResolver(gateway)
  await keeper.setNames(namesFor(address, nameServers))
  const run = (...argv: readonly string[]): string =>
    spawnSync('nsenter', [`--net=${netnsPath}`, '--', ...argv], { encoding: 'utf8' }).stdout
  run(...`ip route add 127.0.0.11/32 dev eth0 src ${address} table local`.split(' '))
  run(
    'nft',
    `table ip names { chain output { type nat hook output priority -100;
      ip daddr 127.0.0.11 meta l4proto { tcp, udp } th dport 53 dnat to ${gateway}:${port}; }; }`,
  )
  return run
}

test('a task resolves services of any size, without a daemon and after a kill', async () => {
  const run = await startNamedTask([])
  const resolvConf = join(folder, 'resolv.conf')
  writeFileSync(resolvConf, planNamedResolvConf('search example.org\n'))
  // If a DNS response is too large for UDP, the system resolver retries over TCP.
  const lookUp = `mount --bind ${resolvConf} /etc/resolv.conf && getent ahostsv4 tasks.web`
  const nslookup = (): string => run('busybox', 'nslookup', 'web', '127.0.0.11')

  expect(nslookup()).toContain('Address: 10.0.1.2\n')
  expect(run('unshare', '--mount', 'sh', '-c', lookUp).match(/STREAM/g)).toHaveLength(100)
  expect(run('busybox', 'nslookup', 'example.org', '127.0.0.11')).toContain('REFUSED')

  const pid = await keeper.pid()
  keeper.close()
  process.kill(pid, 'SIGKILL')
  await vi.waitFor(() => expect(nslookup()).toContain('Address: 10.0.1.2\n'))
  keeper = dial()
})

test('external names resolve via the service’s name servers, skipping silent or spoofing ones', async () => {
  const [silent, forger, honest] = [INTERNET_ADDRESS, '198.51.100.3', '198.51.100.4']
  for (const address of [forger, honest])
    ip('-n', INTERNET, 'address', 'add', `${address}/24`, 'dev', 'in0')
  const script = `const serve = (address, answer) => {
      const socket = require('dgram').createSocket('udp4')
      socket.on('message', (query, from) => {
        const bytes = Buffer.concat([query, Buffer.from([192, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4])])
        const [id, last] = answer(query.readUInt16BE(0))
        bytes.writeUInt16BE(id, 0)
        bytes.writeUInt16BE(0x8180, 2)
        bytes.writeUInt16BE(1, 6)
        socket.send(Buffer.concat([bytes, Buffer.from([192, 0, 2, last])]), from.port, from.address)
      })
      return new Promise((resolve) => socket.bind(53, address, resolve))
    }
    require('dgram').createSocket('udp4').bind(53, '${silent}')
    serve('${forger}', (id) => [id ^ 1, 66]).then(() => serve('${honest}', (id) => [id, 4]))
      .then(() => console.log('ready'))`
  const child = inNamespace(INTERNET, process.execPath, '-e', script)
  children.push(child)
  expect(await firstLine(child)).toBe('ready')
  const run = await startNamedTask([silent, forger, honest])

  // `nslookup` gives up after five seconds, and the resolver may need longer on a busy machine. The
  // query is therefore repeated until it succeeds.
  const answers: string[] = []
  await vi.waitFor(() => {
    answers.push(run('busybox', 'nslookup', '-type=a', 'example.org', '127.0.0.11'))
    expect(answers.at(-1)).toContain('Address: 192.0.2.4\n')
  })
  expect(answers.join()).not.toContain('192.0.2.66')
})

test('a program that was installed later is noticed', async () => {
  writeFileSync(join(programs, 'conntrack'), '#!/bin/sh\nexit 1\n', { mode: 0o755 })
  const host = await openHost()
  const onChange = vi.fn()
  host.watchNetworks(onChange)
  expect(host.facts.warnings).toEqual([expect.stringContaining('install conntrack')])

  rmSync(join(programs, 'conntrack'))
  await host.diagnosis.testFeatures()

  await expect.poll(() => host.facts.warnings).toEqual([])
  expect(onChange).toHaveBeenCalledOnce()
})

test.each([
  [
    'refuses a command',
    'ip',
    'case "$*" in *vxlan*) echo "Error: Unknown device type." >&2; exit 2; esac; exec $real "$@"',
    'type vxlan id 1 dstport 4789 nolearning proxy" failed: Error: Unknown device type.',
  ],
  [
    'accepts all commands but loses packets',
    'nft',
    'sed "s/oifname eth0 masquerade//; s/iifname eth1 ct state new.*/tcp dport 8080 reject/" | $real "$@"',
    'a connection through a published port fails with ECONNREFUSED',
  ],
])('the test network notices a host that %s', async (_, program, script, reason) => {
  expect((await keeper.probe()).warnings).toEqual([])
  const real = `real=$(PATH=\${PATH#*:} command -v ${program})`
  writeFileSync(join(programs, program), `#!/bin/sh\n${real}\n${script}\n`, { mode: 0o755 })

  const { warnings, networkWarning } = await keeper.probe(true)

  expect(warnings).toEqual([expect.stringContaining(reason)])
  expect(networkWarning).toBe(warnings[0])
})

test('a new route of the host is reported', async () => {
  const host = await openHost()
  const onChange = vi.fn()
  host.watchNetworks(onChange)
  await host.repairNetwork()
  expect(onChange).not.toHaveBeenCalled()

  ip('-n', HOST, 'route', 'add', '10.0.0.0/16', 'via', INTERNET_ADDRESS)
  await host.repairNetwork()
  expect(onChange).toHaveBeenCalledOnce()

  ip('-n', HOST, 'route', 'delete', '10.0.0.0/16')
  expect(await host.readSiteRoutes()).not.toContain('10.0.0.0/16')
  expect(onChange).toHaveBeenCalledTimes(2)
})

test('the host’s features are probed without leftovers', async () => {
  const report = await keeper.probe()

  expect(report.warnings).toEqual([])
  expect(report.snapshotter).toBe('overlayfs')
  expect(readdirSync('/run/netns')).not.toContain('ts-test-task')
  expect(readdirSync(paths.stateDirectory)).not.toContain('probe-overlay')
})
