/**
 * NetworkTable holds one network's endpoints and services, and makes the messages about them.
 * `network-book.ts` fills it, and `session-networks.ts` knows which part a node has.
 */
import { isEqual } from '../../lib/equal.ts'
import {
  type Endpoint,
  emptyNetworkChange,
  type NetworkChange,
  type NetworkService,
  writeEndpoint,
  writeNetworkService,
} from '../../proto/gen/dispatcher.ts'
import type { Network } from '../../proto/gen/objects.ts'
import { hashEntry, TableHistory } from './table-digests.ts'

/** Says which entries of the ingress network a node gets, apart from its own and the services. */
export type Part = {
  /** The addresses of the other nodes. */
  readonly ends: boolean
  /** The tasks that are on the network only for their routes. */
  readonly routed: boolean
}

/** A changed entry. With `only`, just that node and the nodes with that part need it. */
export type Touch = {
  readonly id: string
  readonly only?: { readonly nodeId: string; readonly part: keyof Part } | undefined
}

export class NetworkTable {
  #network: Network
  /** By the id of the task, standalone container or node. */
  readonly #endpoints = new Map<string, Endpoint>()
  readonly #services = new Map<string, NetworkService>()
  /** The nodes of the tasks that are here only for their routes. */
  readonly #routedOn = new Map<string, string>()
  readonly #history = new TableHistory<Touch>()
  /** The sessions share these messages, so each is encoded once. */
  readonly #wholes = new Map<string, NetworkChange>()

  constructor(network: Network) {
    this.#network = network
  }

  get network(): Network {
    return this.#network
  }

  set network(network: Network) {
    this.#network = network
    this.#wholes.clear()
  }

  listEndpointIds(): readonly string[] {
    return [...this.#endpoints.keys()]
  }

  hasService(id: string): boolean {
    return this.#services.has(id)
  }

  /** Stores or removes an endpoint. Returns undefined if nothing has changed. */
  putEndpoint(id: string, endpoint: Endpoint | undefined, routedOn?: string): Touch | undefined {
    const [known, knownOn] = [this.#endpoints.get(id), this.#routedOn.get(id)]
    if (isEqual(known, endpoint) && (!endpoint || knownOn === routedOn)) return undefined
    put(this.#endpoints, id, endpoint)
    put(this.#routedOn, id, endpoint && routedOn)
    const isEnd = (endpoint ?? known)?.serviceId === ''
    const nodeId = isEnd ? id : known && endpoint ? knownOn && routedOn : (knownOn ?? routedOn)
    const only = nodeId ? ({ nodeId, part: isEnd ? 'ends' : 'routed' } as const) : undefined
    const hash = endpoint && hashEntry(endpoint, writeEndpoint, Number(routedOn !== undefined))
    return this.#note({ id, only }, hash)
  }

  putService(id: string, service: NetworkService | undefined): Touch | undefined {
    if (isEqual(this.#services.get(id), service)) return undefined
    put(this.#services, id, service)
    const hash = service && hashEntry(service, writeNetworkService)
    return this.#note({ id }, hash)
  }

  /** Returns what has changed since a message with this digest, or undefined if that is not known. */
  findChangesSince(digest: string | undefined, part: Part): readonly Touch[] | undefined {
    const [name, sum] = digest?.split(' ') ?? []
    return name === nameOf(part) ? this.#history.findChangesSince(Number(sum)) : undefined
  }

  /** Returns the messages with all that a node needs. `taskIds` are its tasks. */
  describeAll(part: Part, nodeId: string, taskIds: readonly string[]): readonly NetworkChange[] {
    const whole = this.#wholes.getOrInsertComputed(nameOf(part), () => ({
      ...this.#newChange(part),
      full: true,
      endpoints: [...this.#endpoints.values()].filter((each) => this.#isIn(part, each)),
      services: [...this.#services.values()],
    }))
    const endpoints = [nodeId, ...taskIds]
      .flatMap((id) => this.#endpoints.get(id) ?? [])
      .filter((each) => !this.#isIn(part, each))
    return endpoints.length === 0 ? [whole] : [whole, { ...this.#newChange(part), endpoints }]
  }

  describeChanges(part: Part, nodeId: string, ids: readonly string[]): NetworkChange {
    const isKnown = (each: Endpoint): boolean =>
      this.#isIn(part, each) || each.id === nodeId || this.#routedOn.get(each.id) === nodeId
    const endpoints = ids.flatMap((id) => this.#endpoints.get(id) ?? []).filter(isKnown)
    const services = ids.flatMap((id) => this.#services.get(id) ?? [])
    const kept = new Set([...endpoints, ...services].map(({ id }) => id))
    const removedIds = ids.filter((id) => !kept.has(id))
    return { ...this.#newChange(part), endpoints, services, removedIds }
  }

  #isIn({ ends, routed }: Part, { id, serviceId }: Endpoint): boolean {
    return serviceId === '' ? ends : routed || !this.#routedOn.has(id)
  }

  #newChange(part: Part): NetworkChange {
    const digest = `${nameOf(part)} ${this.#history.digest}`
    return { ...emptyNetworkChange, network: this.#network, digest }
  }

  #note(touch: Touch, hash: number | undefined): Touch {
    this.#history.note(touch.id, hash, touch)
    this.#wholes.clear()
    return touch
  }
}

export function nameOf({ ends, routed }: Part): string {
  return `${Number(ends)}${Number(routed)}`
}

function put<T>(map: Map<string, T>, id: string, value: T | undefined): void {
  if (value === undefined) map.delete(id)
  else map.set(id, value)
}
