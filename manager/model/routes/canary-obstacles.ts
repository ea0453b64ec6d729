/** Refuses a canary where it cannot work, with the cause. `requests/canary.ts` begins the others. */

import { CANARY_LABEL } from '../../../lib/docker/canary-label.ts'
import { isEqual } from '../../../lib/equal.ts'
import { refusal, withErrorContext } from '../../../lib/errors.ts'
import type { CanarySettings, Service } from '../../../proto/gen/objects.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { emptyServiceSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import { parseCanary } from '../../../rules/canary.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import { isRouted } from '../../../rules/routes/service-routes.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { listAttachments } from '../networks.ts'
import { listMissingReferences } from '../references.ts'
import { withoutCredentials } from '../stacks.ts'
import { getState } from '../task.ts'
import { findLimitedVolume } from '../volumes/databases.ts'
import { mounterOf } from '../volumes/homes.ts'
import { listRoutes } from './routes.ts'

/** Returns the settings in the spec's label. Throws if such a service can never have a canary. */
export function readCanaryLabel(
  view: View,
  spec: ServiceSpec | undefined,
): CanarySettings | undefined {
  const text = spec?.annotations?.labels.get(CANARY_LABEL)
  if (text === undefined) return undefined
  return withErrorContext(`label ${CANARY_LABEL}`, () => {
    const cause = findUnfitness(view, spec)
    if (cause !== undefined) throw refusal(`the service cannot have a canary, because ${cause}`)
    return parseCanary(text)
  })
}

/**
 * Returns why a canary would protect no request in this update, or undefined if it would. The label
 * then begins none, and a request for one is refused.
 */
export function findNeedlessness(view: View, before: Service, after: Service): string | undefined {
  if ([before.spec, after.previousSpec].some((spec) => isSameTask(spec, after.spec)))
    return 'the update does not change what its tasks run: add a change such as --image, or --force'
  const isRunning = [...view.tasks.by('service', before.id)].some(
    (task) => task.desiredState === 'running' && getState(task) === 'running',
  )
  if (!isRunning || [before, after].some(({ spec }) => getMostReplicas(spec) === 0))
    return 'it has no running version to keep: update it without a canary'
  if (!isRouted(after.previousSpec?.annotations?.labels))
    return 'its running version has no route: add the route first, in an update of its own'
  return undefined
}

/** Throws if the service's spec cannot run as a canary beside its previous spec. */
export function checkCanary(view: View, service: Service, needless: string | undefined): void {
  const { id, spec, previousSpec } = service
  const cause =
    findUnfitness(view, spec) ??
    needless ??
    findSoleRight({ id, spec }) ??
    findSoleRight({ id, spec: previousSpec && { ...previousSpec, mode: spec?.mode } }) ??
    findSingleWriter(view, service) ??
    findConflict(view, previousSpec ?? emptyServiceSpec, spec ?? emptyServiceSpec)
  if (cause !== undefined)
    throw refusal(`service ${spec?.annotations?.name} cannot have a canary, because ${cause}`)
}

function findUnfitness(view: View, spec: ServiceSpec | undefined): string | undefined {
  if (spec?.mode?.kind !== 'replicated')
    return `it is ${spec?.mode?.kind === 'global' ? 'global' : 'a job'}: only a replicated service can`
  if (listForwarding(view, spec).length === 0)
    return 'no route sends requests to its tasks: add one with --route-add'
  return undefined
}

/** Returns why two tasks of one replica must not run at the same time. */
function findSoleRight(service: Pick<Service, 'id' | 'spec'>): string | undefined {
  const { task } = service.spec ?? {}
  const advice = 'update it without a canary'
  if ((task?.disconnect?.stopAfterMs ?? 0) > 0)
    return `--disconnect-stop-after promises that a replica never runs twice: ${advice}`
  const [shared] =
    getMostReplicas(service.spec) === 1
      ? (task?.container?.mounts ?? []).filter(
          ({ type, source, readOnly }) => type !== 'tmpfs' && source !== '' && !readOnly,
        )
      : listVolumeMounts(mounterOf(service, 1)).filter((each) => each.isPerSlot && each.isWritable)
  return (
    shared && `one task is the only writer of ${shared.source}: mount it read-only, or ${advice}`
  )
}

function findSingleWriter(view: View, service: Service): string | undefined {
  const name = findLimitedVolume(view, mounterOf(service, 1))
  return name && `volume ${name} allows only one writer: update it without a canary`
}

/** Returns why the stable tasks cannot go on serving under the new spec. */
function findConflict(view: View, stable: ServiceSpec, spec: ServiceSpec): string | undefined {
  const advice = 'make that change in an update without a canary'
  if (!isEqual(listEndpoint(stable), listEndpoint(spec)))
    return `the update changes its published ports or endpoint mode, which both versions share: ${advice}`
  const kept = new Set(listAttachments(spec.task).map(({ target }) => target))
  if (listAttachments(stable.task).some(({ target }) => !kept.has(target)))
    return `the update removes a network that the old tasks serve: ${advice}`
  const old = new Map(listForwarding(view, stable).map((route) => [getRouteKey(route), route]))
  for (const route of listForwarding(view, spec)) {
    const { port, scheme } = old.get(getRouteKey(route)) ?? route
    if (port !== route.port || scheme !== route.scheme)
      return `the update changes the port or scheme of route ${getRouteKey(route)}, which both versions share: ${advice}`
  }
  for (const kind of ['secret', 'config'] as const)
    for (const name of listMissingReferences(view, kind, stable))
      return `its last good version needs ${kind} ${name}, which no longer exists: update it without a canary`
  return undefined
}

/** Clients differ in whether they send the default endpoint. */
function listEndpoint({ endpoint }: ServiceSpec): readonly unknown[] {
  return [endpoint?.mode === 'dnsrr', endpoint?.ports ?? []]
}

function listForwarding(view: View, spec: ServiceSpec): readonly Route[] {
  return listRoutes(view, spec).filter(({ redirect }) => redirect === undefined)
}

function isSameTask(...specs: readonly (ServiceSpec | undefined)[]): boolean {
  const [left, right] = specs.map((spec) => ({
    ...(spec && withoutCredentials(spec).task),
    placement: undefined,
  }))
  return isEqual(left, right)
}
