/**
 * Tells how many tasks a replicated service has (docs/autoscaling.md). The number of an autoscaled
 * service is stored beside its spec. A change of that number is therefore no new version, and
 * updates, rollbacks, histories and stacks do not see it. `manager/autoscaling` changes the number.
 */
import { AUTOSCALE_LABEL } from '../../../lib/docker/autoscale-label.ts'
import { isEqual } from '../../../lib/equal.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { AutoscaleSettings, Autoscaling } from '../../../proto/gen/autoscaling.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { parseAutoscale } from '../../../rules/autoscale.ts'

type Counted = Pick<Service, 'spec' | 'autoscaling'>

/** Returns the number of tasks that the service must have now, or 0 if it is not replicated. */
export function getReplicas({ spec, autoscaling }: Counted): number {
  return autoscaling?.replicas ?? getSpecReplicas(spec)
}

/** Returns the number of tasks that a service with this spec can reach without a request. */
export function getMostReplicas(spec: ServiceSpec | undefined): number {
  return findSettings(spec)?.max ?? getSpecReplicas(spec)
}

/**
 * Returns the spec with the service's present number of tasks. Clients see this spec, because they
 * wait until that many tasks run.
 */
export function toShownSpec({ spec, autoscaling }: Counted): ServiceSpec | undefined {
  return spec && autoscaling ? withReplicas(spec, autoscaling.replicas) : spec
}

/**
 * Returns the spec to store for an update. While autoscaling stays on, the number in the spec stays
 * too, whether the client has sent an old one or the one that it has read.
 */
export function keepReplicas(before: Counted, spec: ServiceSpec): ServiceSpec {
  const staysOn = before.autoscaling !== undefined && findSettings(spec) !== undefined
  return staysOn ? withReplicas(spec, getSpecReplicas(before.spec)) : spec
}

/** Returns the autoscaling of a service that gets this spec. `before` is undefined for a new one. */
export function autoscalingOf(
  before: Counted | undefined,
  spec: ServiceSpec | undefined,
): Autoscaling | undefined {
  const settings = findSettings(spec)
  if (settings === undefined) return undefined
  const known = before?.autoscaling
  if (isEqual(known?.settings, settings)) return known
  // The load is not known when autoscaling is turned on, so that step takes no task away.
  const wanted = known?.replicas ?? Math.max(getSpecReplicas(before?.spec), getSpecReplicas(spec))
  const replicas = Math.min(Math.max(wanted, settings.min), settings.max)
  return { settings, replicas, decisions: known?.decisions ?? [], trouble: undefined }
}

/** A service with 0 replicas is stopped. A stored spec may have any label. */
function findSettings(spec: ServiceSpec | undefined): AutoscaleSettings | undefined {
  const text = spec?.annotations?.labels.get(AUTOSCALE_LABEL)
  if (text === undefined || getSpecReplicas(spec) === 0) return undefined
  try {
    return parseAutoscale(text, spec?.task?.resources)
  } catch (error) {
    if (error instanceof SwarmError) return undefined
    throw error
  }
}

function getSpecReplicas(spec: ServiceSpec | undefined): number {
  return spec?.mode?.kind === 'replicated' ? spec.mode.replicated.replicas : 0
}

function withReplicas(spec: ServiceSpec, replicas: number): ServiceSpec {
  return { ...spec, mode: { kind: 'replicated', replicated: { replicas } } }
}
