/**
 * Runs one simulator seed. It forms a cluster, runs clients and faults, heals the cluster, and
 * checks that it converges in bounded time. The result contains any violations and the events
 * leading up to them.
 */
import { CLUSTER_VERSION, OLDEST_VERSION } from '../../manager/model/cluster-version.ts'
import { selectRelevant } from './checkers/relevant.ts'
import { converge } from './converge.ts'
import { chooseCore } from './core.ts'
import type { Line } from './coverage.ts'
import { Chaos } from './faults/chaos.ts'
import { isVolumeSeed } from './volumes/seeds.ts'
import { Workload } from './workload.ts'
import { World } from './world.ts'

const FORMING_MS = 20_000
const CHAOS_MS = 600_000
/**
 * A run must include at least `OPERATIONS_MIN` client operations and `FAULTS_MIN` faults. Otherwise
 * it proves too little, so it fails.
 */
const OPERATIONS_MIN = 300
const FAULTS_MIN = 20
/** A run about volumes has this many times fewer of both, because a failover takes a minute. */
const VOLUMES_SLOWER = 3
/**
 * The maximum duration of the fault phase. It ends sooner once the minimum numbers of operations
 * and faults are reached.
 */
const CHAOS_MAX_MS = 1_500_000
const OPERATION_EVERY_MS = 1_500
const QUIET_STEP_MS = 2_000
/** Every call between nodes completes or times out within this time. */
const CALLS_END_MS = 22_000
const CORE_MAX_MS = 80_000

/**
 * The number of recent trace lines to keep. A violation report shows up to `EVENTS_SHOWN` of them.
 */
const EVENTS_KEPT = 4_000
const EVENTS_SHOWN = 60

export type RunOutcome = {
  readonly seed: number
  readonly violations: readonly string[]
  readonly hash: string
  readonly recent: readonly string[]
  readonly summary: string
  readonly reached: ReadonlyMap<Line, number>
  readonly simulatedMs: number
}

/**
 * Runs a seed. The result contains a hash of the trace, which must be the same every time the seed
 * runs.
 */
export function runSeed(seed: number, onTrace?: (line: string) => void): RunOutcome {
  const { stackTraceLimit } = Error
  // Disable stack traces unless the run is traced. A run creates many errors for refused requests,
  // and capturing their stacks would dominate the run time.
  if (onTrace === undefined) Error.stackTraceLimit = 0
  try {
    return run(seed, onTrace)
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}

function run(seed: number, onTrace: ((line: string) => void) | undefined): RunOutcome {
  const world = new World(seed, onTrace)
  const workload = new Workload(world, isVolumeSeed(seed))
  chooseOrigin(world)
  form(world)
  world.run(FORMING_MS)
  const chaos = new Chaos(world, isVolumeSeed(seed))
  play(world, workload, chaos)
  if (world.random.split('core').integer(2) === 0) findCore(world)
  chaos.heal()
  converge(world, workload)
  return {
    seed,
    violations: world.violations,
    hash: world.hash,
    recent: selectRelevant(world.recent(EVENTS_KEPT), world.violations, EVENTS_SHOWN),
    summary: summarize(world, workload, chaos),
    reached: world.coverage,
    simulatedMs: world.schedule.nowMs,
  }
}

function summarize(world: World, workload: Workload, chaos: Chaos): string {
  const { counts } = world.checkers
  const faults = [...chaos.counts].map(([name, count]) => `${name} ${count}`).join(', ')
  return (
    `${world.nodes.size} nodes, ${counts.elections} elections, ${counts.committed} entries, ` +
    `${workload.counts.acknowledged}/${workload.counts.asked} writes acknowledged, ` +
    `${counts.snapshotsInstalled} snapshots installed, ${counts.tornTails} torn tails; ${faults}`
  )
}

/** Lets some clusters begin with the previous version, and upgrades their nodes while tasks run. */
function chooseOrigin(world: World): void {
  const random = world.random.split('origin')
  const clusterVersion = random.integer(4) === 0 ? OLDEST_VERSION : CLUSTER_VERSION
  world.origin = { clusterVersion, isProduction: random.integer(2) === 0 }
  const upgradeNext = (): void => {
    const old = [...world.nodes.values()].filter(({ version }) => version < CLUSTER_VERSION)
    const node = old[random.integer(Math.max(1, old.length))]
    if (node === undefined || world.isHealed) return
    node.version = CLUSTER_VERSION
    if (node.isUp) world.restartLater(node)
    node.crash('all')
    world.schedule.after(random.integer(20_000), upgradeNext)
  }
  world.schedule.after(FORMING_MS + 30_000 + random.integer(60_000), upgradeNext)
}

/**
 * Forms a cluster of one, three or five managers and up to three workers. A run about volumes has
 * three or four nodes.
 */
function form(world: World): void {
  const random = world.random.split('form')
  const isSmall = isVolumeSeed(world.seed)
  const managers = (isSmall ? [1, 1, 1, 3, 3] : [1, 3, 3, 3, 5])[random.integer(5)] ?? 3
  const workers = isSmall ? 3 - managers + random.integer(2) : random.integer(4)
  world.init('m1')
  for (let n = 2; n <= managers; n++)
    world.schedule.after(3_000 + n * 500, () => world.join(`m${n}`, 'manager'))
  for (let n = 1; n <= workers; n++)
    world.schedule.after(3_000 + n * 300, () => world.join(`w${n}`, 'worker'))
}

/**
 * Injects faults and sends client requests for the planned duration. This phase is extended if
 * there were too few requests or faults.
 */
function play(world: World, workload: Workload, chaos: Chaos): void {
  const random = world.random.split('play')
  const slower = isVolumeSeed(world.seed) ? VOLUMES_SLOWER : 1
  const mean = (ms: number): number => -ms * slower * Math.log(1 - random.fraction())
  let isOver = false
  const client = (): void => {
    if (isOver) return
    workload.next()
    world.schedule.after(mean(OPERATION_EVERY_MS), client)
  }
  const fault = (): void => {
    if (isOver) return
    chaos.next()
    world.schedule.after(mean(world.rates.faultEveryMs), fault)
  }
  const peers = (): void => {
    world.refreshPeers()
    world.schedule.after(250, peers)
  }
  client()
  fault()
  peers()
  const isEnough = (): boolean =>
    workload.counts.asked >= OPERATIONS_MIN / slower && chaos.total >= FAULTS_MIN / slower
  for (let untilMs = FORMING_MS + CHAOS_MS; ; untilMs += QUIET_STEP_MS) {
    world.run(untilMs)
    if (isEnough() || world.violations.length > 0 || untilMs > CHAOS_MAX_MS) break
  }
  isOver = true
  if (world.violations.length === 0 && !isEnough())
    world.violation(`too little: ${workload.counts.asked} operations, ${chaos.total} faults`)
}

/**
 * Chooses the nodes to repair when fault injection ends, and stores them in `world.core`. They must
 * include a quorum of managers with undamaged logs. If there is no such quorum yet, the cluster
 * runs on without new faults or requests until there is one. After a timeout, all nodes are
 * repaired.
 */
function findCore(world: World): void {
  const random = world.random.split('core of nodes')
  const beganMs = world.schedule.nowMs
  for (let ms = CALLS_END_MS; ms <= CORE_MAX_MS && world.core === undefined; ms += QUIET_STEP_MS) {
    world.run(beganMs + ms)
    if (world.violations.length > 0) return
    world.core = chooseCore(world, random)
  }
  if (world.core !== undefined) world.reached('cores')
}
