/** Derives the events of a stack's stored variables, remembered routes and expiry (docs/events.md). */
import { isEqual } from '../../lib/equal.ts'
import {
  emptyStackSettings,
  type Preview,
  type StackSettings,
} from '../../proto/gen/stack-settings.ts'
import { newStackEvent } from './branch-events.ts'
import type { SwarmEvent } from './event.ts'

/** An event has no variable and no route, because both can hold passwords. */
export function listSettingsEvents(
  was: StackSettings = emptyStackSettings,
  is: StackSettings = emptyStackSettings,
): readonly SwarmEvent[] {
  const name = is.stack || was.stack
  const [before = 0, after = 0] = [was, is].map(({ revisions }) => revisions[0]?.number)
  return [
    ...(before === after ? [] : [newStackEvent(name, 'variables', { revision: String(after) })]),
    ...(isEqual(was.routes, is.routes) ? [] : [newStackEvent(name, 'routes', {})]),
    ...listPreviewEvents(name, was.preview, is.preview),
  ]
}

function listPreviewEvents(name: string, was?: Preview, is?: Preview): readonly SwarmEvent[] {
  if (is === undefined)
    return was ? [newStackEvent(name, was.end === 'none' ? 'keep' : 'remove', {})] : []
  if (is.end !== 'none' && (was?.end !== is.end || was.id !== is.id))
    return [newStackEvent(name, 'expire', { cause: is.end === 'expired' ? 'time' : 'request' })]
  if (is.untilMs === was?.untilMs) return []
  return [newStackEvent(name, 'expiry', { at: new Date(is.untilWallMs).toISOString() })]
}
