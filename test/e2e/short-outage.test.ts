/**
 * Tests with real containers that a node keeps its tasks through a 20-second disconnect
 * (docs/disconnect.md). The service is called through the other two nodes. Once they skip the node,
 * no call may fail. Afterward, all tasks and processes must be unchanged. One cluster loses a
 * follower, and another one loses its leader at the same time.
 */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, sleep } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { asJson, type Cluster, openCluster, serviceSpec, untilAllOpen } from './cluster.ts'
import { waitFor } from './waits.ts'
import { findWebFailure, untilAllAnswered } from './web-load.ts'

const OUTAGE_MS = 20_000
const WAIT_MS = 60_000
const CALL_EVERY_MS = 50
/** A few calls could all miss a fault by chance. */
const CALLS_MIN = 200
/** The timeout for a call to the service. It only catches hangs. */
const PATIENCE_MS = 30_000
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

/**
 * Calls the service's published port on each host in turn until stopped. `stop` returns the
 * reason for each failed call.
 */
class Load {
  readonly #hosts: readonly Host[]
  readonly #calls: Promise<void>[] = []
  readonly #failures: string[] = []
  readonly #done: Promise<void>
  #isOver = false

  constructor(hosts: readonly Host[]) {
    this.#hosts = hosts
    this.#done = this.#run()
  }

  async stop(): Promise<readonly string[]> {
    await waitFor('enough calls', WAIT_MS, async () => this.#calls.length > CALLS_MIN || undefined)
    this.#isOver = true
    await this.#done
    await Promise.all(this.#calls)
    return this.#failures
  }

  async #run(): Promise<void> {
    for (let at = 0; !this.#isOver; at++) {
      this.#calls.push(this.#call(this.#hosts[at % this.#hosts.length]?.address ?? ''))
      await sleep(CALL_EVERY_MS)
    }
  }

  async #call(address: string): Promise<void> {
    const reason = await findWebFailure(address, PORT, PATIENCE_MS)
    if (reason !== undefined) this.#failures.push(reason)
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

  cluster.setLink(lost, false)
  const outage = sleep(OUTAGE_MS)
  await Promise.all(others.map(({ address }) => untilAllAnswered(address, PORT)))
  const load = new Load(others)
  // The link returns only after the managers have marked the node as down.
  await cluster.untilNodes(asked, `${lost.name} to be down`, (nodes) =>
    nodes.some(({ hostname, state }) => hostname === lost.name && state === 'down'),
  )
  await outage
  cluster.setLink(lost, true)
  const after = await waitFor('the replacements to be gone', 60_000, async () => {
    const wanted = await listWanted(cluster, asked)
    const running = await cluster.listAllContainers()
    return wanted.length === before.length && running.size === containers.size
      ? { wanted, running }
      : undefined
  })

  expect(await load.stop()).toEqual([])
  expect(after.wanted).toEqual(before)
  expect(after.running).toEqual(containers)
})
