/**
 * SessionNetworks selects the network data for one node and records what was sent
 * (docs/overlay.md). A node receives data for the ingress network and for every network that its
 * tasks and standalone containers use.
 *
 * Each node has its own address on the ingress network. These addresses are sent only to nodes that
 * run a task on that network. Such a task needs them to send replies back to whichever node
 * accepted the client's connection.
 */
import {
  type Endpoint,
  emptyNetworkChange,
  type NetworkChange,
} from '../../proto/gen/dispatcher.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { hasLeftNetworks } from '../model/networks.ts'
import { isolate } from '../store/runner.ts'
import type { NetworkBook, NetworkTable, Touched } from './network-book.ts'

/**
 * The addresses that a node receives for a network. Both tasks and nodes have addresses on the
 * ingress network. `without-ends` omits those of the other nodes.
 */
type Part = 'all' | 'without-ends'

export type NetworkUpdate = {
  readonly networks: readonly NetworkChange[]
  readonly removedNetworkIds: readonly string[]
}

const NO_UPDATE: NetworkUpdate = { networks: [], removedNetworkIds: [] }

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
   * session's agent covers them. Returns false if the agent does not need that network.
   */
  touch(networkId: string, ids: Touched): boolean {
    if (!this.#sent.has(networkId))
      return (
        this.#book.find(networkId)?.network.spec?.ingress === true ||
        this.#book.attachedTo(this.#nodeId).has(networkId)
      )
    const touched = this.#touched.get(networkId)
    if (touched === undefined) this.#touched.set(networkId, new Set(ids))
    else for (const id of ids) touched.add(id)
    return true
  }

  /** Forces the next message to include the full data for every network. */
  touchAll(): void {
    for (const id of this.#sent.keys()) this.#sent.set(id, undefined)
  }

  /**
   * Forgets which network data was sent to the node, so that the next message contains all of it
   * again.
   */
  reset(): void {
    this.#sent.clear()
    this.#touched.clear()
  }

  /**
   * Returns the network changes to send to a node that runs these tasks, and records them as sent.
   */
  next(tasks: Iterable<Task>): NetworkUpdate {
    const parts = this.#listParts(tasks)
    if (parts.size === 0 && this.#sent.size === 0) return NO_UPDATE
    const removedNetworkIds = [...this.#sent.keys()].filter((id) => !parts.has(id))
    const sent = new Map<string, Part | undefined>(parts)
    const networks = [...parts].flatMap(([id, part]) => {
      const page = this.#book.find(id)
      const changes = page ? isolate('networks', id, () => this.#listChanges(page, part)) : []
      if (changes === undefined) sent.set(id, undefined)
      return changes ?? []
    })
    this.#sent = sent
    this.#touched.clear()
    return { networks, removedNetworkIds }
  }

  #listParts(tasks: Iterable<Task>): Map<string, Part> {
    const parts = new Map<string, Part>()
    for (const { network } of this.#book.list())
      if (network.spec?.ingress === true) parts.set(network.id, 'without-ends')
    for (const task of tasks)
      if (task.networks.length > 0 && !hasLeftNetworks(task))
        for (const { networkId } of task.networks)
          if (this.#book.find(networkId) !== undefined) parts.set(networkId, 'all')
    for (const id of this.#book.attachedTo(this.#nodeId)) parts.set(id, 'all')
    return parts
  }

  #listChanges(
    { network, endpoints, services }: NetworkTable,
    part: Part,
  ): readonly NetworkChange[] {
    const isKnown = (endpoint: Endpoint): boolean =>
      part === 'all' || endpoint.serviceId !== '' || endpoint.id === this.#nodeId
    if (this.#sent.get(network.id) !== part) {
      const known = [...endpoints.values()].filter(isKnown)
      const all = { endpoints: known, services: [...services.values()] }
      return [{ ...emptyNetworkChange, network, full: true, ...all }]
    }
    const ids = [...(this.#touched.get(network.id) ?? [])]
    const change = {
      endpoints: ids
        .map((id) => endpoints.get(id))
        .filter((each) => each !== undefined)
        .filter(isKnown),
      services: ids.map((id) => services.get(id)).filter((each) => each !== undefined),
      removedIds: ids.filter((id) => !endpoints.has(id) && !services.has(id)),
    }
    return ids.length === 0 ? [] : [{ ...emptyNetworkChange, network, ...change }]
  }
}
