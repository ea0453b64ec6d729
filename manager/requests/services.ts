/**
 * Handles requests to create, update and remove services. Only the stored service changes here, and
 * the orchestrator then reconciles its tasks. The spec is stored as the user sent it, with these
 * exceptions:
 * - An unnamed service gets a random name.
 * - Missing registry credentials are copied from the previous spec, because clients cannot read
 *   them in order to resend them.
 * - An autoscaled service keeps the number of replicas in its spec.
 * - A service keeps the volumes that it got for its image's `VOLUME` or for anonymous mounts.
 * - A service keeps the fence that the `max-loss` of its volumes needs, and gets one if it writes
 *   alone to a volume on a server.
 * - The published ports of a database are marked as private.
 */

import { newRandomName } from '../../lib/docker/random-name.ts'
import { isEqual } from '../../lib/equal.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import type { ServiceCreate, ServiceRemove, ServiceUpdate } from '../../proto/gen/control.ts'
import {
  emptyJobStatus,
  emptyService,
  type JobStatus,
  type Service,
} from '../../proto/gen/objects.ts'
import {
  emptyAnnotations,
  emptyServiceSpec,
  type SecretSpec,
  type ServiceSpec,
  type TaskSpec,
} from '../../proto/gen/specs.ts'
import { nameOfSpec } from '../../proto/object-name.ts'
import { checkPublicPorts } from '../../rules/docker/public-ports.ts'
import type { FileKind } from '../../rules/file-target.ts'
import { newMessage } from '../../rules/reasons/codes.ts'
import { checkVolumeOwners } from '../model/access/ownership.ts'
import { checkAutoscale } from '../model/autoscaling/check.ts'
import { autoscalingOf, keepReplicas } from '../model/autoscaling/replicas.ts'
import { isFromFile, keepFollowedImage } from '../model/following/tag-redeployment.ts'
import { checkTagSettings } from '../model/following/tag-settings.ts'
import { getFormerSpec } from '../model/history/former-specs.ts'
import { rerunsInRollback } from '../model/history/one-time.ts'
import { findPastRun } from '../model/history/past-run.ts'
import { judgeService, type Moment } from '../model/history/result.ts'
import { previousSpecOf } from '../model/history/service-history.ts'
import { keepInheritedReach } from '../model/inherited-reach.ts'
import { isScheduled } from '../model/mode.ts'
import { withDefaultFence } from '../model/mounts/default-fence.ts'
import { listStayingMounts, withFormerKept } from '../model/mounts/kept-volumes.ts'
import { listVersions } from '../model/references.ts'
import { readCanaryLabel } from '../model/routes/canary-obstacles.ts'
import { checkScheduleKept } from '../model/schedules/validate.ts'
import { keepEquivalent } from '../model/specs/equivalent-specs.ts'
import { withPrivatePorts } from '../model/specs/private-ports.ts'
import { withNewestFiles, withRenewedFiles } from '../model/specs/renewed-files.ts'
import { isCleaning } from '../model/stack-settings/preview-data.ts'
import {
  endRevisions,
  findStackName,
  isSameSpec,
  listStackServices,
  withoutBuild,
} from '../model/stacks.ts'
import { replacesTasks, startOf, statusOf } from '../model/start-order.ts'
import { rollBack } from '../model/update-status.ts'
import { type Change, type Put, requireVersion } from '../store/change.ts'
import { Draft, viewAfter } from '../store/draft.ts'
import type { Handle, HandlerContext } from '../store/handler.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { chooseCanary, continueCanary } from './canary.ts'
import { checkNoCycle, forgetRemoved, listChanged, restartDependents } from './dependencies.ts'
import { withRegistryAuth } from './merge-spec.ts'
import { checkServiceSpec } from './validate.ts'
import { checkStopAfter } from './validate-disconnect.ts'
import { checkPublished, resolveNetworks } from './validate-networks.ts'
import { checkReferenced } from './validate-references.ts'
import { checkRoutes } from './validate-routes.ts'
import { checkBackupSecrets, keepProtection, withoutUnmounted } from './validate-volumes.ts'

/**
 * Creates the service. A service can wait for other services before it starts, and the request is
 * refused if services would wait for each other in a cycle. `reply.id` is the ID of the new
 * service.
 */
export const handleServiceCreate: Handle<ServiceCreate> = (view, request, context) => {
  const created = createService(view, request, context)
  const after = viewAfter(view, created.changes)
  checkNoCycle(after, listChanged(created.changes))
  checkRoutes(view, after, listChanged(created.changes))
  return created
}

/** Creates the service without checking for dependency cycles. */
export const createService: Handle<ServiceCreate> = (view, request, { random, wallMs }) => {
  const asked = request.spec ?? emptyServiceSpec
  const isNamed = (asked.annotations?.name ?? '') !== ''
  const named = isNamed ? asked : withName(asked, newRandomName(random, isTaken))
  checkServiceSpec(named)
  checkVolumeOwners(view, undefined, named)
  const fenced = withDefaultFence(view, undefined, keepProtection(view, undefined, named))
  const spec = withPrivatePorts(view, undefined, checkAgainst(view, fenced, ''))
  readCanaryLabel(view, spec)
  const name = nameOfSpec(spec)
  if (isTaken(name))
    throw new SwarmError(
      'already-exists',
      `name conflicts with an existing object: service ${name} already exists`,
      { facts: { name } },
    )
  const created: Service = {
    ...emptyService,
    id: newId(random),
    spec,
    specVersion: 1,
    autoscaling: autoscalingOf(undefined, spec),
    jobStatus: nextJobStatus(spec, undefined, wallMs),
  }
  const service = { ...created, ...startOf(undefined, created) }
  return {
    changes: [{ kind: 'create', table: 'services', object: service }],
    reply: { id: service.id },
  }

  function isTaken(candidate: string): boolean {
    return [...view.services.by('name', nameKey(candidate))].length > 0
  }
}

/**
 * Stores a new spec for the service, and keeps the old one for rollback. If the user requests a
 * rollback instead, restores the previous spec.
 */
export const handleServiceUpdate: Handle<ServiceUpdate> = (view, request, context) => {
  const service = getService(view, request.id)
  requireVersion(service, request.version)
  if (request.rollback) return rollBackManually(view, service, request.revision, context)
  const { spec: sent = emptyServiceSpec, registryAuthFrom, canary = '' } = request
  const asked = isFromFile(sent) ? keepFollowedImage(service, sent) : sent
  const reruns = findPastRun(view, service) && replacesTasks(service, { ...service, spec: asked })
  const spec = reruns && asked.task ? { ...asked, task: withNewestFiles(view, asked.task) } : asked
  const changes = changeSpec(view, { service, spec, registryAuthFrom, canary }, context)
  const warnings = listStayingMounts(service, spec, context.acceptedLosses)
  const reply = warnings.length === 0 ? { id: service.id } : { id: service.id, warnings }
  return { changes: withDependents(view, changes, context.now), reply }
}

/**
 * Returns `changes` plus the restarts that they trigger: a service can be set to restart when a
 * service that it depends on is updated. Throws if the dependencies form a cycle, or if a route
 * cannot work.
 */
export function withDependents(
  view: View,
  changes: readonly Change[],
  now: number,
): readonly Change[] {
  const draft = new Draft(view)
  draft.apply(changes)
  checkNoCycle(draft.view, listChanged(changes))
  checkRoutes(view, draft.view, listChanged(changes))
  draft.apply(restartDependents(view, draft, now))
  draft.apply(forgetRemoved(view, draft))
  return draft.changes
}

/**
 * Returns the changes that give the service a new spec. The result is empty if the service already
 * has this spec.
 */
export function changeSpec(
  view: View,
  change: {
    readonly service: Service
    readonly spec: ServiceSpec
    readonly registryAuthFrom?: number
    /** If true, an update reruns a job only if the spec changes. By default, every update does. */
    readonly keepsJob?: boolean
    /** If true, a spec without registry credentials does not get the stored ones. */
    readonly hasCredentials?: boolean
    /** The request's settings for a canary (`rules/canary.ts`). */
    readonly canary?: string
  },
  context: HandlerContext,
): readonly Change[] {
  const { service, canary = '' } = change
  const keepsJob = change.keepsJob === true || isScheduled(service)
  const before = service.spec ?? emptyServiceSpec
  const spec = completeSpec(view, change, context)
  const withCanary = (after: Service): Service => ({
    ...after,
    canary: chooseCanary(view, { before: service, after, asked: canary }),
  })
  if (isEqual(spec, before) && isSettled(service, keepsJob)) {
    const object = canary === '' ? service : withCanary(service)
    return object.canary === service.canary ? [] : [{ kind: 'update', table: 'services', object }]
  }
  // If `keepsJob` is set, do not rerun a job just for new registry credentials, new settings of its
  // volumes or a new `tsswarm.build` label. That label only records which source files the image was
  // built from. The new values are still stored.
  const isSameJob =
    keepsJob && isSameSpec(withoutBuild({ ...spec, volumes: before.volumes }), withoutBuild(before))
  const jobStatus = isSameJob
    ? service.jobStatus
    : nextJobStatus(spec, service.jobStatus, context.wallMs)
  const updated = { ...withSpec({ view, now: context.now }, service, spec), jobStatus }
  const object = withCanary({ ...updated, ...startOf(service, updated) })
  return [{ kind: 'update', table: 'services', object }]
}

/** Returns the spec that the change would store. Throws if the service cannot have it. */
export function completeSpec(
  view: View,
  change: Parameters<typeof changeSpec>[1],
  context: HandlerContext,
): ServiceSpec {
  const { service, registryAuthFrom = 0 } = change
  const before = service.spec ?? emptyServiceSpec
  const mounting = withFormerKept(before, change.spec, context.acceptedLosses)
  const given = keepInheritedReach(before, withoutUnmounted(before, mounting), false)
  checkServiceSpec(given)
  checkVolumeOwners(view, service.spec, given)
  const asked = checkAgainst(view, keepProtection(view, service, given), service.id)
  if (nameOfSpec(asked) !== nameOfSpec(before))
    throw new SwarmError('unimplemented', 'renaming services is not supported')
  checkScheduleKept(before, asked)
  if (asked.mode?.kind !== before.mode?.kind)
    throw new SwarmError('unimplemented', 'service mode change is not allowed')
  const stored = change.hasCredentials ? '' : findRegistryAuth(service, registryAuthFrom)
  const closed = withPrivatePorts(view, before, asked)
  const complete = withRegistryAuth(keepReplicas(service, closed), stored)
  const isOfStack = findStackName(service) !== undefined
  return withDefaultFence(view, before, isOfStack ? keepEquivalent(before, complete) : complete)
}

/**
 * Returns whether a request that leaves the spec unchanged can be ignored. Such a request is
 * ignored unless it resumes a paused rolling update or reruns a job.
 *
 * Unchanged specs are common, because `docker stack deploy` resends all services of a stack.
 * Storing one would overwrite the previous spec, which is needed for a rollback. It would also
 * disrupt a rolling update in progress.
 */
function isSettled({ updateStatus, jobStatus }: Service, keepsJob: boolean): boolean {
  const isPaused = updateStatus?.state === 'paused' || updateStatus?.state === 'rollback-paused'
  return !isPaused && (jobStatus === undefined || keepsJob)
}

/**
 * Checks the spec against other objects in the cluster, such as networks and published ports.
 * Returns the spec to store. `id` is the service's ID, or empty for a new service.
 */
function checkAgainst(view: View, spec: ServiceSpec, id: string): ServiceSpec {
  checkStopAfter(view, spec)
  checkAutoscale(view, spec)
  checkTagSettings(spec)
  checkPublicPorts(spec.annotations?.labels)
  checkReferenced(view, spec)
  checkBackupSecrets(view, spec)
  checkPublished(view, spec, id)
  return resolveNetworks(view, spec)
}

export type NewestVersion = {
  readonly kind: FileKind
  readonly object: {
    readonly id: string
    readonly spec: Pick<SecretSpec, 'annotations'>
  }
}

/**
 * Switches services from older versions of the given secrets and configs to the newest versions.
 * This works like an update by a user, except that jobs do not rerun. A one-time service that has run
 * keeps its spec, and gets the newest versions with its next run.
 *
 * A service that uses several of these secrets or configs gets a single update. With separate
 * updates, a rollback would restore an intermediate spec that no task ever ran.
 */
export function referToVersions(
  view: View,
  newest: readonly NewestVersion[],
  now: number,
): readonly Put<'services'>[] {
  const idsByOld = new Map<string, string>()
  for (const { kind, object } of newest)
    for (const { id } of listVersions(view, kind, object.spec.annotations?.name ?? ''))
      if (id !== object.id) idsByOld.set(id, object.id)
  const renew = (task: TaskSpec): TaskSpec => withRenewedFiles(task, ({ id }) => idsByOld.get(id))
  return [...view.services.list()].flatMap((service): readonly Put<'services'>[] => {
    const { spec } = service
    const container = spec?.task?.container
    if (spec?.task === undefined || container === undefined || isCleaning(service)) return []
    const run = findPastRun(view, service)
    if (run !== undefined) {
      // Its file now names the newest versions, which alone must not repeat a completed run.
      const known = service.sparedTask ?? spec.task
      if (run === 'failed' || isEqual(renew(known), known)) return []
      return [
        { kind: 'update', table: 'services', object: { ...service, sparedTask: renew(known) } },
      ]
    }
    const { secrets, configs } = container
    if (![...secrets, ...configs].some(({ id }) => idsByOld.has(id))) return []
    const object = withSpec({ view, now }, service, { ...spec, task: renew(spec.task) })
    return [{ kind: 'update', table: 'services', object }]
  })
}

/**
 * Returns a copy of the service with its spec replaced by `spec`. The old spec normally becomes the
 * rollback target. See `previousSpecOf` for the exceptions.
 */
function withSpec(at: Moment, service: Service, spec: ServiceSpec): Service {
  const updated: Service = { ...service, spec, specVersion: service.specVersion + 1 }
  const after = {
    ...updated,
    ...previousSpecOf(at, service, updated),
    ...startOf(service, updated),
    updateStatus: statusOf(service, updated),
    autoscaling: autoscalingOf(service, spec),
    sparedTask: replacesTasks(service, updated) ? undefined : service.sparedTask,
  }
  return { ...after, canary: continueCanary(service, after) }
}

/**
 * Rolls the service back to a revision, or to its previous spec if `revision` is 0. The current spec
 * becomes the previous one, so a second rollback undoes the first. A failed spec is dropped instead,
 * and so is that of a canary, which must not reach all users without a promotion.
 */
function rollBackManually(
  view: View,
  service: Service,
  revision: number,
  { now, wallMs }: HandlerContext,
): ReturnType<Handle<ServiceUpdate>> {
  const { spec: former, warnings } =
    revision === 0
      ? { spec: service.previousSpec, warnings: [] }
      : getFormerSpec(view, service, revision)
  const previousSpec =
    former && keepProtection(view, service, withFormerKept(service.spec ?? former, former))
  if (rerunsInRollback(view, service, previousSpec))
    throw refusal(
      `a rollback would run service ${nameOfSpec(service.spec)} again, in its earlier version: if you mean to run it, use 'tsswarm service update' or deploy its file`,
      'failed-precondition',
    )
  const cause = newMessage('manually requested rollback')
  const rolledBack = rollBack({ ...service, previousSpec }, { now, wallMs, ...cause })
  if (rolledBack === undefined)
    throw new SwarmError(
      'failed-precondition',
      `service ${service.id} does not have a previous spec to roll back to`,
    )
  if (rolledBack.spec !== undefined) checkAgainst(view, rolledBack.spec, service.id)
  const isDropped =
    service.canary !== undefined || judgeService({ view, now }, service) === 'failed'
  const object: Service = {
    ...rolledBack,
    previousSpec: isDropped ? service.previousSpec : service.spec,
    previousSpecVersion: isDropped ? service.previousSpecVersion : service.specVersion,
    // A scheduled job has no update status, because it gets no rolling update.
    updateStatus: service.jobStatus === undefined ? rolledBack.updateStatus : undefined,
  }
  const changes = withDependents(view, [{ kind: 'update', table: 'services', object }], now)
  return { changes, reply: { id: service.id, warnings } }
}

/**
 * Returns the `JobStatus` that starts a new run of a job, with the next iteration number. A job
 * runs when it is created, and again when it is updated, unless it has a schedule. Returns
 * undefined if the service is not a job.
 */
function nextJobStatus(
  spec: ServiceSpec | undefined,
  before: JobStatus | undefined,
  wallMs: number,
): JobStatus | undefined {
  const kind = spec?.mode?.kind
  if (kind !== 'replicatedJob' && kind !== 'globalJob') return undefined
  if (isScheduled({ spec })) return before ?? emptyJobStatus
  return {
    ...emptyJobStatus,
    iteration: (before?.iteration ?? 0) + 1,
    lastExecutionMs: wallMs,
  }
}

/**
 * Removes a service. Its tasks are removed later, once their containers have stopped.
 *
 * Removing a stack's last service also deletes the stack's deployment history. Docker clients never
 * send a request to remove the stack itself.
 */
export const handleServiceRemove: Handle<ServiceRemove> = (view, { id }) => {
  const stack = findStackName(getService(view, id))
  const isLast = stack !== undefined && listStackServices(view, stack).length === 1
  const ended = isLast ? endRevisions(view, stack) : []
  return { changes: [{ kind: 'remove', table: 'services', id }, ...ended], reply: { id } }
}

function getService(view: View, id: string): Service {
  const service = view.services.get(id)
  if (service === undefined) throw new SwarmError('not-found', `service ${id} not found`)
  return service
}

/**
 * Returns the registry credentials of the service's current spec if `from` is 0, or those of its
 * previous spec if `from` is 1.
 */
function findRegistryAuth(service: Service, from: number): string {
  if (from === 1 && service.previousSpec === undefined)
    throw refusal(
      `service ${service.id} does not have a previous spec to take registry credentials from`,
    )
  const spec = from === 1 ? service.previousSpec : service.spec
  return spec?.task?.container?.registryAuth ?? ''
}

function withName(spec: ServiceSpec, name: string): ServiceSpec {
  return { ...spec, annotations: { ...(spec.annotations ?? emptyAnnotations), name } }
}
