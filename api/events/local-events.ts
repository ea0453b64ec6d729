/**
 * Keeps the latest events of this node's standalone containers, images, volumes and networks for
 * `GET /events`. As in Docker, clients can also request past events. Unlike swarm events, these are
 * local to this node.
 */

import type { StandaloneContainers } from '../../engine/standalone/local-containers.ts'
import type { StandaloneEvent } from '../../engine/standalone/model/requests.ts'
import { isObject } from '../../lib/json/json.ts'
import { emptyContainerSpec } from '../../proto/gen/specs.ts'
import { type Filters, passes, passesLabels } from '../query.ts'

/** The maximum number of events kept in memory. Docker uses the same limit. */
const EVENTS_MAX = 256
const NETWORK_ACTIONS = ['connect', 'disconnect']
const KINDS = ['container', 'network', 'daemon', 'image', 'plugin', 'volume', 'service', 'node']

export type LocalEvent = {
  readonly type: 'container' | 'image' | 'network' | 'volume'
  readonly action: string
  readonly id: string
  readonly attributes: Readonly<Record<string, string>>
  readonly wallMs: number
}

export class LocalEvents {
  #events: readonly LocalEvent[] = []
  /** The total number of events since the daemon started, including those dropped from memory. */
  #end = 0
  readonly #listeners = new Set<() => void>()
  readonly #stop: () => void

  constructor(standalone: Pick<StandaloneContainers, 'watch'>) {
    this.#stop = standalone.watch((event) => this.emitContainer(event))
  }

  emitContainer(event: StandaloneEvent): void {
    this.emit(toLocal(event))
  }

  emit(event: LocalEvent): void {
    this.#events = [...this.#events, event].slice(-EVENTS_MAX)
    this.#end += 1
    for (const listener of this.#listeners) listener()
  }

  get end(): number {
    return this.#end
  }

  /**
   * Returns the events starting at sequence number `next`, except those that are no longer in
   * memory.
   */
  read(next: number): readonly LocalEvent[] {
    const count = Math.min(this.#end - next, this.#events.length)
    return count <= 0 ? [] : this.#events.slice(-count)
  }

  listen(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  close(): void {
    this.#stop()
  }
}

export function isLocalWanted(filters: Filters, event: LocalEvent): boolean {
  const { type, action, id, attributes } = event
  return (
    passes(filters, 'type', (value) => value === type) &&
    passes(filters, 'event', (value) => value === action || action.startsWith(`${value}:`)) &&
    passes(filters, 'scope', (value) => value === 'local') &&
    passesLabels(filters, 'label', new Map(Object.entries(attributes))) &&
    KINDS.every((kind) =>
      passes(filters, kind, (value) =>
        kind === type
          ? id.startsWith(value) || attributes['name'] === value
          : attributes[kind] === value,
      ),
    )
  )
}

/**
 * Returns an event as JSON text. Container events also get the legacy fields `status`, `id` and
 * `from`, because docker-compose version 1 needs them.
 */
export function formatEvent(
  event: Omit<LocalEvent, 'type'> & { readonly type: string },
  scope: 'local' | 'swarm' = 'local',
  eventId?: string,
): string {
  const { type, action, id, attributes, wallMs } = event
  const old = type === 'container' ? { status: action, id, from: attributes['image'] ?? '' } : {}
  const message = {
    ...old,
    Type: type,
    Action: action,
    Actor: { ID: id, Attributes: attributes },
    scope,
    time: Math.floor(wallMs / 1_000),
    timeNano: wallMs * 1e6,
    EventID: eventId,
  }
  return `${JSON.stringify(message)}\n`
}

function toLocal({ action, container, attributes, wallMs }: StandaloneEvent): LocalEvent {
  const { id, name, task } = container
  if (NETWORK_ACTIONS.includes(action)) {
    const { networkId = '', network = '' } = attributes
    const shown = { container: id, name: network, type: 'bridge' }
    return { type: 'network', action, id: networkId, attributes: shown, wallMs }
  }
  const config: unknown = JSON.parse(container.config || '{}')
  const image = isObject(config) ? String(config['Image'] ?? '') : ''
  const { labels } = task?.spec?.container ?? emptyContainerSpec
  const shown = { ...Object.fromEntries(labels), ...attributes, image, name }
  return { type: 'container', action, id, attributes: shown, wallMs }
}
