/** Keeps other stacks out of the result of a deployment. */
import { findStackName } from '../../manager/model/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { ObjectChange } from '../../proto/gen/control.ts'

/**
 * Turns the services of others that restart with the stack into warnings. Clients wait for each listed
 * service, and would take its failure for that of the deployment.
 */
export function sortChanges(
  view: View,
  stack: string,
  changes: readonly ObjectChange[],
): { readonly own: readonly ObjectChange[]; readonly warnings: readonly string[] } {
  const { own = [], other = [] } = Object.groupBy(changes, ({ kind, id }) => {
    const service = kind === 'service' ? view.services.get(id) : undefined
    return service === undefined || findStackName(service) === stack ? 'own' : 'other'
  })
  const warnings = other.map(
    ({ name }) =>
      `service ${name}: updated too, but it is not part of stack ${stack}, so the deployment does not wait for it`,
  )
  return { own, warnings }
}
