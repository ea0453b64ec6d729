/**
 * The allocator assigns resources that must be unique in the cluster (see docs/overlay.md):
 * - subnets to networks
 * - published ports and virtual IPs to services
 * - network addresses to nodes, tasks and standalone containers
 *
 * A new task stays in the state `new` until it has its addresses, and then becomes `pending`. If a
 * resource has run out, the allocator stores an error on the network or task. It tries again when
 * such a resource is freed. A task that finds no node gives its addresses back until it has one.
 * `address-book.ts` and `port-book.ts` record which addresses and ports are in use.
 */

import { isEqual } from '../../lib/equal.ts'
import type {
  AttachedAddress,
  Network,
  NetworkAddress,
  Node,
  Service,
  Task,
} from '../../proto/gen/objects.ts'
import { awaitsAddresses, isWanted } from '../../proto/task-state.ts'
import { type CodedError, newError } from '../../rules/reasons/codes.ts'
import { findKeysDueMs, rotateKeys } from '../model/keys/network-keys.ts'
import {
  findAttachable,
  findIngress,
  formatFull,
  hasVirtualIps,
  holdsAddressesUnplaced,
  isAllocated,
  isAutoAssigned,
  isIngressPublished,
  isNodeAllocated,
  listAttachments,
  usesIngress,
} from '../model/networks.ts'
import { getState, withManagerState } from '../model/task.ts'
import type { Change, Put } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { AddressBook } from './address-book.ts'
import { adaptNetworks } from './network-changes.ts'
import { PortBook } from './port-book.ts'
import { allocateNetwork } from './subnets.ts'

/**
 * The maximum number of tasks that get addresses in one allocator run. This keeps each run down to
 * a few milliseconds.
 */
const TASKS_PER_ROUND = 500

type State = { readonly addresses: AddressBook; readonly ports: PortBook }

type Work = State & {
  readonly round: Round
  readonly ingress: Network | undefined
  /**
   * Whether this run checks all objects rather than just the changed ones. A full check is needed
   * after an election, and after an address or other resource is freed.
   */
  readonly isAll: boolean
}

/**
 * Creates the allocator for a newly elected leader. The allocator tracks the addresses and ports in
 * use, and is discarded at the next election.
 */
export function newAllocator(): Reconcile {
  let state: State | undefined
  let queue: ReadonlySet<string> = new Set()
  return (round) => {
    const { view, changed } = round
    const isNew = state === undefined || changed.all
    if (state === undefined || isNew)
      state = { addresses: new AddressBook(view), ports: new PortBook(view) }
    const { isFreed, newTasks } = observe(state, round)
    const isAll = isFreed || isNew
    const work = { ...state, round, ingress: findIngress(view), isAll }
    const ofNetworks = [...renewKeys(round), ...allocateNetworks(work)]
    const changes = [...ofNetworks, ...allocateServices(work), ...allocateNodes(work)]
    const tasks = isAll ? listWaiting(view) : [...new Set([...queue, ...newTasks])]
    queue = new Set(tasks.slice(TASKS_PER_ROUND))
    for (const id of tasks.slice(0, TASKS_PER_ROUND)) changes.push(...allocateTask(work, id))
    changes.push(...takeBack(round, isNew))
    // A changed network causes another run, so no network is changed twice in one.
    if (ofNetworks.length === 0) {
      const isFull = work.ingress !== undefined && state.addresses.isExhausted(work.ingress.id)
      changes.push(...adaptNetworks(round, { isAll, isIngressFull: isFull }))
    }
    return { changes, nextMs: queue.size > 0 ? round.now : findKeysDueMs(view.networks.list()) }
  }
}

/** The replacements come first, so that each gets the address that its predecessor has freed. */
function listWaiting(view: View): readonly string[] {
  const { first = [], later = [] } = Object.groupBy(view.tasks.by('unallocated', 'new'), (task) =>
    isSuccessor(view, task) ? 'first' : 'later',
  )
  return [...first, ...later].map((task) => task.id)
}

/** Returns whether the task replaces one that has run. */
function isSuccessor(view: View, { replaces }: Task): boolean {
  return (view.tasks.get(replaces)?.runningClusterMs ?? 0) > 0
}

type Observed = {
  /**
   * True if an address or port might have become free since the allocator's last run. The allocator
   * then retries all objects that are waiting for an address or port.
   */
  readonly isFreed: boolean
  /** The IDs of the tasks that changed since the allocator's last run and still need addresses. */
  readonly newTasks: readonly string[]
}

function observe({ addresses, ports }: State, { view, changed: { ids } }: Round): Observed {
  for (const id of ids.networks) addresses.noteNetwork(id, view.networks.get(id))
  for (const id of ids.services) {
    addresses.note('services', id, view.services.get(id))
    ports.note(id, view.services.get(id))
  }
  for (const id of ids.nodes) addresses.note('nodes', id, view.nodes.get(id))
  const newTasks: string[] = []
  for (const id of ids.tasks) {
    const task = view.tasks.get(id)
    addresses.note('tasks', id, task)
    if (isWaiting(task)) newTasks.push(id)
  }
  const isFreed = [addresses.takeFreed(), ports.takeFreed()]
  return { isFreed: ids.networks.size > 0 || isFreed.includes(true), newTasks }
}

// ── Networks ───────────────────────────────────────────────────────────────────────────────────

function renewKeys({ view, now }: Round): readonly Change[] {
  const dueMs = findKeysDueMs(view.networks.list())
  if (dueMs === undefined || now < dueMs) return []
  return rotateKeys(view.networks.list(), now).map((object) => ({
    kind: 'update',
    table: 'networks',
    object,
  }))
}

function allocateNetworks({ round: { view, random, now }, isAll }: Work): readonly Change[] {
  if (!isAll) return []
  const [cluster] = view.clusters.list()
  const networks = [...view.networks.list()]
  const changes: Put<'networks'>[] = []
  for (const [at, network] of networks.entries()) {
    if (isAllocated(network)) continue
    const taken = networks.toSpliced(at, 1)
    const around = { cluster, networks: taken, nodes: [...view.nodes.list()], random, now }
    const object =
      isolate('networks', network.id, () => allocateNetwork(network, around)) ?? network
    // The next networks must not get the same subnet or VXLAN ID.
    networks[at] = object
    if (object.vni > 0 || object.error !== network.error)
      changes.push({ kind: 'update', table: 'networks', object })
  }
  return changes
}

// ── Services ───────────────────────────────────────────────────────────────────────────────────

function allocateServices(work: Work): readonly Change[] {
  const { view, changed } = work.round
  const services = work.isAll
    ? [...view.services.list()]
    : [...changed.ids.services].map((id) => view.services.get(id))
  return services.flatMap((service) =>
    service === undefined
      ? []
      : (isolate('services', service.id, () => allocateService(work, service)) ?? []),
  )
}

function allocateService(
  { round: { view }, addresses, ports, ingress }: Work,
  service: Service,
): readonly Change[] {
  const wanted = listServiceNetworks(view, service, ingress)
  const hasPorts =
    service.ports.length > 0 || service.spec?.endpoint?.ports.some(isAutoAssigned) === true
  if (wanted.length + service.virtualIps.length === 0 && !hasPorts) return []
  const holder = { table: 'services', id: service.id } as const
  const virtualIps = wanted.flatMap((networkId) => {
    const own = service.virtualIps.find((each) => each.networkId === networkId)
    return own ?? addresses.take(holder, networkId) ?? []
  })
  const object = { ...service, virtualIps, ports: hasPorts ? ports.choose(service) : service.ports }
  return isEqual(object, service) ? [] : [{ kind: 'update', table: 'services', object }]
}

/** Returns the IDs of the networks where the service needs a virtual IP. */
function listServiceNetworks(
  view: View,
  service: Service,
  ingress: Network | undefined,
): readonly string[] {
  if (!hasVirtualIps(service)) return []
  const ids = listAttachments(service.spec?.task)
    .map(({ target }) => target)
    .filter((id) => !hasNodeAddresses(view, id))
  return ingress !== undefined && isIngressPublished(service.spec?.endpoint)
    ? [...ids, ingress.id]
    : ids
}

/**
 * Returns whether addresses on this network are assigned locally by each node, as with macvlan,
 * rather than by the managers.
 */
function hasNodeAddresses(view: View, networkId: string): boolean {
  const network = view.networks.get(networkId)
  return network !== undefined && isNodeAllocated(network)
}

// ── Nodes ──────────────────────────────────────────────────────────────────────────────────────

function allocateNodes(work: Work): readonly Change[] {
  const { round, addresses, ingress, isAll } = work
  const { view, changed } = round
  const nodes: readonly (Node | undefined)[] = isAll
    ? [...view.nodes.list()]
    : [...changed.ids.nodes].map((id) => view.nodes.get(id))
  return nodes.flatMap((node) => {
    if (node === undefined) return []
    const holder = { table: 'nodes', id: node.id } as const
    const isKnown = node.ingressAddress?.networkId === ingress?.id
    const ingressAddress = isKnown
      ? node.ingressAddress
      : ingress && addresses.take(holder, ingress.id)
    const attachedAddresses =
      isolate('nodes', node.id, () => allocateAttachments(work, node)) ?? node.attachedAddresses
    if (ingressAddress === node.ingressAddress && attachedAddresses === node.attachedAddresses)
      return []
    const object = { ...node, ingressAddress, attachedAddresses }
    return [{ kind: 'update', table: 'nodes', object }]
  })
}

/**
 * Assigns swarm network addresses to a node's standalone (`docker run`) containers, and returns the
 * assignments. Skips a container if no address is available.
 */
function allocateAttachments(
  { round: { view }, addresses }: Work,
  { id, description, attachedAddresses }: Node,
): readonly AttachedAddress[] {
  const attachments = description?.attachments ?? []
  if (attachments.length + attachedAddresses.length === 0) return attachedAddresses
  const given = attachments.flatMap(({ containerId, network: reference, address: wanted }) => {
    const network = findAttachable(view, reference)
    if (network === undefined) return []
    const known = attachedAddresses.find(
      (each) => each.containerId === containerId && each.address?.networkId === network.id,
    )
    if (known !== undefined) return [known]
    const holder = { table: 'nodes', id } as const
    const address = addresses.take(holder, network.id, wanted === '' ? [] : [wanted])
    return address === undefined ? [] : [{ containerId, address }]
  })
  return isEqual(given, attachedAddresses) ? attachedAddresses : given
}

// ── Tasks ──────────────────────────────────────────────────────────────────────────────────────

function allocateTask(work: Work, id: string): readonly Change[] {
  const task = work.round.view.tasks.get(id)
  if (!isWaiting(task)) return []
  const networks = isolate('services', task.serviceId, () => takeAddresses(work, task))
  if (networks === undefined) return []
  if ('error' in networks)
    return task.status?.error === networks.error ? [] : [putTask(work.round, task, networks)]
  const change = putTask(work.round, { ...task, networks, lacksAddresses: false })
  work.addresses.note('tasks', id, change.object)
  return [change]
}

/** Takes the addresses from the tasks that the scheduler has refused, because they may never run. */
function takeBack({ view, changed }: Round, isNew: boolean): readonly Change[] {
  const changes: Change[] = []
  const look = (task: Task | undefined): void => {
    if (!task?.status?.error || !holdsAddressesUnplaced(task)) return
    const networks = task.networks.map((each) => ({ ...each, addresses: [] }))
    const object = { ...task, networks, lacksAddresses: true }
    changes.push({ kind: 'update', table: 'tasks', object })
  }
  if (isNew || changed.ids.clusters.size > 0) for (const task of view.tasks.list()) look(task)
  else for (const id of changed.ids.tasks) look(view.tasks.get(id))
  return changes
}

function isWaiting(task: Task | undefined): task is Task {
  return task !== undefined && awaitsAddresses(task) && isWanted(task.desiredState)
}

function putTask(
  { now, wallMs }: Round,
  task: Task,
  { error, reason } = newError(''),
): Put<'tasks'> {
  const isNew = getState(task) === 'new'
  const next = isNew ? 'pending task scheduling' : 'scheduler assigned task to node'
  const message = error === '' ? next : 'waiting for addresses'
  const state = isNew && error === '' ? 'pending' : getState(task)
  const object = withManagerState(task, state, { now, wallMs, message, error, reason })
  return { kind: 'update', table: 'tasks', object }
}

/**
 * Returns an address for each of the task's networks, or a user-facing error message if an address
 * is unavailable.
 */
function takeAddresses(
  { round: { view }, addresses, ports, ingress }: Work,
  task: Task,
): readonly NetworkAddress[] | CodedError {
  const attachments = listAttachments(task.spec).map(
    (each) => [each.target, each.addresses] as const,
  )
  if (usesIngress(task.serviceAnnotations, task.endpoint)) {
    if (ingress === undefined)
      return newError(
        'the swarm has no ingress network: create one with "network create --ingress"',
      )
    if (ports.isRefused(task.serviceId))
      return newError('all ports from 30000 to 32767 are already published')
    attachments.push([ingress.id, []])
  }
  const holder = { table: 'tasks', id: task.id } as const
  const taken: NetworkAddress[] = []
  for (const [networkId, wanted] of attachments) {
    const address = hasNodeAddresses(view, networkId)
      ? { networkId, addresses: [] }
      : addresses.take(holder, networkId, wanted)
    if (address === undefined) {
      addresses.release(holder)
      return explain(view.networks.get(networkId), networkId, wanted)
    }
    taken.push(address)
  }
  return taken
}

function explain(network: Network | undefined, id: string, wanted: readonly string[]): CodedError {
  const name = network?.spec?.annotations?.name ?? id
  if (network === undefined) return newError(`network ${name} not found`)
  if (network.vni === 0)
    return newError(`network ${name} is not allocated yet${network.error && `: ${network.error}`}`)
  if (wanted.length > 0)
    return newError(
      `network ${name}: all addresses of the service are taken (${wanted.join(', ')})`,
    )
  return newError(formatFull(network), ['network-full'], name)
}
