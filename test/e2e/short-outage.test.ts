/**
 * Tests with real containers that a node keeps its tasks through a 20-second disconnect
 * (docs/disconnect.md). The service is called through the other two nodes the whole time, and calls
 * may fail only in the first two seconds. Afterward, all tasks and processes must be unchanged. One
 * cluster loses a follower, and another one loses its leader at the same time.
 */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, sleep, waitFor } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { asJson, type Cluster, openCluster, serviceSpec, untilAllOpen } from './cluster.ts'
import { findWebFailure } from './web-load.ts'

const OUTAGE_MS = 20_000
const CALL_EVERY_MS = 50
/** How long after the disconnect new calls may still fail. */
const HARM_MS = 2_000
const PORT = 8_090
const REPLICAS = 6

const SIZE = { hosts: 3, managers: 3 }

let clusters: readonly Cluster[] = []

beforeAll(async () => {
  clusters = await untilAllOpen([openCluster(23, SIZE), openCluster(24, SIZE)])
  await Promise.all(clusters.map(createServices))
})

afterAll(() => {
  for (const cluster of clusters) cluster.close()
})

async function createServices(cluster: Cluster): Promise<void> {
  const first = cluster.host(1)
  const web = serviceSpec({ name: 'web', replicas: REPLICAS })
  const template = asJson(web['TaskTemplate'])
  // Remove `Command` from the container spec, so that the image runs its default program, a web
  // server.
  const { Command: _command, ...container } = asJson(template['ContainerSpec'])
  const ports = [{ Protocol: 'tcp', TargetPort: 80, PublishedPort: PORT, PublishMode: 'ingress' }]
  await cluster.call(first, 'POST', '/services/create', {
    ...web,
    TaskTemplate: { ...template, ContainerSpec: container },
    EndpointSpec: { Ports: ports },
  })
  await cluster.call(first, 'POST', '/services/create', {
    ...serviceSpec({ name: 'agent' }),
    Mode: { Global: {} },
  })
  await cluster.untilRunning(first, 'web', REPLICAS)
  await cluster.untilRunning(first, 'agent', 3)
}

type Failure = { readonly startedMs: number; readonly reason: string }

/**
 * Calls the service's published port on each host in turn until stopped. `stop` returns the
 * number of calls, and the start time and reason of each failed one.
 */
class Load {
  readonly #hosts: readonly Host[]
  readonly #calls: Promise<void>[] = []
  readonly #failures: Failure[] = []
  readonly #done: Promise<void>
  #isOver = false

  constructor(hosts: readonly Host[]) {
    this.#hosts = hosts
    this.#done = this.#run()
  }

  async stop(): Promise<{ readonly calls: number; readonly failures: readonly Failure[] }> {
    this.#isOver = true
    await this.#done
    await Promise.all(this.#calls)
    return { calls: this.#calls.length, failures: this.#failures }
  }

  async #run(): Promise<void> {
    for (let at = 0; !this.#isOver; at++) {
      this.#calls.push(this.#call(this.#hosts[at % this.#hosts.length]?.address ?? ''))
      await sleep(CALL_EVERY_MS)
    }
  }

  async #call(address: string): Promise<void> {
    const startedMs = performance.now()
    const reason = await findWebFailure(address, PORT)
    if (reason !== undefined) this.#failures.push({ startedMs, reason })
  }
}

/** Returns the task id and PID of each task whose desired state is running. */
async function listWanted(cluster: Cluster, host: Host): Promise<readonly string[]> {
  const lists = await Promise.all(['web', 'agent'].map((name) => cluster.listTasks(host, name)))
  return lists
    .flat()
    .filter(({ desired }) => desired === 'running')
    .map(({ id, pid }) => `${id} ${pid}`)
    .sort()
}

test.concurrent.each([
  ['a follower', 0, false],
  ['the leader', 1, true],
])('no task is restarted when %s was cut off for 20 s', async (_name, at, isLeader) => {
  const cluster = defined(clusters[at], 'each test has a cluster')
  const leader = await cluster.leader()
  const lost = cluster.hosts.find((host) => (host === leader) === isLeader) ?? leader
  const others = cluster.hosts.filter((host) => host !== lost)
  const [asked = leader] = others
  const before = await listWanted(cluster, asked)
  const containers = await cluster.listAllContainers()

  const load = new Load(others)
  const cutMs = performance.now()
  cluster.setLink(lost, false)
  const restored = sleep(OUTAGE_MS).then(() => cluster.setLink(lost, true))
  await cluster.untilNodes(asked, `${lost.name} to be down`, (nodes) =>
    nodes.some(({ hostname, state }) => hostname === lost.name && state === 'down'),
  )
  const downMs = performance.now()
  await restored
  const after = await waitFor('the replacements to be gone', 60_000, async () => {
    const wanted = await listWanted(cluster, asked)
    const running = await cluster.listAllContainers()
    return wanted.length === before.length && running.size === containers.size
      ? { wanted, running }
      : undefined
  })
  const { calls, failures } = await load.stop()

  expect(downMs - cutMs).toBeLessThan(OUTAGE_MS)
  expect(calls).toBeGreaterThan(OUTAGE_MS / CALL_EVERY_MS / 2)
  const late = failures.map(({ startedMs, reason }) => ({ afterMs: startedMs - cutMs, reason }))
  expect(late.filter(({ afterMs }) => afterMs > HARM_MS)).toEqual([])
  expect(after.wanted).toEqual(before)
  expect(after.running).toEqual(containers)
})
