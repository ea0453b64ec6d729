/**
 * Filters determine whether a node meets a task's requirements, and if not, why. Tasks with the
 * same requirements share one Requirement object, so constraints are parsed only once. The reasons
 * have the same wording and order as in Docker Swarm, because some clients parse them.
 *
 * The limit on replicas per node and the affinities depend on other tasks, so `candidates.ts`
 * checks them. Unlike Docker Swarm, this scheduler does not check log drivers or
 * CSI volumes, because specs that require them are refused earlier.
 */

import type { Task } from '../../proto/gen/objects.ts'
import { emptyPlacement, type PlacementStrategy } from '../../proto/gen/specs.ts'
import type { GenericResource } from '../../proto/gen/types.ts'
import { type CodedError, newError, type ReasonCode } from '../../rules/reasons/codes.ts'
import { listVolumePlugins } from '../../rules/volume-mounts.ts'
import { parseConstraints } from '../model/constraint.ts'
import type { Demands, NetworkDemand, UnmetDemand } from '../model/demands.ts'
import { fitsGeneric } from '../model/generic-resources.ts'
import { isNodeReady } from '../model/node.ts'
import { hostPortsOf } from '../model/reservations.ts'
import type { NodeInfo } from './node-info.ts'

export type Reason =
  | 'not-ready'
  | 'resources'
  | 'disk'
  | UnmetDemand
  | 'host-port'
  | 'max-replicas'
  | 'affinity'
  | 'anti-affinity'

/**
 * The reasons why a node cannot take a task, in the order in which the scheduler tests for them.
 * The last three depend on where tasks already run, and `candidates.ts` tests for those.
 */
export const REASONS: readonly Reason[] = [
  'not-ready',
  'resources',
  'disk',
  'constraints',
  'network',
  'volume-plugin',
  'encryption',
  'mtu',
  'platform',
  'host-port',
  'max-replicas',
  'affinity',
  'anti-affinity',
]

/**
 * Everything that a task requires of a node. Tasks with the same `key` have the same requirements.
 */
export type Requirement = Demands & {
  readonly key: string
  readonly nanoCpus: number
  readonly memoryBytes: number
  readonly generic: readonly GenericResource[]
  readonly ports: readonly string[]
  readonly strategy: PlacementStrategy
}

/**
 * Returns what a task requires of a node. `networks` lists what the node must support for the
 * task's networks. Throws SwarmError 'invalid-argument' for an invalid constraint.
 */
export function newRequirement(
  task: Task,
  networks: readonly NetworkDemand[],
  key: string = requirementKey(task, networks),
): Requirement {
  const reserved = task.spec?.resources?.reservations
  const placement = task.spec?.placement ?? emptyPlacement
  return {
    key,
    nanoCpus: reserved?.nanoCpus ?? 0,
    memoryBytes: reserved?.memoryBytes ?? 0,
    generic: reserved?.generic ?? [],
    constraints: parseConstraints(placement),
    networks,
    platforms: placement.platforms,
    volumePlugins: listVolumePlugins(task.spec),
    ports: hostPortsOf(task),
    strategy: placement.strategy,
  }
}

/**
 * Returns the key under which a task's `Requirement` object is cached. Tasks that require the same
 * of a node get the same key. The key is cheaper to build than the object.
 */
export function requirementKey(task: Task, demands: readonly NetworkDemand[]): string {
  const reserved = task.spec?.resources?.reservations
  const placement = task.spec?.placement
  const hasLists =
    (reserved?.generic.length ?? 0) > 0 ||
    (placement !== undefined && placement.constraints.length + placement.platforms.length > 0)
  const amounts = `${reserved?.nanoCpus ?? 0}/${reserved?.memoryBytes ?? 0}`
  const lists = hasLists
    ? JSON.stringify([reserved?.generic, placement?.constraints, placement?.platforms])
    : ''
  const networks = demands.length > 0 ? JSON.stringify(demands) : ''
  return `${placement?.strategy ?? 'spread'} ${amounts} ${hostPortsOf(task).join()} ${networks} ${listVolumePlugins(task.spec)} ${lists}`
}

/**
 * Returns why the node does not meet a task's requirements, or undefined if it meets them. The
 * caller checks constraints, networks and platforms, and passes any failure in `fixed`.
 */
export function findReason(
  wanted: Requirement,
  info: NodeInfo,
  fixed: Reason | undefined,
): Reason | undefined {
  if (!isNodeReady(info.node) || info.node.description?.isShuttingDown) return 'not-ready'
  if (!hasRoom(wanted, info)) return 'resources'
  if (info.node.description?.diskFull === true) return 'disk'
  if (fixed !== undefined) return fixed
  for (const port of wanted.ports) if (info.hostPorts.has(port)) return 'host-port'
  return undefined
}

/** Returns whether the node has enough free resources. A reservation of 0 always fits. */
function hasRoom(wanted: Requirement, info: NodeInfo): boolean {
  const { nanoCpus, memoryBytes, generic } = wanted
  if (nanoCpus === 0 && memoryBytes === 0 && generic.length === 0) return true
  const total = info.node.description?.resources
  return (
    (nanoCpus === 0 || info.nanoCpus + nanoCpus <= (total?.nanoCpus ?? 0)) &&
    (memoryBytes === 0 || info.memoryBytes + memoryBytes <= (total?.memoryBytes ?? 0)) &&
    (generic.length === 0 || fitsGeneric(generic, total?.generic ?? [], info.claims))
  )
}

/**
 * Returns the error text for a task that no node can run: `no suitable node (…)`. `counts` contains
 * the number of nodes for each reason.
 */
export function explain(counts: ReadonlyMap<Reason, number>): CodedError {
  const found = [...counts]
    .filter(([, count]) => count > 0)
    .sort(([a, countA], [b, countB]) => countB - countA || REASONS.indexOf(a) - REASONS.indexOf(b))
  return newRefusal(
    found.map(([reason, count]) => explainReason(reason, count)).join('; '),
    found.map(([reason]): ReasonCode => `unfit:${reason}`),
  )
}

/** Returns the error of a task that no node can run for this cause, which may be empty. */
export function newRefusal(cause: string, codes: readonly ReasonCode[] = []): CodedError {
  const error = cause === '' ? 'no suitable node' : `no suitable node (${cause})`
  return newError(error, ['no-node', ...codes], codes.includes('no-external-volume') ? cause : '')
}

export function explainReason(reason: Reason, count: number): string {
  const nodes = count === 1 ? '1 node' : `${count} nodes`
  switch (reason) {
    case 'not-ready':
      return `${nodes} not available for new tasks`
    case 'resources':
      return `insufficient resources on ${nodes}`
    case 'disk':
      return `no space left on the disk of ${nodes}`
    case 'constraints':
      return `scheduling constraints not satisfied on ${nodes}`
    case 'network':
      return `missing plugin on ${nodes}`
    case 'volume-plugin':
      return `missing plugin on ${nodes}: start the service that provides the volume's driver`
    case 'encryption':
      return `encrypted networks need WireGuard, which is missing on ${nodes}: install wireguard-tools`
    case 'mtu':
      return `the network MTU is too large for the interfaces on ${nodes}: create the network with --opt com.docker.network.driver.mtu=…`
    case 'platform':
      return `unsupported platform on ${nodes}`
    case 'host-port':
      return `host-mode port already in use on ${nodes}`
    case 'max-replicas':
      return 'max replicas per node limit exceed'
    case 'affinity':
      return `service affinity not satisfied on ${nodes}`
    case 'anti-affinity':
      return `service anti-affinity not satisfied on ${nodes}`
    default:
      return reason satisfies never
  }
}
