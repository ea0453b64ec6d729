/**
 * Tests overlay networks on a five-host cluster with containers, in three phases:
 * 1. Change services at random while daemons are killed and links fail, then wait for all nodes to
 *    converge. `--changes N` is the number of changes.
 * 2. Keep a published port under load while its service is scaled and updated. `--rate N` is the
 *    number of new connections per second.
 * 3. Stop all daemons. `--seconds N` is how long they are down, a minute by default.
 *
 * Set an option to 0 to skip its phase. The benchmark needs root on Linux, and python3.
 */
import { parseArgs } from 'node:util'
import { mustTsswarm, sleep, usesContainers, waitFor } from '../deploy/quickstart/cluster.ts'
import { newSeededRandom, type Random } from '../lib/random.ts'
import { asJson, asList, type Cluster, IMAGE, openCluster, placesOf } from '../test/e2e/cluster.ts'
import { call, endServers, hold, outputIn, serve } from '../test/e2e/namespaces.ts'
import { findWebFailure } from '../test/e2e/web-load.ts'
import { printFigures } from './report.ts'

const CLUSTER = 6
const WAIT_MS = 180_000
const PORT = 8_088
const NETWORKS = ['n0', 'n1', 'n2']
const SERVICES = 6
const REPLICAS_MAX = 4
/**
 * After every 50 random changes to services, a daemon is killed. After every 70, a network link
 * fails.
 */
const [DEATH_EVERY, FAILURE_EVERY] = [50, 70] as const
const FAILURE_MS = 2_000
const CALL_EVERY_MS = 200
/** The connection timeout. It is long because five simulated hosts share one machine's CPUs. */
const SILENT_MS = 20_000
const CREATE = ['service', 'create', '--detach', '--name']

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      changes: { type: 'string', default: '500' },
      rate: { type: 'string', default: '200' },
      seconds: { type: 'string', default: '60' },
    },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const cluster = await openCluster(CLUSTER, { hosts: 5, managers: 3 })
  try {
    const [changes, rate, seconds] = [values.changes, values.rate, values.seconds].map(Number)
    for (const name of NETWORKS) await mustTsswarm(cluster.host(1), 'network', 'create', name)
    const isEqual = !changes || (await changeAtRandom(cluster, changes))
    const failed = rate ? await callWhileChanging(cluster, rate) : 0
    const lost = seconds ? await stopAllDaemons(cluster, seconds) : 0
    if (!isEqual || failed + lost > 0) process.exitCode = 1
  } finally {
    endServers()
    cluster.close()
  }
}

// The benchmark's first phase: random changes to services.

async function changeAtRandom(cluster: Cluster, changes: number): Promise<boolean> {
  const random = newSeededRandom('bench/mesh')
  const first = cluster.host(1)
  const services = new Set<string>()
  for (let at = 1; at <= changes; at++) {
    await changeService(cluster, services, random)
    const host = cluster.hosts[random.integer(cluster.hosts.length)]
    if (host === undefined) continue
    if (at % DEATH_EVERY === 0) {
      await cluster.end(host, 'SIGKILL')
      await cluster.start(host)
    }
    if (at % FAILURE_EVERY === 0) {
      cluster.setLink(host, false)
      await sleep(FAILURE_MS)
      cluster.setLink(host, true)
    }
  }
  process.stderr.write(`${changes} changes done\n`)
  const began = performance.now()
  const counts = await waitFor('all nodes to hold what managers have', WAIT_MS, async () => {
    const shown = await mustTsswarm(first, 'network', 'inspect', '--verbose', ...NETWORKS)
    const nodes = asList(JSON.parse(shown)).map((network) => asList(network['Nodes']))
    return nodes.flat().every(({ State }) => State === 'equal')
      ? nodes.map((each) => each.length)
      : undefined
  }).catch(() => undefined)
  printFigures(`${changes} random changes`, [
    {
      name: 'until all nodes hold the same state',
      unit: 'ms',
      samples: [performance.now() - began],
    },
  ])
  process.stdout.write(`nodes on each network: ${counts?.join(', ') ?? 'they differ'}\n\n`)
  for (const name of services) await mustTsswarm(first, 'service', 'rm', name)
  return counts !== undefined
}

async function changeService(
  cluster: Cluster,
  services: Set<string>,
  random: Random,
): Promise<void> {
  const name = `s${random.integer(SERVICES)}`
  const replicas = random.integer(REPLICAS_MAX + 1)
  const kind = services.has(name) ? random.integer(4) : undefined
  const networks = drawNetworks(random)
  // The request is retried, because it can fail during a leader election. A failed attempt may
  // still have been applied, so "already exists" and "not found" count as success.
  await waitFor(`a change of ${name}`, WAIT_MS, async () => {
    const host = cluster.hosts.find(({ pid }) => pid !== 0) ?? cluster.host(1)
    const change =
      kind === undefined
        ? cluster.createService(host, { name, replicas, networks })
        : kind === 0
          ? cluster.call(host, 'DELETE', `/services/${name}`)
          : kind === 1
            ? cluster.updateService(host, name, withForce)
            : cluster.scale(host, name, replicas)
    return change.then(
      () => true as const,
      (error: unknown) => (/already exists|not found/.test(String(error)) ? true : undefined),
    )
  })
  if (kind === 0) services.delete(name)
  else services.add(name)
}

/** Returns a copy of the spec that forces the cluster to replace all of the service's tasks. */
function withForce(spec: Readonly<Record<string, unknown>>): Readonly<Record<string, unknown>> {
  const template = asJson(spec['TaskTemplate'])
  const force = Number(template['ForceUpdate'] ?? 0)
  return { ...spec, TaskTemplate: { ...template, ForceUpdate: force + 1 } }
}

function drawNetworks(random: Random): readonly string[] {
  const drawn = NETWORKS.filter(() => random.integer(2) === 0)
  return drawn.length === 0 ? NETWORKS.slice(0, 1) : drawn
}

// Phase 2 puts a published port under load.

/**
 * An HTTP server that handles all connections in one process. The server in the image is
 * unsuitable, because it forks for each connection. With twenty containers starting on one machine,
 * the benchmark would then measure CPU contention instead of the network.
 */
const SERVER = `
import socket
server = socket.create_server(('', 80), backlog=1024)
while True:
    caller, _ = server.accept()
    caller.settimeout(5)
    try:
        caller.recv(1024)
        caller.sendall(b'HTTP/1.0 200 OK\\r\\n\\r\\nhello from task')
    except OSError:
        pass
    caller.close()
`
const PROGRAMS = ['/usr', '/lib', '/lib64'].flatMap((path) => [
  '--mount',
  `type=bind,readonly,source=${path},target=${path}`,
])

async function callWhileChanging(cluster: Cluster, rate: number): Promise<number> {
  const first = cluster.host(1)
  const check = ['--health-cmd', 'wget -qO- http://127.0.0.1/', '--health-interval', '3s']
  const flags = ['--publish', `${PORT}:80`, ...check, ...PROGRAMS]
  await mustTsswarm(first, ...CREATE, 'site', ...flags, IMAGE, '/usr/bin/python3', '-c', SERVER)
  const addresses = cluster.hosts.map(({ address }) => address)
  for (const address of addresses)
    await waitFor(`an answer at ${address}`, WAIT_MS, async () =>
      (await findWebFailure(address, PORT)) === undefined ? true : undefined,
    )
  const load = startLoad(addresses, rate)
  for (const replicas of [20, 3, 6]) await scale(cluster, replicas)
  const order = ['--update-order', 'start-first', '--update-parallelism', '2']
  await mustTsswarm(first, 'service', 'update', ...order, '--env-add', 'NEW=1', 'site')
  const { failed, answered, seconds } = await load()
  process.stdout.write(
    `1 to 20 to 3 to 6 replicas and a rolling update, ${Math.round((answered + failed.length) / seconds)} new connections/s for ${Math.round(seconds)} s: ${answered} answered, ${failed.length} failed\n`,
  )
  for (const each of failed.slice(0, 20)) process.stdout.write(`  ${each}\n`)
  await mustTsswarm(first, 'service', 'rm', 'site')
  return failed.length
}

type Load = {
  /** A description of each failed connection: its destination, time and reason. */
  readonly failed: readonly string[]
  readonly answered: number
  readonly seconds: number
}

/**
 * Opens `rate` connections per second, round-robin over the addresses, without waiting for earlier
 * connections. The returned function stops the load.
 */
function startLoad(addresses: readonly string[], rate: number): () => Promise<Load> {
  const failed: string[] = []
  const asked: Promise<void>[] = []
  const beganMs = performance.now()
  const secondsPast = (): number => (performance.now() - beganMs) / 1_000
  const timer = setInterval(() => {
    while (asked.length < secondsPast() * rate) {
      const address = addresses[asked.length % addresses.length] ?? ''
      const at = secondsPast().toFixed(1)
      asked.push(
        findWebFailure(address, PORT, SILENT_MS).then((failure) => {
          if (failure !== undefined) failed.push(`${address} after ${at} s: ${failure}`)
        }),
      )
    }
  }, 5)
  return async () => {
    clearInterval(timer)
    const seconds = secondsPast()
    await Promise.all(asked)
    return { failed, answered: asked.length - failed.length, seconds }
  }
}

async function scale(cluster: Cluster, replicas: number): Promise<void> {
  await mustTsswarm(cluster.host(1), 'service', 'scale', '--detach', `site=${replicas}`)
  await cluster.untilRunning(cluster.host(1), 'site', replicas)
}

// The benchmark's third phase tests the network while all daemons are stopped.

async function stopAllDaemons(cluster: Cluster, seconds: number): Promise<number> {
  const first = cluster.host(1)
  const spread = ['--replicas', '5', '--replicas-max-per-node', '1', '--network', 'n0']
  await mustTsswarm(first, ...CREATE, 'peer', ...spread, IMAGE)
  await cluster.untilRunning(first, 'peer', 5)
  const places = await placesOf(cluster, first, 'peer')
  await Promise.all(places.map(({ namespace }) => serve(namespace, 7)))
  const own = places[0]?.namespace ?? ''
  const look = (): string =>
    outputIn(own, 'busybox', 'nslookup', 'peer', '127.0.0.11').match(/^Address: (10\S+)/m)?.[1] ??
    'none'
  const talk = await hold(own, look(), 7)
  const before = await talk()

  for (const host of cluster.hosts) await cluster.end(host, 'SIGKILL')
  const untilMs = performance.now() + seconds * 1_000
  let asked = 0
  const failed: string[] = []
  for (; performance.now() < untilMs; asked++) {
    const answer = await call(own, look(), 7)
    if (!answer.startsWith('10.')) failed.push(answer)
    await sleep(CALL_EVERY_MS)
  }
  const isHeld = (await talk()) === before
  await Promise.all(cluster.hosts.map((host) => cluster.start(host)))
  await cluster.untilReady(first, 5)
  process.stdout.write(
    `all daemons gone for ${seconds} s: ${asked} calls by name, ${failed.length} failed ${failed.join(', ')}; a connection from before ${isHeld ? 'lives' : 'was cut'}\n`,
  )
  return failed.length + (isHeld ? 0 : 1)
}
