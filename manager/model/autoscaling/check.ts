/** Refuses autoscaling where it cannot work, with the cause. */
import { AUTOSCALE_LABEL } from '../../../lib/docker/autoscale-label.ts'
import { refusal, withErrorContext } from '../../../lib/errors.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { parseAutoscale } from '../../../rules/autoscale.ts'
import type { View } from '../../store/view.ts'
import { getRoutingSpec, readRoutes } from '../routes/routes.ts'

/** Throws if the spec asks for autoscaling and cannot have it. */
export function checkAutoscale(view: View, spec: ServiceSpec): void {
  const text = spec.annotations?.labels.get(AUTOSCALE_LABEL)
  if (text === undefined) return
  withErrorContext('autoscale', () => {
    if (spec.mode?.kind !== 'replicated')
      throw refusal('only a replicated service can be autoscaled: remove the setting')
    if (parseAutoscale(text, spec.task?.resources).requestsPerSecond === 0) return
    // A route that is not valid is refused later, with its own cause.
    const { routes, error } = readRoutes(spec, getRoutingSpec(view).middlewares)
    if (error === '' && routes.every(({ redirect }) => redirect !== undefined))
      throw refusal(
        'only routes count requests, and no route leads to this service: add one, or use the target cpu or memory',
      )
  })
}
