/**
 * Tests a four-host cluster (three managers and a worker) with real containers. The tests cover
 * services, stopped daemons, a power failure and node updates. They share one cluster, so each test
 * uses its own service and reverts its changes.
 */
import { spawn } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest'
import { callApi } from '../../deploy/quickstart/api.ts'
import { type Host, mustTsswarm, TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { silentLog } from '../../lib/log.ts'
import { KeeperClient } from '../../node/keeper/client/keeper-client.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { readLogPieces, textOf } from '../log-pieces.ts'
import {
  asJson,
  asList,
  type Cluster,
  IMAGE,
  joinTokens,
  openCluster,
  type TaskView,
} from './cluster.ts'
import { killBetweenPieces } from './keeper-kill.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000
let cluster: Cluster
let first: Host
let worker: Host

beforeAll(async () => {
  cluster = await openCluster(1, { hosts: 4, managers: 3 })
  first = cluster.host(1)
  worker = cluster.host(4)
})

afterAll(() => cluster.close())

/** Cleans up after a failed test, so that it does not affect the next one. */
afterEach(async ({ task }) => {
  if (task.result?.state !== 'fail') return
  for (const host of cluster.hosts) if (host.pid === 0) await cluster.start(host)
  for (const service of asList(await cluster.call(first, 'GET', '/services')))
    await remove(String(asJson(service)['ID']))
})

async function remove(service: string): Promise<void> {
  await cluster.call(first, 'DELETE', `/services/${service}`)
  await waitFor(`the containers of ${service} to go`, WAIT_MS, async () =>
    (await cluster.listAllContainers()).size === 0 ? true : undefined,
  )
}

/**
 * Returns each task's id together with its container and process ids. Tests compare these to show
 * that nothing was restarted.
 */
function identities(tasks: readonly TaskView[]): readonly string[] {
  return tasks.map(({ id, containerId, pid }) => `${id} ${containerId} ${pid}`)
}

test('each host runs one replica, and containers have the ids of their tasks', async () => {
  await cluster.createService(first, { name: 'spread', replicas: 4 })

  const tasks = await cluster.untilRunning(first, 'spread', 4)
  const nodes = await cluster.listNodes(first)

  for (const host of cluster.hosts) {
    const nodeId = nodes.find((node) => node.hostname === host.name)?.id
    const own = tasks.filter((task) => task.nodeId === nodeId)
    expect(own).toHaveLength(1)
    expect([...(await cluster.listContainers(host))]).toEqual(own.map(({ id, pid }) => [id, pid]))
    expect(own.map((task) => task.containerId)).toEqual(own.map((task) => task.id))
  }
  await remove('spread')
})

test('Docker’s socket in a container leads to the daemon of its node, also after a restart', async () => {
  const path = '/var/run/docker.sock'
  const flags = ['--detach', '--name', 'proxy', '--mode', 'global', '--stop-signal', 'KILL']
  const mount = `type=bind,source=${path},target=${path},readonly`
  await mustTsswarm(first, 'service', 'create', ...flags, '--mount', mount, IMAGE)
  const tasks = await cluster.untilRunning(first, 'proxy', 4)
  const askNodeIds = (): Promise<readonly unknown[]> =>
    Promise.all(
      tasks.map(async ({ pid }) => {
        const { body } = await callApi({ socket: `/proc/${pid}/root${path}`, path: '/info' })
        return asJson(asJson(body)['Swarm'])['NodeID']
      }),
    )
  const nodeIds = tasks.map(({ nodeId }) => nodeId)

  expect(await askNodeIds()).toEqual(nodeIds)
  await cluster.end(worker, 'SIGTERM')
  await cluster.start(worker)
  await cluster.untilReady(first, 4)

  expect(await askNodeIds()).toEqual(nodeIds)
  await remove('proxy')
})

test.each(['SIGTERM', 'SIGKILL'] as const)(
  'a daemon that ended by %s and is started again changes nothing',
  async (signal) => {
    await cluster.createService(first, { name: 'steady', replicas: 4 })
    const before = identities(await cluster.untilRunning(first, 'steady', 4))
    const containers = await cluster.listAllContainers()

    for (const host of [worker, cluster.host(2)]) {
      await cluster.end(host, signal)
      await cluster.listContainers(host)
      await cluster.start(host)
      await cluster.untilReady(first, 4)
    }

    expect(identities(await cluster.untilRunning(first, 'steady', 4))).toEqual(before)
    expect(await cluster.listAllContainers()).toEqual(containers)
    expect((await cluster.listTasks(first, 'steady')).length).toBe(4)
    await remove('steady')
  },
)

test('a node keeps its tasks longer after a graceful shutdown than after a crash', async () => {
  const silent = cluster.host(3)
  await cluster.createService(first, { name: 'away', replicas: 4 })
  const { id } = await cluster.nodeOf(first, worker)
  const before = await cluster.untilRunning(first, 'away', 4)
  const own = before.filter((task) => task.nodeId === id)

  await cluster.end(worker, 'SIGTERM')
  await cluster.untilNodes(first, 'the node to be away', (nodes) =>
    nodes.some((node) => node.id === id && node.state === 'disconnected'),
  )
  await cluster.end(silent, 'SIGKILL')
  const nodes = await cluster.untilNodes(first, 'the other node to be down', (found) =>
    found.some((node) => node.hostname === silent.name && node.state === 'down'),
  )
  const meanwhile = identities(await cluster.listTasks(first, 'away'))
  await Promise.all([cluster.start(worker), cluster.start(silent)])
  await cluster.untilReady(first, 4)
  const after = identities(await cluster.untilRunning(first, 'away', 4))

  expect(nodes.find((node) => node.id === id)?.state).toBe('disconnected')
  expect(own).toHaveLength(1)
  for (const tasks of [meanwhile, after]) expect(tasks).toContain(identities(own)[0])
  await remove('away')
})

test('no line of a container is lost while daemon and keeper are killed', async () => {
  const rest = 'x'.repeat(190)
  const count = `i=0; while :; do echo "line $i ${rest}"; i=$((i+1)); [ $((i%100)) = 0 ] && sleep 0.02; done`
  await cluster.createService(first, {
    name: 'writer',
    command: ['sh', '-c', count],
    constraints: [`node.hostname==${worker.name}`],
  })
  const [task] = await cluster.untilRunning(first, 'writer', 1)
  const before = await cluster.listContainers(worker)
  const containerd = containerdPid(worker)
  await untilLogged(worker, 5_000)

  await cluster.end(worker, 'SIGKILL')
  await untilLogged(worker, 15_000)
  const keeper = await keeperPid(worker)
  await killBetweenPieces(keeper)
  // No daemon runs, so only the keeper's supervisor can bring it back.
  await waitFor('the keeper to be back', WAIT_MS, async () =>
    (await keeperPid(worker).catch(() => keeper)) !== keeper ? true : undefined,
  )
  await untilLogged(worker, 30_000)
  await cluster.start(worker)
  await cluster.untilReady(first, 4)

  const numbers = listLines(worker, task?.id ?? '')
  expect(numbers.length).toBeGreaterThan(30_000)
  expect(numbers).toEqual(numbers.map((_, at) => at))
  expect(containerdPid(worker)).toBe(containerd)
  // The worker reads the log of its own task without a manager.
  expect(await mustTsswarm(worker, 'logs', '--tail=1', task?.containerId ?? '')).toMatch(
    /^line \d+ /,
  )
  // On a busy machine, the node may briefly be marked as down. Its tasks then get temporary
  // replacements, so the test waits until those are gone.
  await vi.waitFor(async () => expect(await cluster.listContainers(worker)).toEqual(before), {
    timeout: WAIT_MS,
    interval: 500,
  })
  await remove('writer')

  function untilLogged(host: Host, lines: number): Promise<true> {
    return waitFor(`${lines} lines in the log`, WAIT_MS, async () =>
      listLines(host, task?.id ?? '').length > lines ? true : undefined,
    )
  }
})

test('tasks of a host without power are replaced, and do not run twice when it returns', async () => {
  await cluster.createService(first, { name: 'moved', replicas: 4 })
  const before = await cluster.untilRunning(first, 'moved', 4)
  const { id } = await cluster.nodeOf(first, worker)

  cluster.cutPower(worker)
  await cluster.untilNodes(first, 'the node to be down', (nodes) =>
    nodes.some((node) => node.id === id && node.state === 'down'),
  )
  const tasks = await waitFor('a replacement', WAIT_MS, async () => {
    const found = await cluster.listTasks(first, 'moved')
    return found.some((task) => before.every((old) => old.id !== task.id)) ? found : undefined
  })
  const others = cluster.hosts.slice(0, 3)
  const replaced = await cluster.untilRunningElsewhere(first, 'moved', 4, id)
  await cluster.start(worker)
  await cluster.untilReady(first, 4)

  // The managers replace the task while they still hope for its node to return.
  expect(tasks.filter((task) => task.nodeId === id)).toMatchObject([{ desired: 'running' }])
  const kept = before.filter((task) => task.nodeId !== id)
  for (const task of kept) expect(identities(replaced)).toContain(identities([task])[0])
  expect((await cluster.listAllContainers(others)).size).toBe(4)
  expect((await cluster.listContainers(worker)).size).toBe(0)
  await remove('moved')
})

test('a drained node loses its tasks, a paused one gets no new ones', async () => {
  const { id } = await cluster.nodeOf(first, worker)
  await cluster.createService(first, { name: 'drained', replicas: 4 })
  const before = await cluster.untilRunning(first, 'drained', 4)

  await cluster.updateNode(first, id, { Availability: 'drain' })
  const moved = await waitFor('an empty node', WAIT_MS, async () => {
    const tasks = await cluster.untilRunning(first, 'drained', 4)
    return tasks.every((task) => task.nodeId !== id) ? tasks : undefined
  })
  await waitFor('an empty host', WAIT_MS, async () =>
    (await cluster.listContainers(worker)).size === 0 ? true : undefined,
  )
  await cluster.updateNode(first, id, { Availability: 'pause' })
  await cluster.updateService(first, 'drained', (spec) => ({
    ...spec,
    Mode: { Replicated: { Replicas: 8 } },
  }))
  const scaled = await cluster.untilRunning(first, 'drained', 8)

  expect(identities(moved).filter((each) => identities(before).includes(each))).toHaveLength(3)
  expect(scaled.filter((task) => task.nodeId === id)).toEqual([])
  await cluster.updateNode(first, id, { Availability: 'active' })
  await remove('drained')
})

test('a worker is promoted and demoted without touching its tasks', async () => {
  const { id } = await cluster.nodeOf(first, worker)
  await cluster.createService(first, { name: 'kept', replicas: 4 })
  const before = identities(await cluster.untilRunning(first, 'kept', 4))

  await cluster.updateNode(first, id, { Role: 'manager' })
  await cluster.untilNodes(first, 'a fourth manager', (nodes) =>
    nodes.some((node) => node.id === id && node.isReachable),
  )
  const asked = await cluster.insist(worker, 'GET', '/nodes')
  await cluster.updateNode(first, id, { Role: 'worker' })
  await waitFor('the manager to be a worker', WAIT_MS, async () =>
    (await cluster.call(worker, 'GET', '/nodes').catch(() => undefined)) === undefined
      ? true
      : undefined,
  )
  await cluster.untilReady(first, 4)

  expect(asked).toHaveLength(4)
  await expect(cluster.call(worker, 'GET', '/nodes')).rejects.toThrow(
    "503 This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state.",
  )
  expect(identities(await cluster.untilRunning(first, 'kept', 4))).toEqual(before)
  await remove('kept')
})

test('all managers report the same events, and none is missed during a restart', async () => {
  const second = cluster.host(2)
  const since = (Date.now() / 1_000).toFixed(3)
  const types = ['service', 'task', 'container'].flatMap((type) => ['--filter', `type=${type}`])
  const args = ['events', '--json', '--since', since, ...types]
  const env = { ...process.env, TSSWARM_HOST: `unix://${second.socket}` }
  const follower = spawn(TSSWARM, args, { env, stdio: ['ignore', 'pipe', 'inherit'] })
  let followed = ''
  follower.stdout.on('data', (chunk) => {
    followed += chunk
  })
  await cluster.createService(first, { name: 'told', replicas: 4 })
  await cluster.untilRunning(first, 'told', 4)
  await waitFor('events', WAIT_MS, async () => followed !== '' || undefined)

  await cluster.end(second, 'SIGKILL')
  await cluster.updateService(first, 'told', (spec) => ({ ...spec, Labels: { while: 'away' } }))
  await cluster.start(second)
  await cluster.untilReady(first, 4)
  await remove('told')

  // The events may mention more tasks than the service has replicas, for two reasons. On a busy
  // machine, a node may be disconnected long enough for its tasks to be replaced. Also, tasks from
  // the previous test may end during this one.
  const count = (events: string, what: string) => events.split(what).length - 1
  const tasksOf = (events: string, action: string) =>
    events
      .split('\n')
      .filter((line) => line.includes(`"Type":"task","Action":"${action}"`))
      .map((line) => JSON.parse(line).Actor.ID as string)
  const untilTold = (host: Host) =>
    waitFor('the end of all tasks', WAIT_MS, async () => {
      const until = (Date.now() / 1_000).toFixed(3)
      const events = await mustTsswarm(host, ...args, '--until', until)
      const made = tasksOf(events, 'create')
      const removed = new Set(tasksOf(events, 'remove'))
      return made.length >= 4 && made.every((id) => removed.has(id)) ? events : undefined
    })
  const told = await untilTold(first)
  expect(await untilTold(cluster.host(3))).toBe(told)
  expect(await untilTold(second)).toBe(told)
  await waitFor('the follower', WAIT_MS, async () => followed.length >= told.length || undefined)
  follower.kill()
  expect(followed).toBe(told)
  expect(told).not.toContain('"gap"')
  expect(count(told, '"Type":"container","Action":"start"')).toBeGreaterThanOrEqual(4)
})

test('changes that would lose the quorum are refused', async () => {
  const [, second, third] = await Promise.all(
    cluster.hosts.map((host) => cluster.nodeOf(first, host)),
  )
  await cluster.end(cluster.host(3), 'SIGKILL')
  await cluster.untilNodes(first, 'a manager to be unreachable', (nodes) =>
    nodes.some((node) => node.id === third?.id && !node.isReachable),
  )

  const demoted = cluster.updateNode(first, second?.id ?? '', { Role: 'worker' })

  await expect(demoted).rejects.toThrow(/quorum/)
  await expect(cluster.call(first, 'POST', '/swarm/leave')).rejects.toThrow(
    '503 You are attempting',
  )
  await expect(cluster.call(first, 'DELETE', `/nodes/${second?.id}`)).rejects.toThrow(
    /is a cluster manager and is a member of the raft cluster/,
  )
  await cluster.start(cluster.host(3))
  await cluster.untilReady(first, 4)
})

test('a worker that leaves is down, can be removed, and can join again', async () => {
  const { id } = await cluster.nodeOf(first, worker)
  await cluster.createService(first, { name: 'left', replicas: 4 })
  await cluster.untilRunning(first, 'left', 4)
  await expect(cluster.call(first, 'DELETE', `/nodes/${id}`)).rejects.toThrow(/is not down/)

  await cluster.call(worker, 'POST', '/swarm/leave')
  await cluster.untilNodes(first, 'the node to be down', (nodes) =>
    nodes.some((node) => node.id === id && node.state === 'down'),
  )
  const remaining = await cluster.listContainers(worker)
  await cluster.call(first, 'DELETE', `/nodes/${id}`)

  expect(remaining.size).toBe(0)
  const tasks = await cluster.untilRunning(first, 'left', 4)
  expect(tasks.some((task) => task.nodeId === id)).toBe(false)
  expect((await cluster.listNodes(first)).map((node) => node.id)).not.toContain(id)
  const { worker: token } = await joinTokens(cluster, first)
  await cluster.call(worker, 'POST', '/swarm/join', {
    RemoteAddrs: [`${first.address}:2377`],
    JoinToken: token,
  })
  await cluster.untilReady(first, 4)
  expect((await cluster.nodeOf(first, worker)).id).not.toBe(id)
  await remove('left')
})

/**
 * Returns the numbers that the task printed, one per line. They are read directly from the log
 * files written by the keeper, the daemon's helper process.
 */
function listLines(host: Host, taskId: string): readonly number[] {
  const directory = join(openHostPaths(host.stateDirectory).logDirectory, taskId)
  const lines = textOf(readLogPieces(directory)).split('\n').slice(0, -1)
  return lines.map((line) => Number(line.split(' ')[1]))
}

async function keeperPid(host: Host): Promise<number> {
  const paths = openHostPaths(host.stateDirectory)
  const observer = new KeeperClient({ paths, log: silentLog, launch: () => undefined })
  try {
    return await observer.pid()
  } finally {
    observer.close()
  }
}

function containerdPid(host: Host): number {
  const { runDirectory } = openHostPaths(host.stateDirectory)
  return Number(JSON.parse(readFileSync(join(runDirectory, 'containerd.json'), 'utf8')).pid)
}
