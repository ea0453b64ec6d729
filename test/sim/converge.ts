/**
 * Checks that the cluster converges to a correct, stable state after the faults end:
 * - Waits until the containers on the hosts match the committed state.
 * - If tasks are waiting for resources, adds a host and waits until they start.
 * - Drains the home of a volume, and waits until the volume has moved.
 * - Checks that the history of client requests is linearizable.
 *
 * If a wait times out, the first remaining problem is reported as a violation.
 * docs/contributing/invariants.md explains the rule codes, such as L4.
 *
 * In some runs, only a subset of the nodes recovers. The other nodes must be marked as down, and
 * nothing else is checked for them.
 */

import { isCertifiedBy, trustedRoots } from '../../manager/model/keys/root-ca.ts'
import type { View } from '../../manager/store/view.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { findLeft } from './checkers/dependencies.ts'
import { findKeptLogin } from './checkers/logins.ts'
import { findWrongTable } from './checkers/networks.ts'
import { checkHistory } from './checkers/registers.ts'
import { findUnrest, listWaiting } from './checkers/rest.ts'
import { findVolumeUnrest } from './checkers/volume-rest.ts'
import { setAvailability } from './faults/orchestration.ts'
import { bringIn } from './operator.ts'
import type { SimNode } from './sim-node.ts'
import { StrangerWatch } from './stranger.ts'
import type { Workload } from './workload.ts'
import type { World } from './world.ts'

const HEALED_MS = 180_000
/** How long pending tasks may take to start after a host is added for them. */
const CAPACITY_MS = 60_000
const QUIET_STEP_MS = 2_000

/**
 * Runs the simulation after the fault phase until the cluster is correct and stable. Reports a
 * violation if that takes too long.
 */
export function converge(world: World, workload: Workload): void {
  settle(world, workload, HEALED_MS)
  // If tasks are waiting for resources, add a host and check that the tasks start.
  const isShort = listWaiting(world.checkers.reference.view()).length > 0
  if (isShort && world.violations.length === 0 && addHost(world))
    settle(world, workload, CAPACITY_MS)
  if (world.violations.length === 0) drainHome(world)
  if (world.violations.length > 0) return
  for (const problem of checkHistory(world.history)) world.violation(problem)
}

/** Drains the home of a volume that has moved before, and waits until it has moved again. */
function drainHome(world: World): void {
  const home = [...world.checkers.reference.view().volumes.list()].find(
    ({ nodeId, users, epoch }) => users.length > 0 && epoch > 1 && isHealed(world, nodeId),
  )?.nodeId
  if (home === undefined || !world.nodes.has(home)) return
  const untilMs = world.schedule.nowMs + HEALED_MS
  let missing: string | undefined = `L6: node ${home} is not drained`
  while (missing !== undefined && world.violations.length === 0) {
    if (world.schedule.nowMs > untilMs) world.violation(`${missing} after a drain`)
    const view = world.checkers.reference.view()
    if (view.nodes.get(home)?.spec?.availability === 'drain')
      missing = findVolumeUnrest(world, view)
    else setAvailability(world, home, 'drain')
    world.run(world.schedule.nowMs + QUIET_STEP_MS)
  }
}

function addHost(world: World): boolean {
  const host = bringIn(world, 'worker')
  if (host === undefined) return false
  if (world.core !== undefined) world.core = new Set([...world.core, host.id])
  return true
}

function settle(world: World, workload: Workload, limitMs: number): void {
  const untilMs = world.schedule.nowMs + limitMs
  const strangers = new StrangerWatch(world)
  let missing: string | undefined = 'L6: not checked yet'
  while (world.violations.length === 0 && world.schedule.nowMs < untilMs) {
    // Reset the availability of all nodes to `active` in every iteration of this loop. Once is not
    // enough, because an earlier drain request might be committed late.
    workload.settle()
    strangers.look()
    world.run(world.schedule.nowMs + QUIET_STEP_MS)
    missing = findMissing(world)
    if (missing === undefined) return
  }
  if (world.violations.length === 0 && missing !== undefined)
    world.violation(`${missing}: not converged ${Math.round(limitMs / 1_000)} s after healing`)
}

/** Returns the first reason why the cluster has not converged, or undefined if it has. */
export function findMissing(world: World): string | undefined {
  const leader = world.findLeader()
  if (leader === undefined) return 'L6: no manager leads'
  const view = world.checkers.reference.view()
  const hosts = [...world.nodes.values()].filter(({ id }) => isHealed(world, id))
  return (
    findWrongNode(world, view, leader) ??
    findWrongRoot(world, view, hosts) ??
    findVolumeUnrest(world, view) ??
    findUnrest(view) ??
    first(hosts, (host) => findWrongContainer(world, view, host)) ??
    first(hosts, (host) => findLeft(view, host.id, host.agent?.listDependencies() ?? [])) ??
    first(hosts, ({ id, runtime }) => findWrongTable(view, id, runtime.networks)) ??
    first(hosts, (host) => findKeptLogin(host.id, host.agent?.listRunning() ?? [])) ??
    findLostTask(world, view) ??
    first(hosts, findBacklog)
  )
}

function isHealed({ core }: World, id: string): boolean {
  return core === undefined || core.has(id)
}

/** Checks that each host is a cluster node with the correct state and role (rule L6). */
function findWrongNode(world: World, view: View, leader: SimNode): string | undefined {
  for (const id of world.nodes.keys())
    if (isHealed(world, id) && view.nodes.get(id) === undefined) return `L6: host ${id} has no node`
  const voters = (leader.manager?.status().members ?? []).filter((member) => member.isVoter)
  for (const node of view.nodes.list()) {
    const state = node.status?.state ?? 'unknown'
    const isThere = isHealed(world, node.id) && world.nodes.has(node.id)
    if (isThere !== (state === 'ready')) return `L6: node ${node.id} is ${state}`
    const isVoter = voters.some((member) => member.nodeId === node.id)
    if (isThere && (node.spec?.role === 'manager') !== isVoter)
      return `L6: node ${node.id} should be a ${node.spec?.role}, but is not`
  }
  return undefined
}

/**
 * Checks that a root rotation completes once every node has a certificate from the new root, and
 * that all nodes then trust the same roots.
 */
function findWrongRoot(world: World, view: View, hosts: readonly SimNode[]): string | undefined {
  const [cluster] = view.clusters.list()
  const rootCa = cluster?.rootCa
  if (rootCa === undefined) return undefined
  const isWhole = [...view.nodes.list()].every(
    ({ id }) => isHealed(world, id) && world.nodes.has(id),
  )
  if (isWhole && rootCa.next !== undefined) {
    const { next } = rootCa
    const late = [...view.nodes.list()].filter((node) => !isCertifiedBy(node, next))
    const names = late.map(({ id }) => id).join(', ')
    return `I2: the root is still being rotated, without a new certificate are: ${names || 'none'}`
  }
  return first(hosts, ({ id, claims }) =>
    claims?.roots === trustedRoots(rootCa) ? undefined : `I2: ${id} trusts ${claims?.roots}`,
  )
}

/**
 * Checks that every container belongs to a task and runs only where that task should run (rule L2),
 * and that all running containers work (rule H2).
 */
function findWrongContainer(world: World, view: View, host: SimNode): string | undefined {
  for (const { taskId } of host.runtime.list())
    if (view.tasks.get(taskId) === undefined)
      return `L2: container ${taskId} on ${host.id} belongs to no task`
  for (const { id } of host.runtime.listRunning()) {
    const task = view.tasks.get(id)
    const isMeant = task?.desiredState === 'running' && task.nodeId === host.id
    if (!isMeant) return `L2: container ${id} runs on ${host.id} but should not`
    if (host.runtime.ailments.isSick(id, world.schedule.nowMs))
      return `H2: container ${id} on ${host.id} does not work, and is not replaced`
  }
  return undefined
}

/**
 * Checks that each running task has a container (rule L2). Skips tasks on hosts that the simulator
 * has removed or leaves permanently broken.
 */
function findLostTask(world: World, view: View): string | undefined {
  const isThere = (nodeId: string): boolean => isHealed(world, nodeId) && world.nodes.has(nodeId)
  const running = new Set<string>()
  for (const host of world.nodes.values())
    for (const task of host.runtime.listRunning()) running.add(task.id)
  const lost = first<Task>(view.tasks.list(), ({ id, nodeId, status }) =>
    status?.state === 'running' && isThere(nodeId) && !running.has(id)
      ? `L2: task ${id} is running and has no container on ${nodeId}`
      : undefined,
  )
  return lost
}

/**
 * Checks that the host's agent has no unsent task status reports, and that its manager has applied
 * all committed Raft log entries (rule L9 in docs/contributing/invariants.md).
 */
function findBacklog(host: SimNode): string | undefined {
  const { reportsWaiting = 0 } = host.agent?.status() ?? {}
  if (reportsWaiting > 0) return `L9: ${reportsWaiting} reports wait at ${host.id}`
  const { commit = 0, applied = 0 } = host.consensus?.status() ?? {}
  return commit === applied ? undefined : `L9: ${host.id} has applied ${applied} of ${commit}`
}

function first<T>(items: Iterable<T>, look: (item: T) => string | undefined): string | undefined {
  for (const item of items) {
    const found = look(item)
    if (found !== undefined) return found
  }
  return undefined
}
