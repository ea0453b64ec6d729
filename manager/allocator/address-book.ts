/**
 * AddressBook tracks which IP addresses are in use on each network, and by which service, node or
 * task. It is derived from the replicated state alone, so a new leader can rebuild it exactly.
 */
import type { Network, NetworkAddress, Node, Service, Task } from '../../proto/gen/objects.ts'
import { hasLeftNetworks, holdsAddressesUnplaced } from '../model/networks.ts'
import type { View } from '../store/view.ts'
import { AddressSpace } from './address-space.ts'

export type HolderTable = 'services' | 'nodes' | 'tasks'

type Holder = { readonly table: HolderTable; readonly id: string }

const NONE: readonly NetworkAddress[] = []

export class AddressBook {
  readonly #spaces: Map<string, AddressSpace> = new Map()
  /** The IP addresses of each service, node and task, keyed by its ID. */
  readonly #held: Readonly<Record<HolderTable, Map<string, readonly NetworkAddress[]>>> = {
    services: new Map(),
    nodes: new Map(),
    tasks: new Map(),
  }
  /** The tasks that have addresses, and that the scheduler has not placed yet. */
  readonly #unplaced: Set<string> = new Set()
  /** Whether a service, node or task is waiting because its network ran out of addresses. */
  #hasRefused = false
  #hasFreed = false

  constructor(view: View) {
    for (const network of view.networks.list()) this.noteNetwork(network.id, network)
    for (const service of view.services.list()) this.note('services', service.id, service)
    for (const node of view.nodes.list()) this.note('nodes', node.id, node)
    for (const task of view.tasks.list()) this.note('tasks', task.id, task)
    for (const space of this.#spaces.values()) space.skipTaken()
  }

  /**
   * Records that a network was created, changed or removed. `network` is undefined after a removal.
   */
  noteNetwork(id: string, network: Network | undefined): void {
    if (network === undefined) this.#spaces.delete(id)
    else if (this.#spaces.has(id)) this.#spaces.get(id)?.setSubnets(network.ipam)
    else if (network.vni > 0) this.#spaces.set(id, new AddressSpace(network.ipam))
  }

  /**
   * Records the current addresses of a service, node or task. For a removed object, pass undefined
   * as `object`. This frees the addresses that the object held.
   */
  note(table: HolderTable, id: string, object: Service | Node | Task | undefined): void {
    this.#hold({ table, id }, object === undefined ? NONE : listHeld(object))
    if (table !== 'tasks') return
    const task = object && 'networks' in object ? object : undefined
    if (task !== undefined && holdsAddressesUnplaced(task)) this.#unplaced.add(id)
    else if (this.#unplaced.delete(id)) this.#hasFreed = true
  }

  /**
   * Returns whether somebody waits for an address of this network, and no task may give one back.
   */
  isExhausted(networkId: string): boolean {
    return (
      this.#hasRefused && this.#unplaced.size === 0 && this.#spaces.get(networkId)?.isFull === true
    )
  }

  /**
   * Returns whether the allocator should retry failed address allocations. That is the case if an
   * address was freed since the last call, and a service, node or task is waiting for an address.
   */
  takeFreed(): boolean {
    const isFreed = this.#hasRefused && this.#hasFreed
    if (isFreed) this.#hasRefused = false
    this.#hasFreed = false
    return isFreed
  }

  /**
   * Assigns a free address on the network to a service, node or task, and returns it. If `wanted`
   * is not empty, the address is chosen from that list. Returns undefined if no address is free or
   * the network has no subnet yet.
   */
  take(
    holder: Holder,
    networkId: string,
    wanted: readonly string[] = [],
  ): NetworkAddress | undefined {
    const space = this.#spaces.get(networkId)
    const addresses = wanted.length > 0 ? space?.findFreeOf(wanted) : space?.findFree()
    if (addresses === undefined) {
      this.#hasRefused = true
      return undefined
    }
    const taken = { networkId, addresses }
    this.#hold(holder, [...(this.#held[holder.table].get(holder.id) ?? NONE), taken])
    return taken
  }

  /**
   * Rolls back a partial allocation. A task needs an address on every one of its networks to start,
   * so this frees the addresses that it did get.
   */
  release(holder: Holder): void {
    this.#hold(holder, NONE)
  }

  #hold({ table, id }: Holder, addresses: readonly NetworkAddress[]): void {
    const held = this.#held[table]
    const before = held.get(id) ?? NONE
    const isSame =
      before.length === addresses.length &&
      before.every((each, at) => isSameAddress(each, addresses[at]))
    if (isSame) return
    for (const each of addresses) this.#spaces.get(each.networkId)?.hold(each.addresses)
    for (const each of before) this.#spaces.get(each.networkId)?.release(each.addresses)
    if (addresses.length === 0) held.delete(id)
    else held.set(id, addresses)
    this.#hasFreed ||= before.some((each) => !addresses.some((other) => isSameAddress(each, other)))
  }
}

function listHeld(object: Service | Node | Task): readonly NetworkAddress[] {
  if ('virtualIps' in object) return object.virtualIps
  if ('networks' in object) return hasLeftNetworks(object) ? NONE : object.networks
  const attached = object.attachedAddresses.flatMap(({ address }) => address ?? [])
  return object.ingressAddress === undefined ? attached : [object.ingressAddress, ...attached]
}

function isSameAddress(left: NetworkAddress, right: NetworkAddress | undefined): boolean {
  return left.networkId === right?.networkId && left.addresses[0] === right.addresses[0]
}
