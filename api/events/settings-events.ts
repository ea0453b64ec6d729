/** Derives the events of a stack's stored variables and remembered routes (docs/events.md). */
import { isEqual } from '../../lib/equal.ts'
import { labelsOfStack } from '../../manager/model/following/branches.ts'
import { emptyStackSettings, type StackSettings } from '../../proto/gen/stack-settings.ts'
import type { Attributes, SwarmEvent } from './event.ts'

/** An event has no variable and no route, because both can hold passwords. */
export function listSettingsEvents(
  was: StackSettings = emptyStackSettings,
  is: StackSettings = emptyStackSettings,
): readonly SwarmEvent[] {
  const name = is.stack || was.stack
  const toEvent = (action: SwarmEvent['action'], facts: Attributes): SwarmEvent => {
    const attributes = { name, ...facts }
    const labels = labelsOfStack(name)
    return { type: 'stack', action, id: name, attributes, labels, container: undefined }
  }
  const [before = 0, after = 0] = [was, is].map(({ revisions }) => revisions[0]?.number)
  return [
    ...(before === after ? [] : [toEvent('variables', { revision: String(after) })]),
    ...(isEqual(was.routes, is.routes) ? [] : [toEvent('routes', {})]),
  ]
}
