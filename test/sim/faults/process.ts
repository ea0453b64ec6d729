/**
 * Process faults (class P in docs/contributing/faults.md). A daemon is killed at a random or
 * critical moment, is paused, or has its main thread stalled. All managers may fail together, and
 * nodes may run different versions.
 */
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'
import { CRASH_POINTS, type SimNode } from '../sim-node.ts'
import type { Fault, FaultContext } from './fault.ts'

export const processFaults: readonly Fault[] = [
  { name: 'crash', classes: ['P1'], weight: 2, act: crash },
  { name: 'crash of the leader', classes: ['P1'], weight: 1, act: crashLeader },
  { name: 'crash in a write', classes: [], weight: 1, act: dieInWrite },
  { name: 'crash at a point', classes: [], weight: 1, act: dieAtPoint },
  { name: 'pause', classes: ['P3'], weight: 1, act: pause },
  { name: 'main thread stalls', classes: ['P4'], weight: 1, act: stall },
  { name: 'out of memory', classes: ['P5'], weight: 0.5, act: exhaustMemory },
  { name: 'crash of all managers', classes: ['P6'], weight: 0.3, act: crashAll },
  { name: 'restart of all managers in turn', classes: ['P6'], weight: 0.3, act: restartInTurn },
  { name: 'other version', classes: ['P7'], weight: 1, act: changeVersion },
]

const RETURN_MAX_MS = 15_000
/**
 * The maximum duration of a long process pause. Such a pause can last long enough for the cluster
 * to replace a paused leader.
 */
const PAUSE_LONG_MS = 12_000
/** Maximum duration of a short pause. It is shorter than an election timeout. */
const PAUSE_SHORT_MS = 500
const STALL_MIN_MS = 100
const STALL_MAX_MS = 30_000
/**
 * The `dieInWrite` fault lets a random number of disk operations succeed and then kills the
 * process. This is the upper limit for that number. For comparison, writing a snapshot takes about
 * 20 operations.
 */
const OPERATIONS_MAX = 40

/** Kills the daemon with SIGKILL and restarts it later. Some or all unsynced data may be lost. */
export function crash(context: FaultContext, node: SimNode): boolean {
  const { world, random } = context
  if (!node.isUp) return false
  node.crash((['none', 'some', 'all'] as const)[random.integer(3)] ?? 'some')
  context.later(200 + random.integer(RETURN_MAX_MS), () => {
    if (!node.isUp) world.restart(node)
  })
  return true
}

function crashLeader(context: FaultContext, node: SimNode): boolean {
  return crash(context, context.world.findLeader() ?? node)
}

/**
 * Kills the process during one of its next disk operations. That operation's data may or may not be
 * synced.
 */
function dieInWrite({ random }: FaultContext, node: SimNode): boolean {
  if (!node.isUp) return false
  node.disk.dieAfter(1 + random.integer(random.integer(2) === 0 ? 8 : OPERATIONS_MAX))
  return true
}

/** Kills a manager right before or after it applies committed entries or answers a client. */
function dieAtPoint({ random }: FaultContext, node: SimNode): boolean {
  if (node.manager === undefined) return false
  node.crashPoint = CRASH_POINTS[random.integer(CRASH_POINTS.length)]
  return true
}

/**
 * Pauses the process with SIGSTOP, and resumes it later with SIGCONT. In the meantime, the managers
 * may have elected another leader.
 */
function pause({ world, random }: FaultContext, node: SimNode): boolean {
  if (!node.isUp) return false
  const at = random.integer(3) === 0 ? node : (world.findLeader() ?? node)
  at.pause(50 + random.integer(random.integer(3) === 0 ? PAUSE_SHORT_MS : PAUSE_LONG_MS))
  return true
}

/** Stalls the main thread, sometimes long enough to depose a leader. */
function stall({ world, random }: FaultContext, node: SimNode): boolean {
  if (!node.isUp) return false
  const ms = STALL_MIN_MS * (STALL_MAX_MS / STALL_MIN_MS) ** random.fraction()
  node.mainStalledUntilMs = world.schedule.nowMs + ms
  return true
}

/**
 * Simulates running out of memory: the process thrashes in garbage collection until the kernel
 * kills it.
 */
function exhaustMemory(context: FaultContext, node: SimNode): boolean {
  const { world, random } = context
  if (!node.isUp) return false
  const ms = 500 + random.integer(5_000)
  node.mainStalledUntilMs = world.schedule.nowMs + ms
  context.later(ms, () => {
    if (!node.isUp) return
    node.crash('all')
    world.restartLater(node)
  })
  return true
}

/** Cuts power to all managers at once. */
function crashAll(context: FaultContext): boolean {
  const managers = context.world.listManagers()
  for (const node of managers) crash(context, node)
  return managers.length > 0
}

/**
 * Restarts managers one after another, as in an upgrade. The next one may restart before the
 * previous one has recovered.
 */
function restartInTurn(context: FaultContext): boolean {
  const { world, random } = context
  const managers = world.listManagers()
  const stepMs = 200 + random.integer(4_000)
  managers.forEach((node, at) => {
    context.later(at * stepMs, () => {
      if (!node.isUp) return
      node.crash('all')
      context.later(100 + random.integer(2_000), () => {
        if (!node.isUp) world.restart(node)
      })
    })
  })
  return managers.length > 1
}

/**
 * Restarts one node with another tsswarm version, to simulate a step of a rolling upgrade or its
 * reversal. The node goes down one version if it is ahead of the version that all managers have
 * agreed on. Otherwise, it goes up one version.
 */
function changeVersion({ world }: FaultContext, node: SimNode): boolean {
  const isNew = node.version > world.clusterVersion
  if (!node.isUp || world.clusterVersion === CLUSTER_VERSION) return false
  node.crash('all')
  node.version += isNew ? -1 : 1
  world.trace(`${node.id} is of version ${node.version}`)
  world.restartLater(node)
  return true
}
