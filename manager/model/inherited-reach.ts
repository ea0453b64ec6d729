/**
 * Keeps the reach that an upgrade gave to a service (`migrations/store/services.ts`) until somebody
 * changes it. Neither the service's file nor the tokens that deploy it know of that reach.
 */
import { isEqual } from '../../lib/equal.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'

/** `isFromFile` says that an empty reach is only an omission. */
export function keepInheritedReach(
  before: ServiceSpec | undefined,
  spec: ServiceSpec,
  isFromFile: boolean,
): ServiceSpec {
  const { reach = [], inheritsReach = false } = before?.task?.container ?? {}
  const { task } = spec
  if (!inheritsReach || task?.container === undefined) return spec
  const asked = task.container.reach
  if (asked.length === 0 ? !isFromFile : !isEqual(asked, reach)) return spec
  return { ...spec, task: { ...task, container: { ...task.container, reach, inheritsReach } } }
}
