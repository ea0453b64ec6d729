/** Derives the events of a stack's stored variables and remembered routes (docs/events.md). */
import { isEqual } from '../../lib/equal.ts'
import { emptyStackSettings, type StackSettings } from '../../proto/gen/stack-settings.ts'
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
  ]
}
