/**
 * Determines which networks a service or a task uses (see docs/overlay.md). A service uses the
 * networks in its spec. With a route or a port in ingress mode, it also uses the ingress network.
 * The special network "host", which is the node's own network, is never included.
 */

import { LEFTOVER_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { isLinkless, MTU_OPTION } from '../../lib/docker/network-options.ts'
import type { Network, NetworkAddress, Service, Task } from '../../proto/gen/objects.ts'
import type {
  Annotations,
  EndpointSpec,
  NetworkAttachment,
  NetworkSpec,
  TaskSpec,
} from '../../proto/gen/specs.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { isTerminal, isWanted } from '../../proto/task-state.ts'
import { ENCRYPTED_OPTION } from '../../rules/encryption.ts'
import { findNetworkPlugin } from '../../rules/plugins/drivers.ts'
import { isRouted } from '../../rules/routes/service-routes.ts'
import type { Change } from '../store/change.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { getState, wasEnforced } from './task.ts'

/** The special network name that makes a task use its node's network directly. */
export const HOST_NETWORK = 'host'

/**
 * Docker's defaults for the swarm's address pools, the subnet prefix length, and the VXLAN UDP
 * port.
 */
export const DEFAULT_POOLS: readonly string[] = ['10.0.0.0/8']
export const DEFAULT_SUBNET_SIZE = 24

/** Returns the MTU that the user set for the network, in bytes, or undefined if none is set. */
export function getFixedMtu({ options }: NetworkSpec): number | undefined {
  const text = options.get(MTU_OPTION)
  return text === undefined ? undefined : Number(text)
}

export function findIngress(view: View): Network | undefined {
  for (const network of view.networks.list()) if (network.spec?.ingress === true) return network
  return undefined
}

/**
 * Returns whether this is a macvlan network, or the network of a plugin.
 * On such a network, each node assigns the addresses of its own tasks (see docs/networking.md).
 */
export function isNodeAllocated({ spec }: Network): boolean {
  return spec?.driver === 'macvlan' || findNetworkPlugin(spec) !== undefined
}

/** Returns the subnets that no other network may have. A plugin's network has them in its spec. */
export function listTakenSubnets(network: Network): readonly string[] {
  const configs = isNodeAllocated(network) ? (network.spec?.ipam ?? []) : network.ipam
  return configs.map(({ subnet }) => subnet)
}

/** Returns warnings about a macvlan or plugin's network that will not work as its spec suggests. */
export function listDriverWarnings(network: Network): readonly string[] {
  const { spec } = network
  if (spec === undefined || !isNodeAllocated(network)) return []
  const name = spec.annotations?.name
  const same = `each node assigns the same addresses on network ${name}: use an IPAM plugin, or give each node its own range in a config-only network`
  const closed = `network ${name} is not attachable, because a ${spec.driver} network of the swarm is only for tasks: for standalone containers, create one with --scope local`
  return [
    ...(spec.configFrom + spec.ipamDriver === '' ? [same] : []),
    ...(spec.attachable ? [closed] : []),
  ]
}

/** Returns whether the allocator has assigned the network's addresses, so that tasks can use it. */
export function isAllocated(network: Network): boolean {
  return network.vni > 0 || isNodeAllocated(network)
}

/**
 * Returns the overlay network with this id or name. Returns undefined if it does not exist, is not
 * attachable by standalone containers, or has no subnet yet.
 */
export function findAttachable(view: View, reference: string): Network | undefined {
  const [named] = view.networks.by('name', nameKey(reference))
  const network = view.networks.get(reference) ?? named
  return network?.spec?.attachable === true && network.vni > 0 ? network : undefined
}

/**
 * Returns the task's addresses on its networks. Macvlan addresses are included only after the node
 * reports them.
 */
export function listTaskAddresses({ networks, status }: Task): readonly NetworkAddress[] {
  const reported = status?.networks ?? []
  if (reported.length === 0) return networks
  return networks.map((own) =>
    own.addresses.length > 0
      ? own
      : (reported.find(({ networkId }) => networkId === own.networkId) ?? own),
  )
}

/** Returns whether the service publishes a port on all nodes. */
export function isIngressPublished(endpoint: EndpointSpec | undefined): boolean {
  return endpoint?.ports.some((port) => port.publishMode === 'ingress') ?? false
}

/** Returns whether the tasks of a service with this name, labels and ports need the ingress network. */
export function usesIngress(
  annotations: Annotations | undefined,
  endpoint: EndpointSpec | undefined,
): boolean {
  return isIngressPublished(endpoint) || isRouted(annotations?.labels)
}

/**
 * Returns the service's published ports, including any port numbers that the swarm has assigned so
 * far.
 */
export function listPorts({ spec, ports }: Service): readonly PortConfig[] {
  const chosen = [...ports]
  return (spec?.endpoint?.ports ?? []).map((port) => {
    if (!isAutoAssigned(port)) return port
    const at = chosen.findIndex((each) => isSamePort(each, port))
    return at < 0 ? port : { ...port, publishedPort: chosen.splice(at, 1)[0]?.publishedPort ?? 0 }
  })
}

/**
 * Returns whether the published port number is assigned by the swarm because the user did not set
 * one.
 */
export function isAutoAssigned(port: PortConfig): boolean {
  return port.publishMode === 'ingress' && port.publishedPort === 0
}

/** Returns whether two published ports have the same target port and protocol. */
export function isSamePort(left: PortConfig, right: PortConfig): boolean {
  return left.protocol === right.protocol && left.targetPort === right.targetPort
}

/**
 * Returns the networks that a task with this spec is attached to, in spec order. The networks "host"
 * and "none" are omitted, and so is that of another service.
 */
export function listAttachments(spec: TaskSpec | undefined): readonly NetworkAttachment[] {
  return spec?.networks.filter(({ target }) => target !== HOST_NETWORK && !isLinkless(target)) ?? []
}

/**
 * Returns whether the service has virtual IPs. Without them, its name resolves to its tasks'
 * addresses.
 */
export function hasVirtualIps({ spec }: Service): boolean {
  return spec?.endpoint?.mode !== 'dnsrr'
}

/**
 * Returns whether the task's addresses can be reused. They are free once the agent has reported the
 * task's end, because the agent first removes them from the kernel. A task that only a manager
 * marked as ended might still be running. Such a task keeps its addresses until it is deleted.
 */
export function hasLeftNetworks(task: Task): boolean {
  const state = getState(task)
  return isTerminal(state) && state !== 'orphaned' && !wasEnforced(task)
}

/** Returns whether the task should run, and has addresses but no place yet. */
export function holdsAddressesUnplaced(task: Task): boolean {
  return (
    getState(task) === 'pending' &&
    isWanted(task.desiredState) &&
    task.networks.some(({ addresses }) => addresses.length > 0)
  )
}

/** Returns the error of a task for which the network has no address. */
export function formatFull({ spec, ipam: [first] }: Network): string {
  return `network ${spec?.annotations?.name} has no free address left in ${first?.range || first?.subnet}`
}

/** Returns the overlay networks for which nobody has decided whether they are encrypted. */
export function listUndecidedNetworks(view: View): readonly Network[] {
  return [...view.networks.list()].filter(
    (network) => !isNodeAllocated(network) && network.spec?.options.has(ENCRYPTED_OPTION) !== true,
  )
}

/** Returns the tasks that may still have an address in the network. */
export function listHolders(view: View, id: string): readonly Task[] {
  return [...view.tasks.list()].filter((task) => holdsNetwork(task, id))
}

export function holdsNetwork(task: Task, id: string): boolean {
  return !hasLeftNetworks(task) && task.networks.some(({ networkId }) => networkId === id)
}

/** Returns whether the task was told to stop, or its service was removed. */
export function isLeaving(view: View, task: Task): boolean {
  return !isWanted(task.desiredState) || view.services.get(task.serviceId) === undefined
}

/** Returns whether the task's node cannot report its end for now. */
export function isOnAbsentNode(view: View, { nodeId }: Task): boolean {
  return nodeId !== '' && view.nodes.get(nodeId)?.status?.state !== 'ready'
}

/** Returns whether only absent nodes keep a stack's network (`orchestrator/leftover-networks.ts`). */
export function mayBeLeftOver(view: View, { spec }: Network, holders: readonly Task[]): boolean {
  return (
    spec?.annotations?.labels.has(STACK_LABEL) === true &&
    holders.every((task) => isLeaving(view, task) && isOnAbsentNode(view, task))
  )
}

export function isLeftover(network: Network | undefined): boolean {
  return network?.spec?.annotations?.labels.has(LEFTOVER_LABEL) === true
}

/** Returns the change that sets or removes the mark, if one is needed. */
export function markLeftover(network: Network, isMarked: boolean): readonly Change[] {
  const { spec } = network
  if (spec?.annotations === undefined || isLeftover(network) === isMarked) return []
  const labels = new Map(spec.annotations.labels)
  if (isMarked) labels.set(LEFTOVER_LABEL, '')
  else labels.delete(LEFTOVER_LABEL)
  const object = { ...network, spec: { ...spec, annotations: { ...spec.annotations, labels } } }
  return [{ kind: 'update', table: 'networks', object }]
}
