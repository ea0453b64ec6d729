/** Keeps the routes that a stack remembers when Docker's client deploys it. They may have guards. */
import { isRememberedLabel } from '../../../lib/docker/route-labels.ts'
import type { ServiceUpdate } from '../../../proto/gen/control.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { isFromFile } from '../../model/following/tag-redeployment.ts'
import { withStackRoutes } from '../../model/stack-settings/route-labels.ts'
import { readSettings } from '../../model/stack-settings/settings.ts'
import { findStackName } from '../../model/stacks.ts'
import type { View } from '../../store/view.ts'

/** `docker stack deploy` sends the file's labels as ordinary updates, and knows no remembered routes. */
export function keepStackRoutes(view: View, request: ServiceUpdate): ServiceUpdate {
  const { id, spec, rollback } = request
  const service = view.services.get(id)
  const stack = service && findStackName(service)
  if (rollback || spec === undefined || stack === undefined || !isFromFile(spec)) return request
  const has = (each: ServiceSpec | undefined): boolean =>
    [...(each?.annotations?.labels.keys() ?? [])].some(isRememberedLabel)
  if (has(spec) || !has(service?.spec)) return request
  return { ...request, spec: withStackRoutes(view, readSettings(view, stack), spec) }
}
