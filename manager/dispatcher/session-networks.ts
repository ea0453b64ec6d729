/**
 * SessionNetworks selects the network data for one node and records what was sent
 * (docs/overlay.md). A node receives data for the ingress network and for every network that its
 * tasks and standalone containers use.
 *
 * Each node has its own address on the ingress network. These addresses are sent only to nodes that
 * run a task on that network. Such a task needs them to send replies back to whichever node
 * accepted the client's connection. A task that is there only for its routes is sent only to the
 * routers and to its own node.
 */
import type { NetworkChange } from '../../proto/gen/dispatcher.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { hasLeftNetworks } from '../model/networks.ts'
import { isolate } from '../store/runner.ts'
import type { NetworkBook } from './network-book.ts'
import { type NetworkTable, nameOf, type Part, type Touch } from './network-table.ts'

export type NetworkUpdate = {
  readonly networks: readonly NetworkChange[]
  readonly removedNetworkIds: readonly string[]
}

export type NetworkNeeds = {
  readonly tasks: readonly Task[]
  /** Whether the node needs the tasks that are on the ingress network only for their routes. */
  readonly routed: boolean
  /** The digests of the tables that the agent has from an earlier session, by network id. */
  readonly held?: ReadonlyMap<string, string> | undefined
}

const NO_UPDATE: NetworkUpdate = { networks: [], removedNetworkIds: [] }
const ALL: Part = { ends: true, routed: true }

export class SessionNetworks {
  readonly #nodeId: string
  readonly #book: NetworkBook
  /**
   * Maps each network id to the part of its address table that the node has received. Undefined
   * means that the table must be resent.
   */
  #sent: Map<string, Part | undefined> = new Map()
  /**
   * The ids of endpoints and services that may have changed since the last message, by network id.
   */
  #touched: Map<string, Set<string>> = new Map()

  constructor(nodeId: string, book: NetworkBook) {
    this.#nodeId = nodeId
    this.#book = book
  }

  /**
   * Marks endpoints and services of a network as possibly changed, so that the next message to this
   * session's agent covers them. Returns false if the agent needs none of them.
   */
  touch(networkId: string, touches: readonly Touch[]): boolean {
    if (!this.#sent.has(networkId))
      return (
        this.#book.find(networkId)?.network.spec?.ingress === true ||
        this.#book.attachedTo(this.#nodeId).has(networkId)
      )
    const ids = this.#listNeeded(touches, this.#sent.get(networkId) ?? ALL)
    if (ids.length === 0) return false
    const touched = this.#touched.get(networkId)
    if (touched === undefined) this.#touched.set(networkId, new Set(ids))
    else for (const id of ids) touched.add(id)
    return true
  }

  /** Forces the next message to include the full data for every network. */
  touchAll(): void {
    for (const id of this.#sent.keys()) this.#sent.set(id, undefined)
  }

  /** Returns the network changes to send to the node, and records them as sent. */
  next(needs: NetworkNeeds): NetworkUpdate {
    const parts = this.#listParts(needs)
    if (parts.size === 0 && this.#sent.size === 0) return NO_UPDATE
    const removedNetworkIds = [...this.#sent.keys()].filter((id) => !parts.has(id))
    const sent = new Map<string, Part | undefined>(parts)
    const networks = [...parts].flatMap(([id, part]) => {
      const table = this.#book.find(id)
      const changes = table
        ? isolate('networks', id, () => this.#listChanges(table, part, needs))
        : []
      if (changes === undefined) sent.set(id, undefined)
      return changes ?? []
    })
    this.#sent = sent
    this.#touched.clear()
    return { networks, removedNetworkIds }
  }

  #listParts({ tasks, routed }: NetworkNeeds): Map<string, Part> {
    const parts = new Map<string, Part>()
    const { ingressIds } = this.#book
    const join = (id: string): unknown =>
      parts.set(id, ingressIds.includes(id) ? { ends: true, routed } : ALL)
    for (const id of ingressIds) parts.set(id, { ends: false, routed })
    for (const task of tasks)
      if (!hasLeftNetworks(task))
        for (const { networkId } of task.networks)
          if (this.#book.find(networkId) !== undefined) join(networkId)
    for (const id of this.#book.attachedTo(this.#nodeId)) join(id)
    return parts
  }

  #listChanges(table: NetworkTable, part: Part, needs: NetworkNeeds): readonly NetworkChange[] {
    const { id } = table.network
    const sent = this.#sent.get(id)
    if (sent !== undefined && nameOf(sent) === nameOf(part)) {
      const ids = this.#touched.get(id)
      return ids === undefined ? [] : [table.describeChanges(part, this.#nodeId, [...ids])]
    }
    const missed = table.findChangesSince(needs.held?.get(id), part)
    if (missed !== undefined)
      return [
        table.describeChanges(part, this.#nodeId, [...new Set(this.#listNeeded(missed, part))]),
      ]
    const taskIds = needs.tasks.map((task) => task.id)
    return table.describeAll(part, this.#nodeId, taskIds)
  }

  #listNeeded(touches: readonly Touch[], part: Part): readonly string[] {
    return touches
      .filter(({ only }) => only === undefined || part[only.part] || only.nodeId === this.#nodeId)
      .map(({ id }) => id)
  }
}
