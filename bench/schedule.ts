/**
 * Benchmarks the scheduler: `npm run bench -- schedule [SCENARIO…] [times N] [writer]`. It measures
 * the time to assign all pending tasks to nodes, including the initial read of the store.
 *
 * The scheduler runs in `ControlLoops`, as on a real leader. Each scheduling round writes one log
 * entry, and the benchmark reads the store's change events. The `writer` option adds the leader's
 * other work, such as encoding and decoding log entries. Hashing the state is timed separately.
 *
 * Each sample runs in its own process, after a warm-up run that is reported separately. The
 * references are stored times of SwarmKit's own benchmarks. A fair ratio needs both programs in one
 * sitting, as in docs/contributing/benchmarks.md.
 */
import { spawnSync } from 'node:child_process'
import { newId } from '../lib/id.ts'
import { newSeededRandom } from '../lib/random.ts'
import { ControlLoops } from '../manager/control-loops.ts'
import { newLoops } from '../manager/handlers.ts'
import { newTaskId } from '../manager/model/task.ts'
import type { Change } from '../manager/store/change.ts'
import { decodeEntry, encodeEntry, newEntry } from '../manager/store/entry.ts'
import { Store } from '../manager/store/store.ts'
import { decodeNode, decodeTask, encodeNode, encodeTask, type Task } from '../proto/gen/objects.ts'
import { emptyAnnotations, type TaskSpec } from '../proto/gen/specs.ts'
import { node, service, task } from '../test/build.ts'
import { medianOf, printFigures } from './report.ts'
import { batchesOf } from './store/world.ts'

type Scenario = {
  readonly name: string
  readonly nodes: number
  readonly tasks: number
  readonly tasksPerService: number
  /** Whether the tasks have a placement constraint, which half of the nodes satisfy. */
  readonly hasConstraint: boolean
  /** How long SwarmKit takes for this scenario, in milliseconds. */
  readonly referenceMs: number
  readonly mustMs: number
}

const SCENARIOS: readonly Scenario[] = [
  scenario('single', { nodes: 1_000, tasksPerService: 1, referenceMs: 8_500, mustMs: 900 }),
  scenario('grouped', { nodes: 1_000, tasksPerService: 100, referenceMs: 5_400, mustMs: 600 }),
  scenario('constraint', {
    nodes: 5_000,
    tasksPerService: 1,
    hasConstraint: true,
    referenceMs: 32_000,
    mustMs: 2_000,
  }),
  scenario('large', {
    nodes: 100_000,
    tasks: 1_000_000,
    tasksPerService: 100,
    referenceMs: 125_000,
    mustMs: 30_000,
  }),
]

const MIB = 2 ** 20
const ENTRY = 2_000
const WALL_MS = 1_700_000_000_000
const HEAP_MIB = 3_600
/**
 * The maximum number of nodes in the run that warms up V8. A larger scenario is scaled down for the
 * warm-up, but is measured at its full size.
 */
const WARM_NODES = 5_000
const WARM_TASKS = 100_000

/** The result of one sample, which runs in its own process. */
type Found = Measured & {
  /** The duration of the scheduler's first run in this process. */
  readonly firstMs: number
}

type Measured = {
  readonly ms: number
  /**
   * The CPU time that the main thread spent scheduling the tasks. Unlike elapsed time, CPU time is
   * barely affected by other programs on this machine.
   */
  readonly cpuMs: number
  /**
   * The CPU time spent hashing the cluster state after all tasks are assigned. It is not included
   * in `cpuMs`.
   */
  readonly digestMs: number
  readonly roundsMs: readonly number[]
  readonly rssMib: number
}

export function run(args: readonly string[]): void {
  if (args[0] === 'once') {
    const each = findScenario(args[1] ?? '')
    const isWhole = args.includes('writer')
    const nodes = Math.min(each.nodes, WARM_NODES)
    const first = measure({ ...each, nodes, tasks: Math.min(each.tasks, WARM_TASKS) }, isWhole)
    const found: Found = { ...measure(each, isWhole), firstMs: first.ms }
    process.stdout.write(JSON.stringify(found))
    return
  }
  const at = args.indexOf('times')
  const times = at < 0 ? 3 : Number(args[at + 1])
  const names = new Set(args.filter((arg) => SCENARIOS.some(({ name }) => name === arg)))
  for (const each of SCENARIOS)
    if (names.size === 0 || names.has(each.name)) report(each, times, args.includes('writer'))
}

function report(each: Scenario, times: number, isWhole: boolean): void {
  const { name, nodes, tasks, tasksPerService, hasConstraint, referenceMs, mustMs } = each
  const found = Array.from({ length: times }, () => spawn(name, isWhole))
  const reference = isWhole ? undefined : referenceMs
  const rounds = found.flatMap(({ roundsMs }) => roundsMs).sort((a, b) => a - b)
  const services = tasksPerService === 1 ? 'one-task services' : `services of ${tasksPerService}`
  const title = `${name}: ${nodes} nodes, ${tasks} tasks in ${services}`
  printFigures(`${title}${hasConstraint ? ', with a constraint' : ''}`, [
    {
      name: `pending to assigned (must ${mustMs}, aim ${mustMs / 2})`,
      unit: 'ms',
      samples: found.map(({ ms }) => ms),
      reference,
    },
    {
      name: 'first run in a process',
      unit: 'ms',
      samples: found.map(({ firstMs }) => firstMs),
    },
    { name: 'CPU time', unit: 'ms', samples: found.map(({ cpuMs }) => cpuMs) },
    { name: 'for one task', unit: 'µs', samples: found.map(({ cpuMs }) => (cpuMs * 1e3) / tasks) },
    {
      name: 'digest, afterwards',
      unit: 'ms',
      samples: found.map(({ digestMs }) => digestMs),
    },
    { name: 'a round of the scheduler, median', unit: 'ms', samples: [medianOf(rounds)] },
    {
      name: 'a round of the scheduler, p99.9',
      unit: 'ms',
      samples: [rounds[Math.floor(rounds.length * 0.999)] ?? 0],
    },
    { name: 'memory of the process', unit: 'MiB', samples: found.map(({ rssMib }) => rssMib) },
  ])
}

function spawn(name: string, isWhole: boolean): Found {
  const child = spawnSync(
    process.execPath,
    [
      `--max-old-space-size=${HEAP_MIB}`,
      '--expose-gc',
      ...[`${import.meta.dirname}/main.ts`, 'schedule', 'once', name],
      ...(isWhole ? ['writer'] : []),
    ],
    { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'], maxBuffer: 64 * MIB },
  )
  if (child.status !== 0) throw new Error(`scenario ${name} ended with ${child.status}`)
  const found: Found = JSON.parse(child.stdout)
  return found
}

/** Creates a store with the scenario's nodes and pending tasks, and runs the scheduler once. */
function measure(each: Scenario, isWhole: boolean): Measured {
  const store = newWorld(each)
  const loops = new ControlLoops(newLoops().filter(({ name }) => name === 'scheduler'))
  const subscription = store.feed.subscribe({ eventsMax: 10 * ENTRY })
  const working = isWhole ? store.working() : undefined
  const random = newSeededRandom('bench/schedule')
  const roundsMs: number[] = []
  let assigned = 0
  globalThis.gc?.()
  const began = performance.now()
  const cpuBegan = process.threadCpuUsage()
  for (;;) {
    const roundBegan = performance.now()
    const ran = loops.runNext({
      view: working?.view ?? store.view(),
      now: 2_000,
      wallMs: WALL_MS,
      random,
    })
    roundsMs.push(performance.now() - roundBegan)
    if (ran === undefined) break
    for (const part of batchesOf(ran.outcome.changes, ENTRY)) {
      working?.apply(part)
      commit(store, working?.takeChanges() ?? part, isWhole)
    }
    loops.noteChanges(ran.outcome.changes, ran.name)
    for (const delivery of subscription.drain())
      if (delivery.kind === 'entry') assigned += delivery.events.length
  }
  const ms = performance.now() - began
  const cpuMs = threadMs(cpuBegan)
  const digestBegan = process.threadCpuUsage()
  store.digest()
  const digestMs = threadMs(digestBegan)
  if (assigned !== each.tasks) throw new Error(`${assigned} of ${each.tasks} tasks were assigned`)
  return { ms, cpuMs, digestMs, roundsMs, rssMib: process.resourceUsage().maxRSS / 1024 }
}

function threadMs(began: NodeJS.CpuUsage): number {
  const { user, system } = process.threadCpuUsage(began)
  return (user + system) / 1000
}

function commit(store: Store, changes: readonly Change[], isWhole: boolean): void {
  const stamp = { timeMs: 2_000, wallMs: WALL_MS }
  const index = store.view().index + 1
  const entry = isWhole ? decodeEntry(encodeEntry(changes, stamp)) : newEntry(changes, stamp)
  store.apply(index, entry)
}

function newWorld(each: Scenario): Store {
  const random = newSeededRandom(`bench/schedule/${each.name}`)
  const store = new Store()
  const create = (changes: readonly Change[]): void => {
    for (const part of batchesOf(changes, ENTRY))
      store.apply(store.view().index + 1, newEntry(part, { timeMs: 1_000, wallMs: WALL_MS }))
  }
  create(
    Array.from({ length: each.nodes }, (_, i): Change => {
      const labels = new Map([['zone', i % 2 === 0 ? 'a' : 'b']])
      const id = newId(random)
      const made = node({
        id,
        status: { state: 'ready' },
        spec: { annotations: { labels } },
        description: { resources: { nanoCpus: 64e9, memoryBytes: 2 ** 38 } },
      })
      return { kind: 'create', table: 'nodes', object: decodeNode(encodeNode(made)) }
    }),
  )
  for (let made = 0; made < each.tasks;) {
    const changes: Change[] = []
    while (changes.length < ENTRY && made < each.tasks) {
      const count = Math.min(each.tasksPerService, each.tasks - made)
      changes.push(...newService(newId(random), count, each.hasConstraint, random))
      made += count
    }
    create(changes)
  }
  return store
}

function newService(
  id: string,
  count: number,
  hasConstraint: boolean,
  random: Parameters<typeof newId>[0],
): readonly Change[] {
  const { spec, base } = hasConstraint ? CONSTRAINED : PLAIN
  const serviceAnnotations = { ...emptyAnnotations, name: id }
  const ofService = { ...base, serviceId: id, serviceAnnotations, spec, specVersion: 1 }
  return Array.from({ length: count }, (_, i): Change => {
    const made = { ...ofService, id: newTaskId(id, random), slot: i + 1 }
    // Encode and decode each task, as a real manager does. Otherwise the tasks would share nested
    // objects, and their memory layout would be unrealistic.
    return { kind: 'create', table: 'tasks', object: decodeTask(encodeTask(made)) }
  })
}

function newPattern(constraints: readonly string[]): {
  readonly spec: TaskSpec | undefined
  readonly base: Task
} {
  const { spec } = service({ spec: { task: { placement: { constraints } } } })
  return { spec: spec?.task, base: task({ status: { state: 'pending' } }) }
}

const PLAIN = newPattern([])
const CONSTRAINED = newPattern(['node.labels.zone==a'])

function scenario(name: string, given: Partial<Scenario>): Scenario {
  return {
    name,
    nodes: 0,
    tasks: 100_000,
    tasksPerService: 1,
    hasConstraint: false,
    referenceMs: 0,
    mustMs: 0,
    ...given,
  }
}

function findScenario(name: string): Scenario {
  const found = SCENARIOS.find((each) => each.name === name)
  if (found === undefined) throw new Error(`no scenario ${name}`)
  return found
}
