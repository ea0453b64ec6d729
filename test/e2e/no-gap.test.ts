/**
 * Tests that a service stays reachable during everyday operations. Clients call it every 50 ms
 * without retries, and no call may fail. The operations include updates that cannot complete on
 * every node, draining a node, changing labels and constraints, and removing nodes.
 */
import { afterAll, beforeAll, expect, test } from 'vitest'
import { sleep } from '../../deploy/quickstart/cluster.ts'
import { asJson, type Cluster, IMAGE, openCluster, serviceSpec, type TaskView } from './cluster.ts'
import { waitFor } from './waits.ts'
import { findWebFailure } from './web-load.ts'

const PERIOD_MS = 50
const CONVERGE_MS = 90_000
const MIB = 2 ** 20
/** With the default order, a new task starts first, so these tests could hardly fail. */
const STOP_FIRST = {
  UpdateConfig: { Parallelism: 1, Monitor: 1e9, Order: 'stop-first', FailureAction: 'pause' },
}

type Json = Readonly<Record<string, unknown>>
type Typo = { readonly before: TaskView | undefined; readonly callers: Callers }

let cluster: Cluster
let typo: Typo

beforeAll(async () => {
  cluster = await openCluster(37, { hosts: 3, managers: 3 })
  typo = await beginTypo()
})

afterAll(() => cluster.close())

/**
 * Calls a published port continuously, on the given hosts in round-robin order, until the test
 * stops it.
 */
class Callers {
  readonly #calls: Promise<string | undefined>[] = []
  readonly #done: Promise<void>
  #isOver = false

  constructor(port: number, hosts: readonly number[]) {
    const addresses = hosts.map((number) => cluster.host(number).address)
    this.#done = this.#call(port, addresses)
  }

  /** Waits until `count` more requests have been sent. */
  async untilMore(count: number): Promise<void> {
    const wanted = this.#calls.length + count
    await expect.poll(() => this.#calls.length).toBeGreaterThanOrEqual(wanted)
  }

  /**
   * Stops sending requests to the published port. Returns the errors of all requests that failed.
   */
  async stop(): Promise<readonly string[]> {
    this.#isOver = true
    await this.#done
    const failures = await Promise.all(this.#calls)
    expect(failures.length).toBeGreaterThan(10)
    return failures.filter((failure) => failure !== undefined)
  }

  async #call(port: number, addresses: readonly string[]): Promise<void> {
    for (let at = 0; !this.#isOver; at++) {
      this.#calls.push(findWebFailure(addresses[at % addresses.length] ?? '', port))
      await sleep(PERIOD_MS)
    }
  }
}

/** Creates a web server service and waits until it responds on every node's published port. */
async function createWeb(
  name: string,
  port: number,
  part: Json = {},
  constraints: readonly string[] = [],
): Promise<void> {
  const spec = serviceSpec({ name, constraints })
  const template = asJson(spec['TaskTemplate'])
  await cluster.call(cluster.host(1), 'POST', '/services/create', {
    ...spec,
    ...STOP_FIRST,
    TaskTemplate: { ...template, ContainerSpec: { Image: IMAGE, StopGracePeriod: 1e9 } },
    EndpointSpec: { Ports: [{ PublishedPort: port, TargetPort: 80 }] },
    ...part,
  })
  for (const { address } of cluster.hosts)
    await waitFor(`${name} to answer on ${address}`, CONVERGE_MS, async () =>
      (await findWebFailure(address, port)) === undefined ? true : undefined,
    )
}

async function changeTemplate(name: string, change: (template: Json) => Json): Promise<void> {
  await cluster.updateService(cluster.host(1), name, (spec) => ({
    ...spec,
    TaskTemplate: change(asJson(spec['TaskTemplate'])),
  }))
}

/** Waits until the service's update has reached this state. Returns the update's status. */
function untilUpdate(name: string, state: string): Promise<Json> {
  return waitFor(`the update of ${name} to be ${state}`, CONVERGE_MS, async () => {
    const service = asJson(await cluster.call(cluster.host(1), 'GET', `/services/${name}`))
    const status = asJson(service['UpdateStatus'] ?? {})
    return status['State'] === state ? status : undefined
  })
}

/**
 * Begins an update to an image that cannot be pulled. The node retries the pull for at least 30 s,
 * so other tests run in the meantime. They must not drain the first host.
 */
async function beginTypo(): Promise<Typo> {
  await createWeb('typo', 8_201, {}, ['node.hostname==h1'])
  const [before] = await cluster.untilRunning(cluster.host(1), 'typo', 1)
  const callers = new Callers(8_201, [1, 2, 3])
  await changeTemplate('typo', (template) => ({
    ...template,
    ContainerSpec: { ...asJson(template['ContainerSpec']), Image: '127.0.0.1:9/hello:no-such-tag' },
  }))
  return { before, callers }
}

test('an update that changes the options of a volume is paused, says why, and stops nothing', async () => {
  const withVolume = (size: string): Json => {
    const Options = { type: 'tmpfs', device: 'tmpfs', o: `size=${size}` }
    const VolumeOptions = { DriverConfig: { Name: 'local', Options } }
    const Mounts = [{ Type: 'volume', Source: 'cache', Target: '/cache', VolumeOptions }]
    return { ContainerSpec: { Image: IMAGE, StopGracePeriod: 1e9, Mounts } }
  }
  await createWeb('resized', 8_209, { Mode: { Global: {} }, TaskTemplate: withVolume('1m') })
  await cluster.untilRunning(cluster.host(1), 'resized', 3)
  const before = await cluster.listAllContainers()
  const callers = new Callers(8_209, [1, 2, 3])

  await changeTemplate('resized', () => withVolume('2m'))
  const status = await untilUpdate('resized', 'paused')
  // The update pauses at once, and the old tasks must go on serving after that.
  await callers.untilMore(60)

  expect(await callers.stop()).toEqual([])
  expect(status['Message']).toContain("already has volume 'cache' with other")
  await cluster.untilRunning(cluster.host(1), 'resized', 3)
  expect(await cluster.listAllContainers()).toEqual(before)
  await cluster.insist(cluster.host(1), 'DELETE', '/services/resized')
})

test('a full node keeps its task of a global service, and the others are updated', async () => {
  await createWeb('everywhere', 8_202, { Mode: { Global: {} } })
  const before = await cluster.untilRunning(cluster.host(1), 'everywhere', 3)
  const full = await cluster.nodeOf(cluster.host(1), cluster.host(2))
  const node = asJson(await cluster.call(cluster.host(1), 'GET', `/nodes/${full.id}`))
  const total = Number(asJson(asJson(node['Description'])['Resources'])['MemoryBytes'])
  const filler = serviceSpec({ name: 'filler', constraints: [`node.id==${full.id}`] })
  const reserve = (template: unknown, MemoryBytes: number): Json => ({
    ...asJson(template),
    Resources: { Reservations: { MemoryBytes } },
  })
  await cluster.call(cluster.host(1), 'POST', '/services/create', {
    ...filler,
    TaskTemplate: reserve(filler['TaskTemplate'], total - 10 * MIB),
  })
  await cluster.untilRunning(cluster.host(1), 'filler', 1)
  const callers = new Callers(8_202, [1, 2, 3])

  await changeTemplate('everywhere', (template) => reserve(template, 20 * MIB))
  const status = await untilUpdate('everywhere', 'completed')

  expect(await callers.stop()).toEqual([])
  expect(status['Message']).toContain('insufficient resources')
  const after = await cluster.listTasks(cluster.host(1), 'everywhere')
  const kept = after.filter(
    ({ id, state }) => state === 'running' && before.some((task) => task.id === id),
  )
  expect(kept.map(({ nodeId }) => nodeId)).toEqual([full.id])
  for (const name of ['filler', 'everywhere'])
    await cluster.insist(cluster.host(1), 'DELETE', `/services/${name}`)
})

test('a drained node’s task stops only once its replacement is serving', async () => {
  await createWeb('moving', 8_203, {}, ['node.hostname!=h1'])
  const [before] = await cluster.untilRunning(cluster.host(1), 'moving', 1)
  const callers = new Callers(8_203, [1, 2, 3])

  await cluster.updateNode(cluster.host(1), before?.nodeId ?? '', { Availability: 'drain' })
  await waitFor('the task to have moved', CONVERGE_MS, async () => {
    const tasks = await cluster.listTasks(cluster.host(1), 'moving')
    return tasks.find(({ id }) => id === before?.id)?.state === 'shutdown' ? true : undefined
  })

  expect(await callers.stop()).toEqual([])
  await cluster.updateNode(cluster.host(1), before?.nodeId ?? '', { Availability: 'active' })
})

/** The user actions that move a task off its node. Each function takes the node's id. */
const MOVES: Readonly<Record<string, (nodeId: string) => Promise<unknown>>> = {
  'another label of the node': (nodeId) =>
    cluster.updateNode(cluster.host(1), nodeId, { Labels: { zone: 'b' } }),
  'another constraint of the service': (nodeId) =>
    changeTemplate('bound', (template) => ({
      ...template,
      Placement: { Constraints: ['node.labels.zone!=b', `node.id!=${nodeId}`] },
    })),
}

test.each(Object.entries(MOVES))('a task moves without downtime because of %s', async (_, move) => {
  if ((await cluster.listTasks(cluster.host(1), 'bound').catch(() => [])).length === 0) {
    await createWeb('bound', 8_205)
    await changeTemplate('bound', (template) => ({
      ...template,
      Placement: { Constraints: ['node.labels.zone!=b'] },
    }))
  }
  const [before] = await cluster.untilRunning(cluster.host(1), 'bound', 1)
  const callers = new Callers(8_205, [1, 2, 3])

  await move(before?.nodeId ?? '')
  await waitFor('the task to have moved', CONVERGE_MS, async () => {
    const tasks = await cluster.listTasks(cluster.host(1), 'bound')
    return tasks.find(({ id }) => id === before?.id)?.state === 'shutdown' ? true : undefined
  })

  expect(await callers.stop()).toEqual([])
})

test('an update to an image that cannot be pulled is paused, says why, and stops nothing', async () => {
  const status = await untilUpdate('typo', 'paused')

  expect(await typo.callers.stop()).toEqual([])
  expect(status['Message']).toContain('127.0.0.1:9')
  const [after] = await cluster.untilRunning(cluster.host(1), 'typo', 1)
  expect(after?.id).toBe(typo.before?.id)
})

test('a dead node is removed, and new tasks start', async () => {
  await createWeb('lasting', 8_204, { Mode: { Replicated: { Replicas: 3 } } })
  await cluster.untilRunning(cluster.host(1), 'lasting', 3)
  const dead = await cluster.nodeOf(cluster.host(1), cluster.host(3))
  cluster.cutPower(cluster.host(3))
  await cluster.untilNodes(cluster.host(1), 'the node to be down', (nodes) =>
    nodes.some(({ id, state }) => id === dead.id && state === 'down'),
  )
  const callers = new Callers(8_204, [1, 2])

  await cluster.untilRunningElsewhere(cluster.host(1), 'lasting', 3, dead.id)
  await waitFor('the node to be demoted', CONVERGE_MS, () =>
    cluster.updateNode(cluster.host(1), dead.id, { Role: 'worker' }).then(
      () => true,
      () => undefined,
    ),
  )
  await cluster.insist(cluster.host(1), 'DELETE', `/nodes/${dead.id}?force=true`)
  await cluster.scale(cluster.host(1), 'lasting', 5)
  await cluster.untilRunning(cluster.host(1), 'lasting', 5)

  expect(await callers.stop()).toEqual([])
})

test('a running node is removed by force after its tasks have moved', async () => {
  // First remove the services whose placement constraints may keep their tasks from moving.
  for (const name of ['typo', 'moving', 'bound'])
    await cluster.insist(cluster.host(1), 'DELETE', `/services/${name}`)
  const leaving = await cluster.nodeOf(cluster.host(1), cluster.host(2))
  await waitFor('the node to be demoted', CONVERGE_MS, () =>
    cluster.updateNode(cluster.host(1), leaving.id, { Role: 'worker' }).then(
      () => true,
      () => undefined,
    ),
  )
  await cluster.untilNodes(cluster.host(1), 'a worker', (nodes) =>
    nodes.some(
      ({ id, state, isReachable }) => id === leaving.id && state === 'ready' && !isReachable,
    ),
  )
  const callers = new Callers(8_204, [1])

  await cluster.insist(cluster.host(1), 'DELETE', `/nodes/${leaving.id}?force=true`)

  const tasks = await cluster.untilRunning(cluster.host(1), 'lasting', 5)
  expect(tasks.map(({ nodeId }) => nodeId)).not.toContain(leaving.id)
  expect(await callers.stop()).toEqual([])
})
