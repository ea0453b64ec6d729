/**
 * Measures the processor time of one router in a large swarm, with the real HAProxy and kernel:
 * 1. while nothing changes, three managers follow its counters, and old workers keep WebSockets;
 * 2. for the costliest of a series of repairs, because a large network is checked only in some;
 * 3. for the replacement of one task, in the node's networks and the router together;
 * 4. for the same change in the router alone.
 *
 * The node sends no probes to other nodes, because they do not exist. The benchmark needs root on
 * Linux. Options: `--routes N` (each has a certificate), `--tasks N` (for each route), `--old N`
 * (reloads), `--seconds S` (of idleness), `--changes N`, `--repairs N`.
 */
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { setTimeout as delay } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { changeTable } from '../../engine/network/swarm/table-changes.ts'
import { readText } from '../../lib/io/read-text.ts'
import { MasterSocket } from '../../node/host/router/master-socket.ts'
import { type Endpoint, emptyNetworkChange } from '../../proto/gen/dispatcher.ts'
import type { RouterCertificate } from '../../proto/gen/routes.ts'
import { emptyIpamConfig } from '../../proto/gen/specs.ts'
import { network } from '../../test/build.ts'
import { LoopbackRouter, newCertificate } from '../../test/e2e/loopback-router.ts'
import { firstLine, inNamespace } from '../../test/e2e/namespaces.ts'
import { closeHosts, openHosts, type ToldHost } from '../../test/e2e/told-hosts.ts'
import { waitFor } from '../../test/e2e/waits.ts'
import { endpoint, type RouteWorld, routeTable } from '../../test/route-world.ts'
import { newBenchFolder } from '../cluster/loopback.ts'
import { cpuTimeOf, residentMb, waitedCpuMs } from '../cluster/processes.ts'
import { formatNumber, formatTable } from '../report.ts'

const NET = { prefix: 'tsbr', number: 67 }
const MUST_IDLE_PERCENT = 2
const MANAGERS = 3
const REPAIR_MS = 10_000
/** V8 collects the garbage of the setup once a process has become idle. */
const SETTLE_MS = 20_000
const WAIT_MS = 180_000
const WEBSOCKETS = `require('http').createServer().on('upgrade', (_, socket) =>
  socket.on('error', () => {}).write('HTTP/1.1 101 OK\\r\\nconnection: upgrade\\r\\nupgrade: chat\\r\\n\\r\\n'),
).listen(80, () => console.log('ready'))`

type Size = Readonly<Record<'routes' | 'tasks' | 'old' | 'seconds' | 'repairs' | 'changes', number>>
type Swarm = { readonly world: RouteWorld; readonly tasks: readonly Endpoint[] }
/** The processor time in milliseconds, by process. */
type Times = Readonly<Record<'daemon' | 'keeper' | 'commands' | 'haproxy', number>>

export async function run(args: readonly string[]): Promise<void> {
  const option = (value: number) => ({ type: 'string', default: String(value) }) as const
  const { values } = parseArgs({
    args: [...args],
    options: {
      routes: option(1_000),
      tasks: option(15),
      old: option(2),
      seconds: option(60),
      repairs: option(60),
      changes: option(20),
    },
  })
  const size = {
    routes: Number(values.routes),
    tasks: Number(values.tasks),
    old: Number(values.old),
    seconds: Number(values.seconds),
    repairs: Number(values.repairs),
    changes: Number(values.changes),
  }
  const swarm = await newSwarm(size)
  const folder = newBenchFolder('router')
  const hosts = await openHosts(NET, folder, 1)
  const rows = [['', 'daemon', 'keeper', 'its commands', 'HAProxy', 'all']]
  try {
    for (const host of hosts) rows.push(...(await measureNode(host, swarm, size)))
  } finally {
    await closeHosts(NET, hosts)
    rmSync(folder, { recursive: true, force: true })
  }
  rows.push(await measureRouter(swarm, size))
  const title = `${size.routes} routes, ${swarm.tasks.length} tasks, ${size.old} reloads`
  process.stdout.write(formatTable(title, rows, [0]))
}

async function newSwarm(size: Size): Promise<Swarm> {
  const ids = Array.from({ length: size.routes }, (_, at) => `service${at}`.padEnd(25, 'x'))
  const certificate = await newCertificate('*.test')
  const certificates = ids.map(
    (id): RouterCertificate => ({ ...certificate, id, hosts: [`${id}.test`] }),
  )
  const services = Object.fromEntries(ids.map((id) => [id, [`${id}.test:80`]]))
  return {
    world: { services: { ...services, chat: ['chat.test:80,http=only'] }, certificates },
    tasks: Array.from({ length: size.routes * size.tasks }, (_, at) =>
      newTask(at, ids[at % ids.length] ?? ''),
    ),
  }
}

function newTask(number: number, serviceId: string): Endpoint {
  return endpoint(`task${number}`.padEnd(25, 'x'), {
    serviceId,
    addresses: [`10.8.${1 + Math.floor(number / 250)}.${1 + (number % 250)}`],
    nodeAddr: `198.18.${number % 4}.${1 + (Math.floor(number / 4) % 250)}`,
  })
}

/** Returns the table in which a new task has replaced one of the first. */
function replaceTask(table: NetworkTable, { tasks }: Swarm, change: number): NetworkTable {
  const { id = '', serviceId = '' } = tasks[change] ?? {}
  const endpoints = [newTask(tasks.length + change, serviceId)]
  return changeTable(table, { ...emptyNetworkChange, endpoints, removedIds: [id] })
}

function newIngress(endpoints: readonly Endpoint[]): NetworkTable {
  const ipam = [{ ...emptyIpamConfig, subnet: '10.8.0.0/16', gateway: '10.8.0.1' }]
  return {
    network: network({ id: 'ingress', vni: 4_096, mtu: 1_450, ipam, spec: { ingress: true } }),
    endpoints: new Map(endpoints.map((each) => [each.id, each])),
    services: new Map(),
  }
}

async function measureNode(told: ToldHost, swarm: Swarm, size: Size): Promise<string[][]> {
  const { host, address: nodeAddr } = told
  const master = new MasterSocket(told.paths.routerDirectory)
  let table = newIngress([
    endpoint('node', { serviceId: '', serving: false, addresses: ['10.8.0.2'], nodeAddr }),
    endpoint('chat-1', { addresses: ['10.8.0.3'], nodeAddr }),
    ...swarm.tasks,
  ])
  let routes = routeTable(swarm.world)
  const tell = () =>
    host.setNetworks({ tables: [table], routes, nodeId: 'node', nameServers: new Map() })
  const awaitWorkers = (reloads: number) =>
    waitFor(`${reloads} reloads`, WAIT_MS, async () => {
      const found = await master.findProcesses()
      return found?.current !== undefined && found.reloads >= reloads
        ? [found.current, ...found.old]
        : undefined
    })
  await tell()
  const networks = [{ networkId: 'ingress', addresses: ['10.8.0.3/16'] }]
  const { netnsPath = '' } = await host.attachNetwork('chat-1', {
    mode: 'link',
    hostname: 'chat',
    networks,
  })
  const chat = inNamespace(netnsPath.replace(/.*\//, ''), process.execPath, '-e', WEBSOCKETS)
  const sockets: Socket[] = []
  const managers = new AbortController()
  try {
    await firstLine(chat)
    await awaitWorkers(0)
    for (let old = 1; old <= size.old; old++) {
      sockets.push(await openWebSocket(nodeAddr))
      routes = routeTable({ ...swarm.world, settings: { maxHeaderBytes: 16_384 + old } })
      await tell()
      await awaitWorkers(old)
    }
    let reports = 0
    for (let count = 0; count < MANAGERS; count++)
      void (async () => {
        for await (const _ of host.followRouteUsage(managers.signal)) reports++
      })()
    await host.repairNetwork()
    await waitFor('the first reports', WAIT_MS, async () => reports >= 2 * MANAGERS || undefined)
    const workers = await awaitWorkers(size.old)
    const read = newReader(await told.keeper.pid(), workers)
    await delay(SETTLE_MS)
    const idle = await measure(read, async () => {
      for (let ms = 0; ms < size.seconds * 1_000; ms += REPAIR_MS)
        await Promise.all([host.repairNetwork(), delay(REPAIR_MS)])
    })
    let costliest: readonly number[] = [0]
    for (let count = 0; count < size.repairs; count++) {
      const { times } = await measure(read, () => host.repairNetwork())
      if (sum(times) > sum(costliest)) costliest = times
    }
    const change = await measure(read, async () => {
      for (let at = 0; at < size.changes; at++) {
        table = replaceTask(table, swarm, at)
        await tell()
      }
    })
    const { error } = host.describeRouter()
    if (error !== '') throw new Error(error)
    const idleRow = toRow('idle, % of a core', idle.times, idle.tookMs / 100)
    const share = sum(idle.times) / idle.tookMs + sum(costliest) / (size.repairs * REPAIR_MS)
    if (100 * share >= MUST_IDLE_PERCENT) process.exitCode = 1
    process.stdout.write(
      `workers: ${workers.map((pid) => Math.round(residentMb(pid))).join(', ')} MB\n`,
    )
    return [
      idleRow,
      toRow(`the costliest of ${size.repairs} repairs, ms`, costliest, 1),
      toRow('a task changes, ms, whole node', change.times, size.changes),
    ]
  } finally {
    managers.abort()
    for (const socket of sockets) socket.destroy()
    chat.kill()
  }
}

async function measureRouter(swarm: Swarm, { changes }: Size): Promise<string[]> {
  const router = await LoopbackRouter.open()
  try {
    const lists = [swarm.tasks]
    for (let at = 0, table = newIngress(swarm.tasks); at < 2 * changes; at++) {
      table = replaceTask(table, swarm, at)
      lists.push([...table.endpoints.values()])
    }
    await router.serve(swarm.world, swarm.tasks)
    const change = async (some: typeof lists): Promise<void> => {
      for (const tasks of some) await router.setTasks(tasks)
    }
    await change(lists.slice(0, -changes))
    const { current = 0 } = (await router.master.findProcesses()) ?? {}
    const read = newReader(await router.keeper.pid(), [current])
    const { times } = await measure(read, () => change(lists.slice(-changes)))
    return toRow('a task changes, ms, router alone', times, changes)
  } finally {
    await router.close()
  }
}

async function openWebSocket(address: string): Promise<Socket> {
  const socket = connect(80, address).on('error', () => undefined)
  socket.write('GET / HTTP/1.1\r\nhost: chat.test\r\nconnection: upgrade\r\nupgrade: chat\r\n\r\n')
  const [answer] = await once(socket, 'data')
  if (!String(answer).startsWith('HTTP/1.1 101')) throw new Error(`no WebSocket: ${answer}`)
  return socket
}

function newReader(keeper: number, workers: readonly number[]): () => Times {
  const status = readText(`/proc/${workers[0]}/status`)
  const master = Number(/^PPid:\s+(\d+)/m.exec(status)?.[1])
  return () => {
    const { user, system } = process.cpuUsage()
    return {
      daemon: (user + system) / 1_000,
      keeper: cpuTimeOf(keeper).allMs,
      commands: waitedCpuMs(keeper) + sumBelow(keeper, master),
      haproxy: [master, ...workers].reduce((sum, pid) => sum + cpuTimeOf(pid).allMs, 0),
    }
  }
}

/** Returns the processor time of all that a process has started, apart from `skipped`. */
function sumBelow(pid: number, skipped: number): number {
  return readText(`/proc/${pid}/task/${pid}/children`)
    .split(' ')
    .map(Number)
    .filter((child) => child > 0 && child !== skipped)
    .reduce(
      (sum, child) => sum + cpuTimeOf(child).allMs + waitedCpuMs(child) + sumBelow(child, skipped),
      0,
    )
}

async function measure(read: () => Times, work: () => Promise<void>) {
  const [before, sinceMs] = [read(), performance.now()]
  await work()
  const after = read()
  const parts = ['daemon', 'keeper', 'commands', 'haproxy'] as const
  return {
    times: parts.map((part) => after[part] - before[part]),
    tookMs: performance.now() - sinceMs,
  }
}

function toRow(name: string, times: readonly number[], unit: number): string[] {
  return [name, ...[...times, sum(times)].map((each) => formatNumber(each / unit))]
}

function sum(times: readonly number[]): number {
  return times.reduce((all, each) => all + each, 0)
}
