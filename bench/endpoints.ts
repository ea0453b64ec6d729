/**
 * Measures how long a removed task keeps receiving new connections. The clock starts when the
 * removal is acknowledged, and stops when no host routes to the task anymore.
 *
 * There are 10 networks. Each has 20 tasks on one host and 3 tasks on another. All settings are
 * defaults. The benchmark needs root on Linux. Option: `--rounds N` is the number of removals per
 * network.
 */
import type { ChildProcess } from 'node:child_process'
import { createInterface } from 'node:readline'
import { parseArgs } from 'node:util'
import { mustTsswarm, usesContainers, waitFor } from '../deploy/quickstart/cluster.ts'
import { type Cluster, openCluster, segmentOf } from '../test/e2e/cluster.ts'
import { inNamespace, outputIn } from '../test/e2e/namespaces.ts'
import { printFigures } from './report.ts'

const CLUSTER = 7
const NETWORKS = 10
const OWN = 20
const FAR = 3
const WAIT_MS = 30_000
const MUST_MS = 200
/**
 * Matches the nftables rule that balances connections among tasks, and captures the number of
 * tasks.
 */
const CHOICE = /random mod (\d+) map/g

export async function run(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: { rounds: { type: 'string', default: '3' } },
  })
  if (!usesContainers) throw new Error('containers need root on Linux')
  const cluster = await openCluster(CLUSTER, { hosts: 2, managers: 1 })
  const watched: Watched[] = []
  try {
    const names = Array.from({ length: NETWORKS }, (_, at) => `n${at}`)
    for (const name of names) await fill(cluster, name)
    process.stderr.write(`${NETWORKS * (OWN + FAR)} tasks are running\n`)
    const samples: number[] = []
    for (const name of names) watched.push(await watch(cluster, name))
    for (let round = 0; round < Number(values.rounds); round++)
      for (const each of watched) samples.push(await measure(cluster, each))
    printFigures(`${NETWORKS * OWN} tasks on ${NETWORKS} networks of one host`, [
      { name: 'until all hosts know a change', unit: 'ms', samples, reference: MUST_MS },
    ])
    process.stdout.write(`in order: ${samples.map((each) => Math.round(each)).join(' ')}\n`)
    if (Math.max(...samples) > MUST_MS) process.exitCode = 1
  } finally {
    for (const { segments } of watched) for (const { monitor } of segments) monitor.kill()
    cluster.close()
  }
}

async function fill(cluster: Cluster, network: string): Promise<void> {
  const [first, second] = [cluster.host(1), cluster.host(2)]
  await mustTsswarm(first, 'network', 'create', network)
  const on = ({ name }: { readonly name: string }): readonly string[] => [
    `node.hostname == ${name}`,
  ]
  const networks = [network]
  const [own, far] = [`own-${network}`, `far-${network}`]
  await cluster.createService(first, {
    name: own,
    replicas: OWN,
    networks,
    constraints: on(second),
  })
  await cluster.createService(first, { name: far, replicas: FAR, networks, constraints: on(first) })
  await cluster.untilRunning(first, own, OWN)
  await cluster.untilRunning(first, far, FAR)
}

/**
 * Scales a service from three tasks to two, and then back. Returns how many milliseconds it took
 * until no host routed connections to the removed task.
 */
async function measure(cluster: Cluster, { name, segments }: Watched): Promise<number> {
  const first = cluster.host(1)
  const service = `far-${name}`
  await untilServing(segments, FAR)
  for (const { toldMs } of segments) toldMs.clear()
  await cluster.scale(first, service, FAR - 1)
  const beganMs = performance.now()
  const tookMs = await waitFor('all hosts to know of it', WAIT_MS, async () => {
    const times = segments.flatMap(({ toldMs }) => toldMs.get(FAR - 1) ?? [])
    return times.length === segments.length ? Math.max(...times) - beganMs : undefined
  })
  await cluster.scale(first, service, FAR)
  await cluster.untilRunning(first, service, FAR)
  return tookMs
}

type Watched = {
  readonly name: string
  readonly segments: readonly {
    readonly namespace: string
    readonly monitor: ChildProcess
    /** Maps a backend count to the time at which the load balancer last changed to that count. */
    readonly toldMs: Map<number, number>
  }[]
}

/** Watches the network's firewall tables on each host, and records every change. */
async function watch(cluster: Cluster, name: string): Promise<Watched> {
  const namespaces = await Promise.all(cluster.hosts.map((host) => segmentOf(cluster, host, name)))
  const segments = namespaces.map((namespace) => {
    const monitor = inNamespace(namespace, 'nft', 'monitor')
    const toldMs = new Map<number, number>()
    if (monitor.stdout !== null)
      createInterface(monitor.stdout).on('line', (line) => {
        for (const [, count] of line.matchAll(CHOICE)) toldMs.set(Number(count), performance.now())
      })
    return { namespace, monitor, toldMs }
  })
  return { name, segments }
}

async function untilServing(segments: Watched['segments'], count: number): Promise<void> {
  await waitFor(`tables with ${count} tasks`, WAIT_MS, async () =>
    segments.every(({ namespace }) => {
      const table = outputIn(namespace, 'nft', 'list', 'ruleset')
      return [...table.matchAll(CHOICE)].some(([, found]) => Number(found) === count)
    })
      ? true
      : undefined,
  )
}
