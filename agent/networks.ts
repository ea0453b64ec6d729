/**
 * Stores the tasks, services and addresses of every network that this node needs, as one table per
 * network. Managers send the tables along with the node's task list (docs/overlay.md). After each
 * change, the agent hands all tables to the container runtime, which configures the kernel. After a
 * restart, the agent leaves the kernel's configuration unchanged until a complete task list arrives
 * from the managers.
 */

import type { NetworkTable } from '../engine/network/swarm/network-table.ts'
import { changeRouteTable, type RouteTable } from '../engine/network/swarm/route-table.ts'
import { changeMap, changeTable } from '../engine/network/swarm/table-changes.ts'
import type { DesiredNetworks } from '../engine/runtime/runtime.ts'
import { ROUTES_TABLE, SHIELD_TABLE, ZERO_MARK } from '../proto/assignment-mark.ts'
import type { AssignmentMark, Assignments, ShieldedHost } from '../proto/gen/dispatcher.ts'
import type { Network, Task } from '../proto/gen/objects.ts'
import { type LinkOptions, parseStoredLinkOptions } from '../rules/link-options.ts'
import { REACHABLE, type Reachable } from '../rules/swarm-ports.ts'

/**
 * A request to configure the node's networks in the kernel. `told` is the desired state, as told by
 * the managers. `mark` is the sequence number of the manager's message that caused the update.
 */
export type NetworkUpdate = { readonly told: DesiredNetworks; readonly mark: AssignmentMark }

export class Networks {
  readonly #nodeId: string
  #tables: ReadonlyMap<string, NetworkTable> = new Map()
  #routes: RouteTable | undefined
  #shielded: ReadonlyMap<string, ShieldedHost> | undefined
  #digests = new Map<string, string>()
  /**
   * The sequence number of the last manager message that changed a network. Undefined once the
   * change is handed to the runtime.
   */
  #pendingMark: AssignmentMark | undefined

  constructor(nodeId: string) {
    this.#nodeId = nodeId
  }

  /** Returns the digests of the tables. The agent sends them in `hello`, and then gets only changes. */
  get digests(): ReadonlyMap<string, string> {
    return new Map(this.#digests)
  }

  /** Applies the changes of networks and routes that the managers sent along with the node's tasks. */
  accept(message: Assignments): void {
    const { full, networks, removedNetworkIds, router, shield, mark = ZERO_MARK } = message
    const isChanged =
      (router ?? shield) !== undefined ||
      networks.length + removedNetworkIds.length > 0 ||
      message.updates.some(({ spec }) => spec?.container?.reach.length)
    if (!full && !isChanged) return
    this.#noteDigests(message)
    if (full && router === undefined) this.#routes = undefined
    if (full && !shield?.isPartial) this.#shielded = undefined
    if (shield !== undefined)
      this.#shielded = shield.isOn
        ? changeMap(this.#shielded, shield.hosts, shield.removedIds)
        : undefined
    if (router !== undefined) this.#routes = changeRouteTable(this.#routes, router)
    const tables = new Map(full ? [] : this.#tables)
    for (const id of removedNetworkIds) tables.delete(id)
    for (const change of networks) {
      const id = change.network?.id ?? ''
      tables.set(id, changeTable(tables.get(id) ?? this.#tables.get(id), change))
    }
    this.#tables = tables
    this.#pendingMark = mark
  }

  list(): readonly Network[] {
    return [...this.#tables.values()].map(({ network }) => network)
  }

  leave(): void {
    this.#tables = new Map()
    this.#routes = undefined
    this.#shielded = undefined
    this.#digests.clear()
    this.#pendingMark = ZERO_MARK
  }

  /**
   * Returns the desired configuration of this node's networks, or undefined if the managers have
   * sent no network change since the last call. They send such a change with every new task on a
   * network. `tasks` supplies each task's DNS servers, interface options and reach.
   */
  take(tasks: () => Iterable<Task>): NetworkUpdate | undefined {
    const mark = this.#pendingMark
    if (mark === undefined) return undefined
    this.#pendingMark = undefined
    const nameServers = new Map<string, readonly string[]>()
    const linkOptions = new Map<string, ReadonlyMap<string, LinkOptions>>()
    const granted: Record<Reachable, string[]> = { 'swarm-ports': [], 'cloud-metadata': [] }
    const privatePorts = new Map<string, readonly boolean[]>()
    for (const { id, networks, spec, endpoint } of tasks()) {
      const marks = endpoint?.ports.flatMap((port) =>
        port.publishMode === 'host' ? port.isPrivate : [],
      )
      if (marks?.includes(true)) privatePorts.set(id, marks)
      for (const name of REACHABLE)
        if (spec?.container?.reach.includes(name)) granted[name].push(id)
      const own = spec?.container?.dns?.nameservers ?? []
      if (networks.length > 0 && own.length > 0) nameServers.set(id, own)
      const wanted = spec?.networks.filter(({ driverOptions }) => driverOptions.size > 0) ?? []
      if (wanted.length > 0)
        linkOptions.set(
          id,
          new Map(wanted.map((each) => [each.target, parseStoredLinkOptions(each.driverOptions)])),
        )
    }
    const tables = [...this.#tables.values()]
    return {
      told: {
        tables,
        routes: this.#routes,
        nodeId: this.#nodeId,
        nameServers,
        linkOptions,
        shielded: this.#shielded,
        granted,
        ...(privatePorts.size > 0 && { privatePorts }),
      },
      mark,
    }
  }

  #noteDigests({ full, networks, removedNetworkIds, router, shield }: Assignments): void {
    const digests = this.#digests
    if (full) digests.clear()
    for (const id of removedNetworkIds) digests.delete(id)
    for (const { network, digest } of networks) digests.set(network?.id ?? '', digest)
    if (router !== undefined) digests.set(ROUTES_TABLE, router.digest)
    if (shield !== undefined) digests.set(SHIELD_TABLE, shield.digest)
  }
}
