/**
 * Tests hosts that lose their connection to the managers, with real daemons and processes
 * (docs/disconnect.md). The tests ask the kernel which processes are actually running. They cover
 * two kinds of tasks:
 * - Tasks that must never run at the same time as their replacements. Their agent stops them after
 *   a timeout, before the replacements start. If the daemon hangs, the keeper does that.
 * - Tasks that keep running while the managers replace them. These tasks are reinstated when the
 *   host reconnects.
 *
 * `agent/fence.test.ts` and `manager/orchestrator/lost-tasks.test.ts` test the exact times.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { KEEPER_LAG_MS } from '../../agent/fence-times.ts'
import { type Host, sleep } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { FenceFiles } from '../../node/io/fence-files.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { findKeeperPid } from '../../node/keeper/launch.ts'
import { asJson, type Cluster, isGone, openCluster, serviceSpec, type TaskView } from './cluster.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 120_000
const SECOND = 1_000_000_000
const STOP_AFTER_MS = 10_000
/**
 * How long the managers wait after a node is down before they replace its task that must never run
 * twice. This gives the agent time to notice and stop the task itself.
 */
const FENCE_MS = 25_667
/** The managers mark a node as down this long after its last heartbeat. */
const DOWN_MS = 10_000
/** The daemons read their clocks once per turn of the main loop, and round them. */
const CLOCK_ERROR_MS = 500

const ANNOUNCER = join(import.meta.dirname, '../../node/announce-restart/main.ts')
const DEAF = ['sh', '-c', 'trap "" TERM; exec sleep 1000']

type Begun = { readonly task: TaskView; readonly host: Host }

let cluster: Cluster
let first: Host
let writer: Begun
let restarted: Begun
let shard: Begun
let stuck: Begun

// The tests mostly wait, so they run at the same time. Each has a worker of its own. The manager
// accepts tasks only after they have all begun, so it gets just the replacements.
beforeAll(async () => {
  cluster = await openCluster(19, { hosts: 5, managers: 1, runtime: 'process' })
  first = cluster.host(1)
  const { id } = await cluster.nodeOf(first, first)
  await cluster.updateNode(first, id, { Availability: 'pause' })
  const fenced = { StopAfter: STOP_AFTER_MS * 1e6 }
  writer = await begin('writer', cluster.host(2), fenced)
  restarted = await begin('restarted', cluster.host(3), fenced)
  shard = await begin('shard', cluster.host(4), { LostAfter: 5 * SECOND, Keep: 'original' })
  stuck = await begin('stuck', cluster.host(5), fenced, DEAF)
  await cluster.updateNode(first, id, { Availability: 'active' })
})

afterAll(() => cluster.close())

/** Creates a service with one task, which can run only on this worker or on the manager. */
async function begin(
  name: string,
  host: Host,
  disconnect: object,
  command?: readonly string[],
): Promise<Begun> {
  const others = cluster.hosts.filter((other) => other !== host && other !== first)
  const spec = serviceSpec({
    name,
    ...(command && { command }),
    constraints: others.map((other) => `node.hostname!=${other.name}`),
  })
  const template = { ...asJson(spec['TaskTemplate']), Disconnect: disconnect }
  await cluster.call(first, 'POST', '/services/create', { ...spec, TaskTemplate: template })
  const [task] = await cluster.untilRunning(first, name, 1)
  if (task?.nodeId !== (await cluster.nodeOf(first, host)).id)
    throw new Error(`${name} does not run on ${host.name}`)
  return { task, host }
}

async function reconnect(host: Host): Promise<void> {
  cluster.setLink(host, true)
  await cluster.untilNodes(first, `${host.name} to be ready`, (nodes) =>
    nodes.some(({ hostname, state }) => hostname === host.name && state === 'ready'),
  )
}

async function end(name: string, tasks: readonly TaskView[]): Promise<void> {
  await cluster.call(first, 'DELETE', `/services/${name}`)
  await waitFor(`the tasks of ${name} to go`, WAIT_MS, async () =>
    tasks.every(({ pid }) => isGone(pid)) ? true : undefined,
  )
}

/** Polls until the task's replacement is running. */
async function untilReplaced(name: string, task: TaskView): Promise<TaskView> {
  return waitFor(`a replacement of ${task.id}`, WAIT_MS, async () => {
    const tasks = await cluster.listTasks(first, name)
    const replacement = tasks.find(({ id, pid }) => id !== task.id && pid !== 0)
    return replacement !== undefined && !isGone(replacement.pid) ? replacement : undefined
  })
}

test.concurrent('a fenced task is stopped by its host before its replacement runs', async () => {
  const { task, host } = writer
  const wasLiving = !isGone(task.pid)
  const askedMs = performance.now()
  const contactMs = askedMs - 1_000 * (await cluster.metric(host, 'agent_contact_age_seconds'))

  cluster.setLink(host, false)
  const stopping = waitFor('the container to be stopped', WAIT_MS, async () =>
    isGone(task.pid) ? performance.now() : undefined,
  )
  const replacement = await untilReplaced('writer', task)
  const hadEnded = isGone(task.pid)
  const replacedMs = performance.now()
  const goneMs = await stopping
  await reconnect(host)
  const fenced = await waitFor('the host to report the end of its task', WAIT_MS, async () =>
    (await cluster.listTasks(first, 'writer')).find(
      ({ id, state }) => id === task.id && state !== 'running',
    ),
  )

  expect({ wasLiving, hadEnded }).toEqual({ wasLiving: true, hadEnded: true })
  // Both waits count from the last heartbeat, which was sent at `contactMs` or later.
  expect(goneMs - contactMs).toBeGreaterThan(STOP_AFTER_MS - CLOCK_ERROR_MS)
  expect(replacedMs - contactMs).toBeGreaterThan(DOWN_MS + FENCE_MS - CLOCK_ERROR_MS)
  expect(isGone(replacement.pid)).toBe(false)
  expect(await cluster.untilRunning(first, 'writer', 1)).toMatchObject([{ id: replacement.id }])
  expect(fenced).toMatchObject({
    state: 'failed',
    error: 'task: no manager was reached for 10s',
  })
  await end('writer', [task, replacement])
})

test.concurrent('a daemon that restarts while disconnected stops it without a manager', async () => {
  const { task, host } = restarted

  cluster.setLink(host, false)
  await cluster.end(host, 'SIGKILL')
  // Without its leases, the keeper does not stop the task meanwhile.
  new FenceFiles(openHostPaths(host.stateDirectory).runDirectory).writeLeases([])
  // The daemon must be down for longer than the task's limit.
  await sleep(STOP_AFTER_MS + 1_000)
  const before = isGone(task.pid)
  const logged = cluster.readLog(host).length
  // A start also connects the host, so the link is cut again before the daemon can use it.
  const starting = cluster.start(host)
  cluster.setLink(host, false)
  await starting
  await waitFor('the container to be stopped', WAIT_MS, async () => isGone(task.pid) || undefined)
  const said = cluster.readLog(host).slice(logged)
  await reconnect(host)

  expect(before).toBe(false)
  expect(said).toContain('stopping the task because no manager could be reached')
  expect(said).not.toContain('session started')
  await end('restarted', [task])
})

test.concurrent('a restarted keeper kills the fenced task of a daemon that hangs', async () => {
  const { task, host } = stuck
  const askedMs = performance.now()
  const contactMs = askedMs - 1_000 * (await cluster.metric(host, 'agent_contact_age_seconds'))
  const keeperPid = defined(findKeeperPid(openHostPaths(host.stateDirectory)), 'a keeper runs')

  process.kill(host.pid, 'SIGSTOP')
  process.kill(keeperPid, 'SIGKILL')
  const stopping = waitFor('the task to be killed', WAIT_MS, async () =>
    isGone(task.pid) ? performance.now() : undefined,
  )
  const replacement = await untilReplaced('stuck', task)
  const hadEnded = isGone(task.pid)
  process.kill(host.pid, 'SIGCONT')
  const fenced = await waitFor('the host to report the end of its task', WAIT_MS, async () =>
    (await cluster.listTasks(first, 'stuck')).find(
      ({ id, state }) => id === task.id && state !== 'running',
    ),
  )

  expect(hadEnded).toBe(true)
  expect((await stopping) - contactMs).toBeGreaterThan(STOP_AFTER_MS)
  expect(fenced).toMatchObject({ state: 'failed', error: 'task: no manager was reached for 10s' })
  await end('stuck', [task, replacement])
})

test.concurrent('an unfenced task keeps running, and gets its slot back with Keep: original', async () => {
  const { task, host } = shard

  cluster.setLink(host, false)
  const replacement = await untilReplaced('shard', task)
  const isLiving = !isGone(task.pid)
  cluster.setLink(host, true)
  await waitFor('the replacement to end', WAIT_MS, async () => isGone(replacement.pid) || undefined)

  expect(isLiving).toBe(true)
  expect(isGone(task.pid)).toBe(false)
  const [kept] = await cluster.untilRunning(first, 'shard', 1)
  expect(kept?.id).toBe(task.id)
  await end('shard', [task, replacement])
})

test('fenced tasks outlast slow restarts of the only manager and of a broken daemon', async () => {
  const fenced = { StopAfter: STOP_AFTER_MS * 1e6 }
  const broken = cluster.host(3)
  const own = await begin('own', first, fenced)
  const { id } = await cluster.nodeOf(first, first)
  await cluster.updateNode(first, id, { Availability: 'pause' })
  const others = [await begin('near', cluster.host(2), fenced), await begin('old', broken, fenced)]
  const words = [
    `--net=/proc/${broken.pid}/ns/net`,
    process.execPath,
    ANNOUNCER,
    `${broken.pid}`,
    '120',
  ]
  const announcer = spawn('nsenter', words, { stdio: ['ignore', 'pipe', 'inherit'] })
  await once(announcer.stdout, 'data')

  await Promise.all([once(announcer, 'exit'), cluster.end(broken, 'SIGKILL')])
  await cluster.end(first, 'SIGTERM')
  // The daemons must be down for longer than the keeper would wait.
  await sleep(STOP_AFTER_MS + KEEPER_LAG_MS)
  await Promise.all([cluster.start(first), cluster.start(broken)])
  await cluster.untilNodes(first, 'all nodes to be ready', (nodes) =>
    nodes.every(({ state }) => state === 'ready'),
  )

  expect([own, ...others].map(({ task }) => isGone(task.pid))).toEqual([false, false, false])
})
