/**
 * SwarmAttachments obtains IP addresses for `docker run` containers on swarm networks. To request
 * an address, this node lists the container in its node description, which it sends to the
 * managers. The container waits until the managers assign the address, and keeps it until it leaves
 * the network.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  type Attachment,
  emptyNodeDescription,
  type NetworkAddress,
  type NodeDescription,
} from '../../proto/gen/objects.ts'
import type { StandaloneContainer } from '../../proto/gen/standalone.ts'
import type { StandaloneRuntime } from '../runtime/runtime.ts'
import { listAttachments } from './model/attachments.ts'

/**
 * How long a container waits for the managers to assign its address on a swarm network. Docker has
 * the same timeout.
 */
const JOIN_MS = 20_000
const POLL_MS = 20

export class SwarmAttachments {
  readonly #runtime: Pick<StandaloneRuntime, 'findAddress'>
  readonly #checkDescription: (description: NodeDescription) => void
  readonly #wanted: Map<string, readonly Attachment[]> = new Map()
  #onChange: () => void = () => undefined

  /** `checkDescription` throws a SwarmError for a description that the managers would reject. */
  constructor(
    runtime: Pick<StandaloneRuntime, 'findAddress'>,
    checkDescription: (description: NodeDescription) => void,
  ) {
    this.#checkDescription = checkDescription
    this.#runtime = runtime
  }

  /**
   * Returns the standalone containers that use swarm networks, along with those networks. The node
   * must report them to the managers, which assign their addresses.
   */
  list(): readonly Attachment[] {
    return [...this.#wanted.values()].flat()
  }

  watch(onChange: () => void): void {
    this.#onChange = onChange
  }

  /**
   * Throws a SwarmError if the managers would reject this container's network attachments. The node
   * sends them as part of its node description. One invalid attachment would get the whole
   * description rejected, and the node could then run no tasks.
   */
  check(container: StandaloneContainer): void {
    const others = [...this.#wanted].flatMap(([id, own]) => (id === container.id ? [] : own))
    const attachments = [...others, ...listAttachments(container)]
    try {
      this.#checkDescription({ ...emptyNodeDescription, attachments })
    } catch (cause) {
      if (!(cause instanceof SwarmError)) throw cause
      const message = `container ${container.name} cannot be on a network of the swarm: ${cause.message}`
      throw new SwarmError('invalid-argument', message, { cause })
    }
  }

  /**
   * Adds the container and its swarm networks to the node description that is sent to the managers.
   * The container's addresses stay reserved for as long as the description lists the container.
   */
  hold(container: StandaloneContainer): void {
    const wanted = listAttachments(container)
    const before = this.#wanted.get(container.id) ?? []
    if (isEqual(wanted, before)) return
    if (wanted.length === 0) this.#wanted.delete(container.id)
    else this.#wanted.set(container.id, wanted)
    this.#onChange()
  }

  /**
   * Waits for the managers to assign the container an address on each of its swarm networks.
   * Returns the addresses in the same order as the networks. Throws a SwarmError if the wait times
   * out, or if the container leaves the networks in the meantime.
   */
  async join(container: StandaloneContainer): Promise<readonly NetworkAddress[]> {
    this.check(container)
    this.hold(container)
    const given: NetworkAddress[] = []
    const endMs = performance.now() + JOIN_MS
    for (const { network } of listAttachments(container)) {
      let found = this.#runtime.findAddress(container.id, network)
      while (found === undefined) {
        if (!this.#wanted.has(container.id))
          throw new SwarmError(
            'unavailable',
            `the container left network ${network} before it got an address`,
          )
        if (performance.now() > endMs)
          throw new SwarmError(
            'unavailable',
            `could not attach to network ${network}: no manager assigned an address. Is the network attachable, and can this node reach a manager?`,
          )
        await delay(POLL_MS)
        found = this.#runtime.findAddress(container.id, network)
      }
      given.push(found)
    }
    return given
  }

  leave(id: string): void {
    if (this.#wanted.delete(id)) this.#onChange()
  }
}
