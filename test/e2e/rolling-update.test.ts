/**
 * Tests a rolling update while the leader is killed repeatedly (docs/updates.md). The service
 * has 12 replicas that stop slowly, and the update replaces three at a time. These limits must hold
 * at every moment:
 * - With `stop-first`, at most three slots have no container, or one that is stopping.
 * - With `start-first`, at most three slots have two containers.
 *
 * The test checks them against the kernel's process list and against the task states that the
 * managers report.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { callApi } from '../../deploy/quickstart/api.ts'
import { sleep } from '../../deploy/quickstart/cluster.ts'
import { asJson, asList, type Cluster, openCluster, serviceSpec } from './cluster.ts'
import { slowDownHeartbeats } from './skipped-nodes.ts'
import { waitFor } from './waits.ts'

const REPLICAS = 12
const PARALLELISM = 3
const LEADER_LIVES_MS = 3_000
const DEAD_MS = 1_000
const UPDATE_MS = 180_000
const SECOND = 1_000_000_000
const LAST_COMMAND = 'sleep 2'
/** A shell command that exits two seconds after SIGTERM. */
const SLOW_END = `trap "${LAST_COMMAND}; exit 0" TERM; while :; do sleep 1000 & wait; done`

const ENDED = new Set(['complete', 'shutdown', 'failed', 'rejected', 'orphaned', 'remove'])

let cluster: Cluster

beforeAll(async () => {
  cluster = await openCluster(12, { hosts: 3, managers: 3 })
  // A daemon that restarts slowly must not count as down, because its tasks would be replaced too.
  await slowDownHeartbeats(cluster)
})

afterAll(() => cluster.close())

/** The ids of the tasks that have processes, and of those among them that have got SIGTERM. */
type Look = Readonly<Record<'living' | 'stopping', ReadonlySet<string>>>

/** Finds the tasks by the test machine's cgroups. */
function lookAtProcesses(): Look {
  const [living, stopping] = [new Set<string>(), new Set<string>()]
  for (const pid of readdirSync('/proc')) {
    if (!/^\d+$/.test(pid)) continue
    try {
      const cgroup = readFileSync(`/proc/${pid}/cgroup`, 'utf8')
      const [, id] = /\/tsswarm\/\w+\/(\w{25})$/m.exec(cgroup) ?? []
      if (id === undefined) continue
      living.add(id)
      const command = readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' ')
      if (command.trim() === LAST_COMMAND) stopping.add(id)
    } catch {
      // Skip processes that exited after /proc was listed.
    }
  }
  return { living, stopping }
}

/**
 * The result of sampling a service's tasks.
 * - `down`: the peak number of slots without a running task
 * - `extra`: the peak number of tasks beyond one per slot
 * - `looks`: the number of samples
 */
type Count = { readonly down: number; readonly extra: number; readonly looks: number }

/**
 * Counts empty slots, and tasks beyond one per slot. `serving` has the slots of running tasks.
 * `present` has those of starting, running and stopping tasks.
 */
function countSlots(serving: readonly number[], present: readonly number[]): Count {
  return {
    down: REPLICAS - new Set(serving).size,
    extra: present.length - new Set(present).size,
    looks: 1,
  }
}

function mostOf(counts: readonly Count[]): Count {
  return {
    down: Math.max(...counts.map(({ down }) => down)),
    extra: Math.max(...counts.map(({ extra }) => extra)),
    looks: counts.length,
  }
}

/**
 * Repeatedly counts the tasks in each slot of a service, until `stop` is called. One count comes
 * from the machine's process list, and another from the managers.
 */
class Watch {
  readonly #service: string
  readonly #slots: Map<string, number> = new Map()
  readonly #looks: Look[] = []
  readonly #said: Count[] = []
  readonly #done: Promise<unknown>
  #isOver = false

  constructor(service: string) {
    this.#service = service
    this.#done = Promise.all([this.#look(), this.#ask()])
  }

  /**
   * Stops sampling. Returns the peak numbers of empty slots and of tasks beyond one per slot. The
   * field `runs` is based on the machine's process list. The field `said` is based on the managers'
   * replies.
   */
  async stop(): Promise<{ readonly runs: Count; readonly said: Count }> {
    this.#isOver = true
    await this.#done
    const toSlots = (ids: Iterable<string>) => [...ids].flatMap((id) => this.#slots.get(id) ?? [])
    const runs = this.#looks.map(({ living, stopping }) =>
      countSlots(toSlots([...living].filter((id) => !stopping.has(id))), toSlots(living)),
    )
    return { runs: mostOf(runs), said: mostOf(this.#said) }
  }

  async #look(): Promise<void> {
    while (!this.#isOver) {
      this.#looks.push(lookAtProcesses())
      await sleep(50)
    }
  }

  async #ask(): Promise<void> {
    const filters = encodeURIComponent(JSON.stringify({ service: [this.#service] }))
    const path = `/tasks?consistency=stale&filters=${filters}`
    for (let at = 0; !this.#isOver; at++) {
      const { socket = '' } = cluster.hosts[at % cluster.hosts.length] ?? {}
      const answer = await callApi({ socket, path, timeoutMs: 30_000 }).catch(() => undefined)
      if (answer?.status === 200) this.#note(asList(answer.body))
      await sleep(50)
    }
  }

  #note(tasks: readonly Readonly<Record<string, unknown>>[]): void {
    const [serving, present]: [number[], number[]] = [[], []]
    for (const task of tasks) {
      const slot = Number(task['Slot'])
      const state = String(asJson(task['Status'])['State'])
      const isWanted = task['DesiredState'] === 'running'
      this.#slots.set(String(task['ID']), slot)
      if (state === 'running' && isWanted) serving.push(slot)
      if (state === 'running' || (isWanted && !ENDED.has(state))) present.push(slot)
    }
    // Ignore an empty task list. A manager that has just started might not have replicated the
    // service yet.
    if (tasks.length > 0) this.#said.push(countSlots(serving, present))
  }
}

/** Kills the leader every three seconds and restarts it one second later. */
class Killer {
  #isOver = false
  readonly #done: Promise<number>

  constructor() {
    this.#done = this.#kill()
  }

  /** Stops killing leaders and waits until all daemons are running. Returns the number of kills. */
  stop(): Promise<number> {
    this.#isOver = true
    return this.#done
  }

  async #kill(): Promise<number> {
    for (let count = 0; ; count++) {
      const until = performance.now() + LEADER_LIVES_MS
      while (performance.now() < until && !this.#isOver) await sleep(20)
      if (this.#isOver) return count
      const leader = await cluster.leader()
      await cluster.end(leader, 'SIGKILL')
      await sleep(DEAD_MS)
      await cluster.start(leader)
    }
  }
}

async function findStatus(service: string): Promise<string | undefined> {
  for (const { socket } of cluster.hosts) {
    const path = `/services/${service}`
    const answer = await callApi({ socket, path, timeoutMs: 30_000 }).catch(() => undefined)
    if (answer?.status !== 200) continue
    return String(asJson(asJson(answer.body)['UpdateStatus'])['State'])
  }
  return undefined
}

/** Updates the service and waits until the update is completed. */
async function update(name: string): Promise<void> {
  await cluster.updateService(cluster.host(1), name, (was) => ({
    ...was,
    TaskTemplate: { ...asJson(was['TaskTemplate']), ForceUpdate: 1 },
  }))
  await waitFor('the update to be completed', UPDATE_MS, async () =>
    (await findStatus(name)) === 'completed' ? true : undefined,
  )
}

test.each([
  ['stop-first', { down: PARALLELISM, extra: 0 }],
  ['start-first', { down: 0, extra: PARALLELISM }],
] as const)('a %s update finishes whoever leads, within its parallelism', async (Order, most) => {
  const name = Order
  const spec = serviceSpec({ name, replicas: REPLICAS, command: ['sh', '-c', SLOW_END] })
  const UpdateConfig = { Parallelism: PARALLELISM, Monitor: 2 * SECOND, Order }
  await cluster.call(cluster.host(1), 'POST', '/services/create', { ...spec, UpdateConfig })
  const before = await cluster.untilRunning(cluster.host(1), name, REPLICAS)
  const watch = new Watch(name)
  const killer = new Killer()

  await update(name).finally(() => killer.stop())
  const kills = await killer.stop()
  const after = await cluster.untilRunning(cluster.host(1), name, REPLICAS)
  const { runs, said } = await watch.stop()

  expect(kills).toBeGreaterThanOrEqual(2)
  expect(after.filter(({ id }) => before.some((task) => task.id === id))).toEqual([])
  expect(runs.down, `of ${runs.looks} looks`).toBeLessThanOrEqual(most.down)
  expect(runs.extra, `of ${runs.looks} looks`).toBeLessThanOrEqual(most.extra)
  expect(said.down, `of ${said.looks} answers`).toBeLessThanOrEqual(most.down)
  expect(said.extra, `of ${said.looks} answers`).toBeLessThanOrEqual(most.extra)
  // The test must have seen the update reach its parallelism limit. This shows that the test polls
  // the tasks often enough to catch an update that exceeds the limit.
  expect(Order === 'stop-first' ? runs.down : runs.extra).toBe(PARALLELISM)
  await cluster.insist(cluster.host(1), 'DELETE', `/services/${name}`)
})
