/**
 * Decides whether a change to a service changes what its containers run, or what they can reach.
 * A caller needs the service's grants (`access/grants.ts`) for such a change, but not for others,
 * such as scaling.
 */

import { isEqual } from '../../lib/equal.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import type { View } from '../store/view.ts'
import { isJob } from './mode.ts'
import { listReferences, REFERENCE_TABLES } from './references.ts'
import { withoutCredentials } from './stacks.ts'
import { findCurrentStatus, isRollback } from './update-status.ts'

/**
 * Matches the start of each template action, except for those that only print a plain fact about
 * the task. Any other action might read the service's labels.
 */
const OTHER_ACTION = /\{\{(?!-? ?\.(?:Service\.(?:ID|Name)|(?:Node|Task)\.[A-Za-z.]{1,30}) ?-?\}\})/

/** Returns whether both specs result in the same containers, after templates are expanded. */
export function isSameWorkload(view: View, was: ServiceSpec, is: ServiceSpec): boolean {
  const [before, after] = [was, is].map((spec) => {
    const { container, networks, logDriver } = withoutCredentials(spec).task ?? {}
    return { container, networks, logDriver }
  })
  if (!isEqual(before, after)) return false
  return isEqual(was.annotations, is.annotations) || !mayReadLabels(view, is)
}

function mayReadLabels(view: View, spec: ServiceSpec): boolean {
  const { hostname = '', env = [], mounts = [] } = spec.task?.container ?? {}
  const ofMounts = mounts.flatMap(({ source, target, volumeLabels, volumeOptions }) => [
    source,
    target,
    ...volumeLabels.values(),
    ...volumeOptions.values(),
  ])
  if ([hostname, ...env, ...ofMounts].some((text) => OTHER_ACTION.test(text))) return true
  return (['secret', 'config'] as const).some((kind) =>
    listReferences(spec, kind).some(
      ({ id }) => view[REFERENCE_TABLES[kind]].get(id)?.spec?.template,
    ),
  )
}

/**
 * Returns the spec that the service returns to without a further request if its update fails.
 * Returns undefined if no automatic rollback can happen.
 */
export function findFallback(service: Service): ServiceSpec | undefined {
  const { spec, previousSpec, verification } = service
  if (service.canary !== undefined) return previousSpec
  const status = findCurrentStatus(service)
  const isWatched = verification?.state === 'open' && verification.obstacle === ''
  const isAsked = spec?.update?.failureAction === 'rollback' && status?.state !== 'completed'
  if (spec === undefined || !(isWatched || isAsked) || isJob(service) || isRollback(status))
    return undefined
  const isSame =
    isEqual(spec.task, previousSpec?.task) && isEqual(spec.endpoint, previousSpec?.endpoint)
  return isSame ? undefined : previousSpec
}
