/**
 * Determines from the store whether a task fits on a node beside the tasks that are there. The
 * scheduler follows the same rules, but keeps its own totals.
 */
import { emptyNetwork, type Node, type Task } from '../../proto/gen/objects.ts'
import { emptyResources, type Resources } from '../../proto/gen/types.ts'
import { isWanted } from '../../proto/task-state.ts'
import { listVolumePlugins } from '../../rules/volume-mounts.ts'
import { nameKey, slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { parseConstraints } from './constraint.ts'
import { findUnmetDemand, listNetworkDemands } from './demands.ts'
import { type Claims, fitsGeneric, NO_CLAIMS, withClaims } from './generic-resources.ts'
import { isAllowedByFolders } from './mounts/host-folders.ts'
import { isNodeReady } from './node.ts'
import { hostPortsOf, isHolding } from './reservations.ts'
import { fitsResources, getExcess, getReservations, subtractResources } from './resources.ts'
import { compareAge } from './task.ts'

/** Returns all other tasks, of any service, that hold resources on the task's node. */
export function listOthers(view: View, { id, nodeId }: Task): readonly Task[] {
  return [...view.tasks.by('node', nodeId)].filter((task) => task.id !== id && isHolding(task))
}

/**
 * Returns the extra resources that the task needs on a node that already has the tasks in `others`.
 * Normally the task needs its whole reservation. But if it takes the place of an old task in
 * `others`, the two never run together. The new task then needs only the amount by which its
 * reservation exceeds the old task's.
 */
export function getNeeds(task: Task, others: readonly Task[]): Resources {
  const before = findPredecessor(task, others)
  const reserved = getReservations(task)
  return before === undefined ? reserved : getExcess(reserved, getReservations(before))
}

/** Returns the generic resources held by these tasks, which are all on one node. */
export function listClaims(tasks: readonly Task[]): Claims {
  return tasks.reduce((claims, task) => {
    const named = task.assignedGeneric.filter(({ name }) => name !== '')
    const counted = getNeeds(task, tasks).generic.filter(({ kind }) =>
      task.assignedGeneric.some((each) => each.kind === kind && each.name === ''),
    )
    return withClaims(claims, [...named, ...counted], 1)
  }, NO_CLAIMS)
}

function findPredecessor({ takesRoomOf }: Task, others: readonly Task[]): Task | undefined {
  return takesRoomOf === '' ? undefined : others.find(({ id }) => id === takesRoomOf)
}

/**
 * Returns whether the node meets the task's requirements and has room for it alongside the tasks
 * already there.
 */
export function couldRunOn(view: View, node: Node, task: Task): boolean {
  const others = [...view.tasks.by('node', node.id)].filter(isHolding)
  return isEligible(view, node, task) && hasRoom(view, { node, others }, task)
}

/**
 * Returns whether the node is ready and meets the task's requirements, such as constraints and
 * platform. Does not check that the node has enough free resources.
 */
export function isEligible(view: View, node: Node, task: Task): boolean {
  const { diskFull, isShuttingDown } = node.description ?? {}
  const isUsable = isNodeReady(node) && !diskFull && !isShuttingDown
  return isUsable && meetsDemands(view, node, task) && isAllowedByFolders(view, task, node.id)
}

function meetsDemands(view: View, node: Node, { spec, networks }: Task): boolean {
  const own = networks.map(({ networkId }) => view.networks.get(networkId) ?? emptyNetwork)
  const demands = {
    constraints: parseConstraints(spec?.placement),
    networks: listNetworkDemands(own),
    volumePlugins: listVolumePlugins(spec),
    platforms: spec?.placement?.platforms ?? [],
  }
  return findUnmetDemand(demands, node) === undefined
}

type Candidate = { readonly node: Node; readonly others: readonly Task[] }

/**
 * Returns whether the task can run on the node together with the tasks in `others`. This depends on
 * ports, reserved resources, the maximum number of replicas per node, and affinities.
 */
export function hasRoom(view: View, { node, others }: Candidate, task: Task): boolean {
  const ports = new Set(others.flatMap(hostPortsOf))
  if (hostPortsOf(task).some((port) => ports.has(port))) return false
  const total = node.description?.resources ?? emptyResources
  const left = others.map((other) => getNeeds(other, others)).reduce(subtractResources, total)
  const reserved = getReservations(task)
  if (!fitsResources(reserved, left)) return false
  if (!fitsGeneric(reserved.generic, total.generic, listClaims(others))) return false
  const wanted = others.filter(({ desiredState }) => isWanted(desiredState))
  const maxReplicas = task.spec?.placement?.maxReplicas ?? 0
  const replicas = wanted.filter(
    (other) => other.serviceId === task.serviceId && findPredecessor(other, wanted) === undefined,
  ).length
  return (maxReplicas === 0 || replicas < maxReplicas) && meetsAffinities(view, wanted, task)
}

function meetsAffinities(view: View, others: readonly Task[], task: Task): boolean {
  const own = nameOf(task)
  const names = new Set(others.map(nameOf))
  const affinities = task.spec?.placement?.affinities ?? []
  return (
    !others.some((other) => listAntiAffinities(other).includes(own)) &&
    !listAntiAffinities(task).some((name) => names.has(name)) &&
    affinities.every(
      ({ service, isAnti }) =>
        isAnti || names.has(nameKey(service)) || (nameKey(service) === own && isAlone(view, task)),
    )
  )
}

/**
 * Returns whether the old task is the service's only active task. A task is active if it holds
 * resources on a node and has not been told to stop.
 */
function isAlone(view: View, task: Task): boolean {
  const placed = [...view.tasks.by('service', task.serviceId)].filter(
    (other) => isWanted(other.desiredState) && isHolding(other),
  )
  return placed.length < 2
}

function listAntiAffinities({ spec }: Task): readonly string[] {
  const { affinities = [] } = spec?.placement ?? {}
  return affinities.filter(({ isAnti }) => isAnti).map(({ service }) => nameKey(service))
}

function nameOf({ serviceAnnotations }: Task): string {
  return nameKey(serviceAnnotations?.name ?? '')
}

/**
 * Returns whether the node could take over the slots of these tasks, all at once. The newest wanted
 * task stands for its slot. Slots that have a task on the node need no more room.
 */
export function couldAllRunOn(view: View, node: Node, tasks: readonly Task[]): boolean {
  const wanted = tasks.filter(({ desiredState }) => isWanted(desiredState)).toSorted(compareAge)
  const slots = new Map(wanted.map((task) => [slotKey(task), task]))
  for (const task of wanted) if (task.nodeId === node.id) slots.delete(slotKey(task))
  const coming = [...slots.values()]
  const all = [...[...view.tasks.by('node', node.id)].filter(isHolding), ...coming]
  return coming.every(
    (task) =>
      isEligible(view, node, task) &&
      hasRoom(view, { node, others: all.filter((other) => other !== task) }, task),
  )
}
