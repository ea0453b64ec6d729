/** Finds a service by its name, without a pass over all services. */
import type { Service } from '../../proto/gen/objects.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'

/** Returns the service with this name, in any case. */
export function findService(view: View, name: string): Service | undefined {
  const [service] = view.services.by('name', nameKey(name))
  return service
}

/** Returns the service with exactly this name. */
export function findNamedService(view: View, name: string): Service | undefined {
  const service = findService(view, name)
  return service?.spec?.annotations?.name === name ? service : undefined
}
