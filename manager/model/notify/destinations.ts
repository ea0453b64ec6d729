/**
 * Reads the destinations of notifications (docs/notifications.md). `manager/notify` changes them.
 * A URL can be a password, so only `formatServer` may turn it into text for users.
 */
import type { Destination, DestinationSpec } from '../../../proto/gen/notify.ts'
import type { Change } from '../../store/change.ts'
import { type ApiCaller, isScoped, may } from '../access/access.ts'
import { includesStack } from '../access/stack-patterns.ts'

/** The longest time that one delivery may take. */
export const SEND_TIMEOUT_MS = 10_000
/** The longest time that a delivery may wait for log lines before it begins. */
export const LOGS_TIMEOUT_MS = 3_000

/** A heartbeat gets no messages. Its monitor raises the alarm when the requests stop. */
export function isHeartbeat({ spec }: Destination): boolean {
  return spec?.type === 'heartbeat'
}

/** Returns the key of the problem that the destination has while its messages do not arrive. */
export function getProblemKey({ id }: Destination): string {
  return `destination ${id}`
}

/** Returns the scheme, host and port of the destination's URL. */
export function formatServer({ url }: DestinationSpec): string {
  const parsed = URL.parse(url)
  return parsed ? `${parsed.protocol}//${parsed.host}` : ''
}

/**
 * Returns the destination as a caller other than an administrator may see it. A caller with a scope
 * sees only destinations that get nothing but messages about the caller's stacks.
 */
export function showDestination(
  caller: ApiCaller,
  destination: Destination,
): Destination | undefined {
  const { spec } = destination
  if (spec === undefined || !may(caller, 'cluster:read')) return undefined
  const isOwn =
    spec.stacks.length > 0 && spec.stacks.every((each) => includesStack(caller.stacks, each))
  if (isScoped(caller) && !isOwn) return undefined
  return {
    ...destination,
    spec: { ...spec, url: formatServer(spec), user: '', password: '' },
    deliveredTitle: may(caller, 'service:read') ? destination.deliveredTitle : '',
  }
}

/** Pauses a destination after a restore, because the original swarm may still send to it. */
export function toRestoredDestination(destination: Destination): Change {
  const object = {
    ...destination,
    isPaused: true,
    queue: [],
    attemptId: '',
    failure: undefined,
    dropped: 0,
  }
  return { kind: 'update', table: 'destinations', object }
}
