/**
 * Simulates a power failure on a worker, and measures how long it takes until:
 * - the managers mark the node as down
 * - the other hosts stop routing connections to its tasks
 * - its tasks are running on other nodes
 *
 * Then the worker is powered on again, and each replica slot must have exactly one running task.
 *
 * The cluster has three managers and one worker, and uses containers and default settings. A Docker
 * swarm of one manager and one worker takes turns with it. It needs root on Linux. Option: `--rounds N`.
 */
import { parseArgs } from 'node:util'
import { callApi } from '../deploy/quickstart/api.ts'
import { mustTsswarm, usesContainers, waitFor } from '../deploy/quickstart/cluster.ts'
import { withoutPrefixLength } from '../lib/cidr.ts'
import { Engines } from '../test/docker/engines.ts'
import { asList, type Cluster, openCluster, segmentOf, type TaskView } from '../test/e2e/cluster.ts'
import { listBackends } from '../test/e2e/namespaces.ts'
import { IMAGE, timeDocker } from './cluster/docker-peer.ts'
import { medianOf, printFigures } from './report.ts'

const CLUSTER = 5
const REPLICAS = 8
const WAIT_MS = 60_000
const MUST_MS = 13_000
const MUST_FORGET_MS = 1_000
const NETWORK = 'front'

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { rounds: { type: 'string', default: '3' } },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const cluster = await openCluster(CLUSTER, { hosts: 4, managers: 3 })
  try {
    await mustTsswarm(cluster.host(1), 'network', 'create', NETWORK)
    const web = { name: 'web', replicas: REPLICAS, networks: [NETWORK] }
    await cluster.createService(cluster.host(1), web)
    const rounds: Measured[] = []
    const dockerMs: number[] = []
    for (let round = 0; round < Number(values.rounds); round++) {
      rounds.push(await measure(cluster))
      dockerMs.push(await measureDocker())
    }
    const replacedMs = rounds.map((round) => round.replacedMs)
    const forgottenMs = rounds.map((round) => Math.max(0, round.forgottenMs - round.downMs))
    printFigures('from the power cut of a worker, with a Docker swarm as the reference', [
      { name: 'node is down', unit: 'ms', samples: rounds.map((round) => round.downMs) },
      { name: 'replacements run', unit: 'ms', samples: replacedMs, reference: medianOf(dockerMs) },
    ])
    printFigures('from when the node is down', [
      {
        name: 'no host leads to its tasks',
        unit: 'ms',
        samples: forgottenMs,
        reference: MUST_FORGET_MS,
      },
    ])
    const twice = rounds.reduce((sum, round) => sum + round.twice, 0)
    process.stdout.write(`${twice} slots ran twice after the node's return\n`)
    const isLate = Math.max(...replacedMs) > MUST_MS || Math.max(...forgottenMs) > MUST_FORGET_MS
    if (twice > 0 || isLate) process.exitCode = 1
  } finally {
    cluster.close()
  }
}

type Measured = {
  readonly downMs: number
  readonly forgottenMs: number
  readonly replacedMs: number
  readonly twice: number
}

async function measure(cluster: Cluster): Promise<Measured> {
  const [first, worker] = [cluster.host(1), cluster.host(4)]
  const { id } = await cluster.nodeOf(first, worker)
  await spread(cluster, id)
  const others = cluster.hosts.filter((host) => host !== worker)
  const lost = await listAddresses(cluster, id)
  const segments = await Promise.all(others.map((host) => segmentOf(cluster, host, NETWORK)))
  const cutMs = performance.now()
  cluster.cutPower(worker)
  const down = cluster
    .untilNodes(first, 'the node to be down', (nodes) =>
      nodes.some((node) => node.id === id && node.state === 'down'),
    )
    .then(() => performance.now() - cutMs)
  const forgotten = waitFor('tables without its tasks', WAIT_MS, async () => {
    const tables = segments.map(listBackends)
    return tables.some((table) => lost.some((address) => table.includes(address)))
      ? undefined
      : true
  }).then(() => performance.now() - cutMs)
  await waitFor('replacements elsewhere', WAIT_MS, async () =>
    (await cluster.listAllContainers(others)).size >= REPLICAS ? true : undefined,
  )
  const replacedMs = performance.now() - cutMs
  const [downMs, forgottenMs] = await Promise.all([down, forgotten])
  await cluster.start(worker)
  await cluster.untilReady(first, 4)
  const tasks = await cluster.untilRunning(first, 'web', REPLICAS)
  const slots = new Set(tasks.map((task) => task.slot))
  const twice = (await cluster.listAllContainers()).size - slots.size
  return { downMs, forgottenMs, replacedMs, twice }
}

/**
 * Returns how long a Docker swarm takes to replace the tasks of a lost worker. Only the worker's link
 * goes down, which looks like a power cut to the manager. Both swarms lose two tasks.
 */
async function measureDocker(): Promise<number> {
  const replicas = 4
  const engines = await Engines.open()
  const untilRunning = (socket: string, count: number): Promise<true> =>
    waitFor(`${count} containers of Docker`, WAIT_MS, async () => {
      const { body } = await callApi({ socket, path: '/containers/json' })
      return asList(body).length === count ? true : undefined
    })
  try {
    await engines.beginSwarm()
    const flags = `--detach --no-resolve-image --stop-grace-period 1s --replicas ${replicas}`
    await timeDocker(engines.socket, ['service', 'create', ...flags.split(' '), IMAGE])
    for (const socket of [engines.socket, engines.peerSocket])
      await untilRunning(socket, replicas / 2)
    const cutMs = performance.now()
    engines.cutLink()
    await untilRunning(engines.socket, replicas)
    return performance.now() - cutMs
  } finally {
    await engines.close()
  }
}

/**
 * Returns the IP addresses of the node's tasks, as strings to search for in nftables rules. Each
 * starts with a space, so that it cannot match the end of a longer address.
 */
async function listAddresses(cluster: Cluster, nodeId: string): Promise<readonly string[]> {
  const filters = encodeURIComponent(
    JSON.stringify({ node: [nodeId], 'desired-state': ['running'] }),
  )
  const tasks = asList(await cluster.call(cluster.host(1), 'GET', `/tasks?filters=${filters}`))
  return tasks.flatMap((task) =>
    asList(task['NetworksAttachments']).flatMap(({ Addresses }) =>
      Array.isArray(Addresses) ? Addresses.map((each) => withoutPrefixLength(String(each))) : [],
    ),
  )
}

/**
 * Makes sure that the node runs some tasks. The scheduler does not move existing tasks to a node
 * that has just come back. The service is therefore scaled down and up again to create new tasks.
 */
async function spread(cluster: Cluster, nodeId: string): Promise<readonly TaskView[]> {
  const first = cluster.host(1)
  const tasks = await cluster.untilRunning(first, 'web', REPLICAS)
  if (tasks.some((task) => task.nodeId === nodeId)) return tasks
  for (const replicas of [1, REPLICAS]) {
    await cluster.scale(first, 'web', replicas)
    await cluster.untilRunning(first, 'web', replicas)
  }
  return spread(cluster, nodeId)
}
