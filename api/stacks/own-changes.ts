/** Keeps other stacks out of the result of a deployment. */
import { findStackName } from '../../manager/model/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { ObjectChange } from '../../proto/gen/control.ts'

/**
 * Leaves out the services of others that restart because they depend on the stack. Clients wait for
 * each listed service, and would take its failure for that of the deployment. A plan shows them.
 */
export function listOwnChanges(
  view: View,
  stack: string,
  changes: readonly ObjectChange[],
): readonly ObjectChange[] {
  return changes.filter(({ kind, id }) => {
    const service = kind === 'service' ? view.services.get(id) : undefined
    return service === undefined || findStackName(service) === stack
  })
}
