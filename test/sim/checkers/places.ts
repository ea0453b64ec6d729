/**
 * Checks the placement of tasks on nodes.
 * - T4: reservations fit within the node's resources.
 * - T5: no host port is used twice on a node, and the per-node replica limit is respected.
 * - T7: hard constraints are satisfied when the task is assigned. The checker evaluates constraints
 *   with its own code, which supports only those that the simulation uses.
 *
 * A new task can be placed on the same node as the old task that it replaces, and wait for the old
 * task to end. The two then never run at the same time, so only the larger of their reservations
 * counts toward the limits.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Node, Task } from '../../../proto/gen/objects.ts'
import type { Step, StepChecker, TaskStep } from './step.ts'
import { isPlaced, isWanted, shareRoom } from './task-facts.ts'
import { resumesAtHome } from './volume-facts.ts'

export class PlaceChecker implements StepChecker {
  *check(step: Step): Iterable<string> {
    const placed = step.tasks.filter(isPlacement).flatMap(({ after }) => after ?? [])
    for (const task of placed) {
      const there = listPlaced(step.after, task.nodeId)
      yield* checkPorts(task, there)
      yield* checkPlacement(step, task, there)
      yield* checkReplicas(placed, task, there)
    }
    for (const { after } of step.tasks) if (after !== undefined) yield* checkHandover(step, after)
  }
}

/** Returns the tasks that hold resources on the node. */
export function listPlaced(view: View, nodeId: string): readonly Task[] {
  return [...view.tasks.by('node', nodeId)].filter(isPlaced)
}

/**
 * Returns the total amount of a resource that the tasks in `there` need on their node. `amountOf`
 * returns the amount for one task. A new task that waits for its predecessor to end reuses the
 * predecessor's resources, so only the larger of their two amounts counts.
 */
export function sumNeeds(there: readonly Task[], amountOf: (task: Task) => number): number {
  return there.reduce((sum, task) => {
    const old = there.find(({ id }) => id === task.takesRoomOf)
    return sum + Math.max(0, amountOf(task) - (old === undefined ? 0 : amountOf(old)))
  }, 0)
}

/**
 * Checks a new task that is waiting to take over an old task's resources. The new task must:
 * - have the same node and slot as the old task
 * - be the only task that is waiting for these resources
 * - not be allowed to run yet
 */
function* checkHandover({ after: view }: Step, task: Task): Iterable<string> {
  const old = task.takesRoomOf === '' ? undefined : view.tasks.get(task.takesRoomOf)
  if (old === undefined || !isPlaced(old) || !isPlaced(task)) return
  if (old.nodeId !== task.nodeId || old.serviceId !== task.serviceId || old.slot !== task.slot)
    yield `T4: task ${task.id} takes the room of ${old.id}, which has another slot or node`
  if (task.desiredState === 'running')
    yield `T4: task ${task.id} is let run while ${old.id} still has its room on ${old.nodeId}`
  const rival = listPlaced(view, task.nodeId).find(
    (other) => other.id !== task.id && other.takesRoomOf === old.id,
  )
  if (rival !== undefined) yield `T4: tasks ${task.id} and ${rival.id} take the room of ${old.id}`
}

function* checkPorts(task: Task, there: readonly Task[]): Iterable<string> {
  const others = there.filter((other) => other.id !== task.id && !shareRoom(task, other))
  for (const port of demandOf(task).ports) {
    const by = others.find((other) => demandOf(other).ports.includes(port))
    if (by !== undefined)
      yield `T5: port ${port} of node ${task.nodeId} is given to task ${task.id} and held by ${by.id}`
  }
}

function* checkPlacement(step: Step, task: Task, there: readonly Task[]): Iterable<string> {
  const node = step.after.nodes.get(task.nodeId) ?? step.before.nodes.get(task.nodeId)
  if (node === undefined) {
    yield `T7: task ${task.id} was given to node ${task.nodeId}, which does not exist`
    return
  }
  for (const [field, unit] of AMOUNTS) {
    const total = node.description?.resources?.[field] ?? 0
    const reserved = sumNeeds(there, (each) => demandOf(each)[field])
    if (demandOf(task)[field] > 0 && reserved > total)
      yield `T4: node ${node.id} has ${reserved} ${unit} reserved of ${total} with task ${task.id}`
  }
  // One log entry can both place the task and modify the task's node. The checker cannot tell which
  // version of the node the scheduler saw, so it accepts the placement if either version allows it.
  if (!isEligible(step.before, task) && !isEligible(step.after, task))
    yield `T7: task ${task.id} was given to node ${node.id} (${describe(node)}), which it is not allowed on`
}

const AMOUNTS = [
  ['nanoCpus', 'nano CPUs'],
  ['memoryBytes', 'bytes'],
] as const

/**
 * Checks the per-node replica limit (rule T5). One log entry can place several tasks of a service
 * on a node, each with a different limit. The checker cannot tell which task was placed last, so it
 * applies the highest limit.
 */
function* checkReplicas(
  placed: readonly Task[],
  task: Task,
  there: readonly Task[],
): Iterable<string> {
  const limits = placed
    .filter((other) => other.nodeId === task.nodeId && other.serviceId === task.serviceId)
    .map((other) => other.spec?.placement?.maxReplicas ?? 0)
  const max = limits.includes(0) ? 0 : Math.max(...limits)
  const count = sumNeeds(there, (each) => Number(isReplicaOf(each, task)))
  if (max > 0 && count > max)
    yield `T5: node ${task.nodeId} has ${count} tasks of service ${task.serviceId} with task ${task.id}, ${max} are allowed`
}

/** Whether the task `other` counts toward the per-node limit of `task`'s service. */
export function isReplicaOf(other: Task, task: Task): boolean {
  return other.serviceId === task.serviceId && isWanted(other)
}

/** Whether this change to a task assigns the task to a node. */
function isPlacement({ before, after }: TaskStep): boolean {
  return after !== undefined && isPlaced(after) && (before === undefined || !isPlaced(before))
}

function isEligible(view: View, task: Task): boolean {
  const node = view.nodes.get(task.nodeId)
  if (node === undefined || !mayRun(task, node)) return false
  return isReady(node) || (node.status?.state === 'ready' && resumesAtHome(view, task))
}

/** Whether the node accepts new tasks. */
export function isReady(node: Node): boolean {
  return node.status?.state === 'ready' && (node.spec?.availability ?? 'active') === 'active'
}

/** Whether the task's constraints and platforms allow it on the node, ignoring other tasks. */
export function mayRun(task: Task, node: Node): boolean {
  const { constraints = [], platforms = [] } = task.spec?.placement ?? {}
  const own = node.description?.platform
  return (
    satisfiesAll(node, constraints) &&
    (platforms.length === 0 ||
      platforms.some(
        ({ os, architecture }) =>
          os === own?.os && architecture === ARCHITECTURES[own.architecture],
      ))
  )
}

/** Maps the processor names that hosts report to the architecture names that images use. */
const ARCHITECTURES: Readonly<Record<string, string>> = { x86_64: 'amd64', aarch64: 'arm64' }

/** Returns the resources that a placed task uses. Ports are written as `tcp/80`. */
export function demandOf(task: Task): {
  readonly nanoCpus: number
  readonly memoryBytes: number
  readonly ports: readonly string[]
} {
  const { nanoCpus = 0, memoryBytes = 0 } = task.spec?.resources?.reservations ?? {}
  const ports: string[] = []
  for (const { publishMode, publishedPort, protocol } of task.endpoint?.ports ?? [])
    if (publishMode === 'host' && publishedPort > 0) ports.push(`${protocol}/${publishedPort}`)
  return { nanoCpus, memoryBytes, ports }
}

export function satisfiesAll(node: Node, constraints: readonly string[]): boolean {
  return constraints.every((constraint) => satisfies(node, constraint))
}

/**
 * Evaluates a `key==value` or `key!=value` constraint. Supports only the keys that simulated
 * clients use.
 */
function satisfies(node: Node, constraint: string): boolean {
  const isNot = constraint.includes('!=')
  const [key = '', value = ''] = constraint.split(isNot ? '!=' : '==').map((part) => part.trim())
  const label = 'node.labels.'
  const actual = key.startsWith(label)
    ? (node.spec?.annotations?.labels.get(key.slice(label.length)) ?? '')
    : key === 'node.role'
      ? node.certificateRole
      : key === 'node.hostname'
        ? (node.description?.hostname ?? '')
        : node.id
  return (actual === value) !== isNot
}

function describe(node: Node): string {
  const labels = [...(node.spec?.annotations?.labels ?? [])].map(
    ([key, value]) => `${key}=${value}`,
  )
  return [node.status?.state, node.spec?.availability, node.certificateRole, ...labels].join(' ')
}
