/**
 * Checks the rules for overlay networks (docs/overlay.md), independently of the production code.
 * - W1: no network address or published port is used twice.
 * - W2: a task that is waiting for a node has an address on each of its networks.
 * - W3: no node routes connections to a task that never ran.
 * - W4: when the cluster is stable, the network tables in each node's kernel match the committed
 *   state.
 */

import type { NetworkTable } from '../../../engine/network/swarm/network-table.ts'
import { RouteBook } from '../../../manager/dispatcher/route-book.ts'
import { isIngressPublished } from '../../../manager/model/networks.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Network, NetworkAddress, Task } from '../../../proto/gen/objects.ts'
import { type PortConfig, TaskStateNumber } from '../../../proto/gen/types.ts'
import type { Step, StepChecker } from './step.ts'
import { hasEnded, stateOf } from './task-facts.ts'

export class AddressChecker implements StepChecker {
  /** The object that uses each address, keyed by network id and address. */
  readonly #owners: Map<string, string> = new Map()
  /** Maps each task, service or node to the addresses that it uses. */
  readonly #had: Map<string, readonly string[]> = new Map();

  *check({ after, changed, tasks, services }: Step): Iterable<string> {
    // Release the addresses of all changed objects first, because one log entry may move an address
    // from one object to another.
    const held = changed.map(
      ({ table, id }) => [`${table}/${id}`, listHeld(after, table, id)] as const,
    )
    for (const [holder] of held) this.#drop(holder)
    for (const [holder, addresses] of held) yield* this.#take(holder, addresses)
    for (const { after: task } of tasks) if (task !== undefined) yield* checkAttached(after, task)
    for (const id of services) yield* checkPorts(after, id)
  }

  restored(view: View): void {
    this.#owners.clear()
    this.#had.clear()
    for (const table of ['services', 'nodes', 'tasks'] as const)
      for (const { id } of view[table].list())
        for (const _problem of this.#take(`${table}/${id}`, listHeld(view, table, id)));
  }

  #drop(holder: string): void {
    for (const key of this.#had.get(holder) ?? []) this.#owners.delete(key)
    this.#had.delete(holder)
  }

  *#take(holder: string, addresses: readonly NetworkAddress[]): Iterable<string> {
    const keys = addresses.flatMap((each) =>
      each.addresses.map((one) => `${each.networkId} ${one}`),
    )
    for (const key of keys) {
      const other = this.#owners.get(key)
      if (other !== undefined) yield `W1: ${holder} has address ${key}, which ${other} has`
      this.#owners.set(key, holder)
    }
    if (keys.length > 0) this.#had.set(holder, keys)
  }
}

function listHeld(view: View, table: string, id: string): readonly NetworkAddress[] {
  const end = view.nodes.get(id)?.ingressAddress
  if (table === 'nodes') return end === undefined ? [] : [end]
  if (table === 'services') return view.services.get(id)?.virtualIps ?? []
  const task = table === 'tasks' ? view.tasks.get(id) : undefined
  return task === undefined || !mayBeThere(task) ? [] : task.networks
}

/**
 * Whether the task's network interfaces might still exist on its node. They are certainly gone only
 * once the task's agent reports that the task has ended.
 */
function mayBeThere(task: Task): boolean {
  const isManagersWord =
    stateOf(task) === 'orphaned' || task.status?.message.includes('constraint enforcer') === true
  return isManagersWord || !['complete', 'shutdown', 'failed', 'rejected'].includes(stateOf(task))
}

function* checkAttached(view: View, task: Task): Iterable<string> {
  if (stateOf(task) === 'new' || hasEnded(task)) return
  const ids = new Set(task.networks.map(({ networkId }) => networkId))
  for (const { target } of task.spec?.networks ?? [])
    if (target !== 'host' && !ids.has(target))
      yield `W2: task ${task.id} is ${stateOf(task)} without an address on network ${target}`
  const isPublished = task.endpoint?.ports.some((port) => port.publishMode === 'ingress') === true
  const ingress = [...view.networks.list()].find(({ spec }) => spec?.ingress)
  if (isPublished && ingress !== undefined && !ids.has(ingress.id))
    yield `W2: task ${task.id} is ${stateOf(task)} without an address on the ingress network`
}

function* checkPorts(view: View, serviceId: string): Iterable<string> {
  const own = listPublished(view, serviceId)
  if (own.length === 0) return
  for (const { id } of view.services.list())
    for (const key of id === serviceId ? [] : listPublished(view, id))
      if (own.includes(key)) yield `W1: services ${serviceId} and ${id} both publish ${key}`
}

function listPublished(view: View, id: string): readonly string[] {
  const { spec, ports = [] } = view.services.get(id) ?? {}
  return [...(spec?.endpoint?.ports ?? []), ...ports].filter(isNumbered).map(keyOf)
}

function isNumbered({ publishMode, publishedPort }: PortConfig): boolean {
  return publishMode === 'ingress' && publishedPort > 0
}

function keyOf({ protocol, publishedPort }: PortConfig): string {
  return `${publishedPort}/${protocol}`
}

/**
 * Checks that the node's load balancer routes no connections to a task that never ran (rule W3 in
 * docs/contributing/invariants.md). Returns the problem, if there is one. `tables` lists the
 * backends of each network. `view` is the cluster state, and must be at least as recent as
 * `tables`.
 */
export function findUnbornBackend(
  view: View,
  nodeId: string,
  tables: readonly NetworkTable[],
): string | undefined {
  for (const { network, endpoints } of tables)
    for (const { id, serving } of endpoints.values()) {
      const task = serving ? view.tasks.get(id) : undefined
      if (task?.runningClusterMs === 0)
        return `W3: ${nodeId} sends connections on network ${network.id} to task ${id}, which is ${stateOf(task)}`
    }
  return undefined
}

/**
 * Compares `held`, the network tables in the node's kernel, with the tables expected from the
 * committed state (rule W4). Returns the first difference.
 */
export function findWrongTable(
  view: View,
  nodeId: string,
  held: readonly NetworkTable[],
): string | undefined {
  const isOn = (task: Task, { id }: Network): boolean =>
    task.networks.some((on) => on.networkId === id)
  const there = [...view.tasks.list()].filter(isThere)
  const found = new Map(held.map((table) => [table.network.id, table]))
  const routes = new RouteBook(view)
  const isNeeded = (task: Task): boolean =>
    task.nodeId === nodeId ||
    !routes.hasRoutes ||
    routes.find(view, nodeId) !== undefined ||
    [task, view.services.get(task.serviceId)?.spec].some((each) =>
      isIngressPublished(each?.endpoint),
    )
  for (const network of view.networks.list()) {
    const table = found.get(network.id)
    found.delete(network.id)
    // Ignore tasks whose node has no known IP address. Other nodes cannot route to them.
    const on = there.filter((task) => isOn(task, network) && isReachable(view, task.nodeId))
    const hasTask = on.some((task) => task.nodeId === nodeId)
    const isIngress = network.spec?.ingress === true
    if (!hasTask && !isIngress) {
      if (table !== undefined)
        return `W4: ${nodeId} holds network ${network.id}, and no task there is on it`
      continue
    }
    const ends = isIngress
      ? [...view.nodes.list()].filter(
          ({ id }) => (hasTask || id === nodeId) && isReachable(view, id),
        )
      : []
    const expected = [
      ...on
        .filter((task) => !isIngress || isNeeded(task))
        .map((task) => lineOf(view, task.id, task.nodeId, { task, network })),
      ...ends.map(({ id }) => lineOf(view, id, id, { task: undefined, network })),
      ...listNames(view, network),
    ].sort()
    const actual = [
      ...[...(table?.endpoints.values() ?? [])].map(
        ({ id, nodeAddr, addresses, serving }) => `${id} ${nodeAddr} ${addresses} ${serving}`,
      ),
      ...[...(table?.services.values() ?? [])].map(
        ({ name, virtualIps }) => `${name} ${virtualIps}`,
      ),
    ].sort()
    const wrong =
      expected.find((line) => !actual.includes(line)) ??
      actual.find((line) => !expected.includes(line))
    if (wrong !== undefined)
      return `W4: ${nodeId} and the state differ about network ${network.id}: "${wrong}"`
  }
  for (const id of found.keys()) return `W4: ${nodeId} holds network ${id}, which is gone`
  return undefined
}

function isReachable(view: View, nodeId: string): boolean {
  return (view.nodes.get(nodeId)?.status?.addr ?? '') !== ''
}

/** Whether the task is assigned to a node and might still be running there. */
function isThere(task: Task): boolean {
  return TaskStateNumber[stateOf(task)] >= TaskStateNumber.assigned && mayBeThere(task)
}

function lineOf(
  view: View,
  id: string,
  nodeId: string,
  { task, network }: { readonly task: Task | undefined; readonly network: Network },
): string {
  const node = view.nodes.get(nodeId)
  const held = task === undefined ? [node?.ingressAddress] : task.networks
  const addresses = held
    .filter((on) => on?.networkId === network.id)
    .flatMap((on) => on?.addresses.map((address) => address.split('/')[0]) ?? [])
  const isMeant =
    task?.canary === false && stateOf(task) === 'running' && task.desiredState === 'running'
  const isServing = isMeant && node !== undefined && node.status?.state !== 'down'
  return `${id} ${node?.status?.addr ?? ''} ${addresses} ${isServing}`
}

/** Returns the name and the virtual IP of each service on the network. */
function listNames(view: View, network: Network): readonly string[] {
  return [...view.services.list()].flatMap(({ spec, virtualIps }) => {
    const isAttached = spec?.task?.networks.some(({ target }) => target === network.id) === true
    const isPublished =
      spec?.endpoint?.ports.some((port) => port.publishMode === 'ingress') === true
    if (!isAttached && !(isPublished && network.spec?.ingress === true)) return []
    const vip = virtualIps.find((on) => on.networkId === network.id)?.addresses ?? []
    return [`${spec?.annotations?.name} ${vip.map((address) => address.split('/')[0])}`]
  })
}
