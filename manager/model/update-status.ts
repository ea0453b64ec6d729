/**
 * Interprets a service's update status and starts rollbacks. A rollback returns a service to its
 * previous spec, either on request or after a failed update. It replaces tasks like any other
 * update. The update status distinguishes rollbacks from other updates, so that a failed rollback
 * does not trigger another rollback.
 */

import { emptyUpdateStatus, type Service, type UpdateStatus } from '../../proto/gen/objects.ts'
import type { ServiceSpec, UpdateConfig } from '../../proto/gen/specs.ts'
import { DEFAULT_UPDATE } from '../../rules/default-update.ts'
import type { CodedMessage } from '../../rules/reasons/codes.ts'
import { findLender } from '../../rules/stack/shared-network.ts'
import { listWrittenMounts } from '../../rules/volume-mounts.ts'
import type { View } from '../store/view.ts'
import { autoscalingOf } from './autoscaling/replicas.ts'
import { isHeldBack } from './cluster-version.ts'
import { afterRollback } from './following/tag-failures.ts'
import { findPreview } from './stack-settings/previews.ts'
import { findStackName } from './stacks.ts'

type OrderView = Pick<View, 'clusters' | 'stackSettings'>

/**
 * Returns the status of the update to the service's current spec. Returns undefined if there has
 * been no such update.
 */
export function findCurrentStatus({
  updateStatus,
  specVersion,
}: Service): UpdateStatus | undefined {
  return updateStatus?.targetSpecVersion === specVersion ? updateStatus : undefined
}

/** Returns whether an update or a rollback is replacing tasks. */
export function isUnderWay(status: UpdateStatus | undefined): boolean {
  return status?.state === 'updating' || status?.state === 'rollback-started'
}

/** Returns whether an update or a rollback is paused until the user acts. */
export function isPaused(status: UpdateStatus | undefined): boolean {
  return status?.state === 'paused' || status?.state === 'rollback-paused'
}

/** Returns whether the status describes a rollback, including one that has ended. */
export function isRollback(status: UpdateStatus | undefined): boolean {
  switch (status?.state) {
    case 'rollback-started':
    case 'rollback-paused':
    case 'rollback-completed':
      return true
    default:
      return false
  }
}

/** Returns whether the spec names a failure action that keeps a failed update. */
export function keepsFailure(spec: ServiceSpec | undefined): boolean {
  const config = spec?.update
  return config !== undefined && !config.omitsAction && config.failureAction !== 'rollback'
}

/**
 * Returns the settings for replacing the service's tasks. These are the spec's rollback settings
 * during or after a rollback, and its update settings otherwise. Returns undefined if the spec has
 * no such settings.
 */
export function findUpdateConfig(service: Service): UpdateConfig | undefined {
  const { spec } = service
  return isRollback(findCurrentStatus(service)) ? spec?.rollback : spec?.update
}

/** Returns the settings that apply, with the default order if they name none. */
export function getUpdateConfig(view: OrderView, service: Service): UpdateConfig {
  const named = findNamedOrder(service)
  const order = named ?? getDefaultOrder(view, service.spec, service.stopsFirst)
  return { ...(findUpdateConfig(service) ?? DEFAULT_UPDATE), order }
}

/** Returns the order that the user has named. What must not run twice in an update must not in a rollback. */
export function findNamedOrder(service: Service): 'start-first' | 'stop-first' | undefined {
  const order = findUpdateConfig(service)?.order ?? 'unset'
  if (order !== 'unset') return order
  return service.spec?.update?.order === 'stop-first' ? 'stop-first' : undefined
}

/**
 * Two tasks of a slot may run at once unless they would share files, a port, an address or a device.
 * `succession/shared-volumes.ts` makes an exception for replicas that share their volumes anyway.
 */
export function getDefaultOrder(
  view: OrderView,
  spec: ServiceSpec | undefined,
  stopsFirst = false,
): 'start-first' | 'stop-first' {
  const isExclusive = listWrittenMounts(spec).length > 0 || findExclusiveUse(spec) !== undefined
  return choosesOrder(view, { spec, stopsFirst }) && !isExclusive ? 'start-first' : 'stop-first'
}

/** Returns whether a service that names no order starts first where that is safe. */
export function choosesOrder(
  view: OrderView,
  service: Pick<Service, 'spec' | 'stopsFirst'>,
): boolean {
  if (service.stopsFirst || isHeldBack(view, 'start-first')) return false
  return findPreview(view, findStackName(service)) === undefined
}

/** Returns what keeps two tasks of a slot apart, however they use their volumes. */
export function findExclusiveUse(spec: ServiceSpec | undefined): string | undefined {
  const { container, networks = [], disconnect } = spec?.task ?? {}
  const path = listWrittenMounts(spec).find(({ type }) => type !== 'volume')?.source
  if (path !== undefined) return `it can write to ${path} on its host`
  if (container?.devices.length) return 'it uses a device'
  if (disconnect?.stopAfterMs) return 'its fence promises that it never runs twice'
  if (networks.some(({ target }) => target === 'host')) return 'it uses the network of its host'
  if (findLender(spec?.task) !== undefined) return 'it uses the network of another service'
  if (networks.some(({ addresses }) => addresses.length > 0)) return 'it has a fixed address'
  const hasHostPort = spec?.endpoint?.ports.some(({ publishMode }) => publishMode === 'host')
  return hasHostPort ? 'it publishes a port in host mode' : undefined
}

/**
 * Returns the service with its previous spec restored and its update state set to
 * `rollback-started`. `message` is the reason for the rollback. Returns undefined if there is no
 * previous spec.
 */
export function rollBack(
  service: Service,
  at: CodedMessage & { readonly now: number; readonly wallMs: number },
): Service | undefined {
  if (service.previousSpec === undefined) return undefined
  const specVersion = service.specVersion + 1
  return {
    ...service,
    spec: service.previousSpec,
    previousSpec: undefined,
    specVersion,
    previousSpecVersion: 0,
    canary: undefined,
    autoscaling: autoscalingOf(service, service.previousSpec),
    following: afterRollback(service, service.previousSpec, at),
    // A rollback waits for the service's dependencies only if the service has never started.
    waitsFor: service.startedSpecVersion === 0 ? service.waitsFor : [],
    updateStatus: {
      ...emptyUpdateStatus,
      state: 'rollback-started',
      startedMs: at.wallMs,
      startedClusterMs: at.now,
      targetSpecVersion: specVersion,
      message: at.message,
      reason: at.reason,
    },
  }
}
