/**
 * Emits Docker events (`GET /events`) for actions that clients request on this node. This file does
 * not emit lifecycle events such as `start`. Those come from `StandaloneContainers`.
 */
import type { Api } from '../route.ts'
import { findStandalone } from './standalone-task.ts'

type Attributes = Readonly<Record<string, string>>

/** Emits a container event. Does nothing if the container belongs to a service. */
export function emitContainerEvent(
  api: Api,
  id: string,
  action: string,
  attributes: Attributes = {},
): void {
  const container = findStandalone(api, { id })
  if (container !== undefined)
    api.localEvents.emitContainer({ action, container, attributes, wallMs: api.wallMs() })
}

export function emitObjectEvent(
  api: Api,
  type: 'image' | 'network' | 'volume',
  event: { readonly action: string; readonly id: string; readonly attributes?: Attributes },
): void {
  const { action, id, attributes = {} } = event
  api.localEvents.emit({ type, action, id, attributes, wallMs: api.wallMs() })
}
