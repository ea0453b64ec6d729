/** Says what an automatic rollback restores, and what it leaves as it is for data and guards. */

import { isEqual } from '../../../lib/equal.ts'
import type { Service, Stack } from '../../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import { listMerged } from '../../../rules/data/folder-merge.ts'
import { newMessage } from '../../../rules/reasons/codes.ts'
import { listWrittenMounts } from '../../../rules/volume-mounts.ts'
import { viewAfter } from '../../store/draft.ts'
import type { View } from '../../store/view.ts'
import { findFinalPoint, findFirstTryPoint, lacksFirstTryPoint } from '../checkpoints/revisions.ts'
import { isAwaited } from '../checkpoints/sets.ts'
import { findTakenPort } from '../claims/ports.ts'
import { isJob, isScheduled } from '../mode.ts'
import { isSameProgram } from '../outdated-task.ts'
import { listMissingReferences } from '../references.ts'
import { findRouteObstacle } from '../routes/claims.ts'
import { keepServiceGuards, keepStackGuards } from '../routes/kept-guards.ts'
import { rollBackPreview } from '../stack-settings/previews.ts'
import { readSettings } from '../stack-settings/settings.ts'
import { findStackName, listRevisions, listStackServices } from '../stacks.ts'
import { awaitsCheckpoint, withCheckpointWait } from '../start-order.ts'
import { getState } from '../task.ts'
import { rollBack } from '../update-status.ts'
import { findDatabaseAt } from '../volumes/databases.ts'
import { listMounted } from '../volumes/homes.ts'
import { withKeptFence } from '../volumes/kept-fence.ts'
import { findUndoSwap } from '../volumes/swaps.ts'
import { findPointBeforeFailures } from './failed-tries.ts'
import { getFormerSpec, isRestorable } from './former-specs.ts'
import { isOneTime, runsAgain } from './one-time.ts'
import { isOwnFailure, type Moment } from './result.ts'
import { MANAGERS, withRevision } from './service-history.ts'

const KEPT_NAMED_MAX = 8

export type Undo = {
  /** The state in which to roll back. Its target revision has the specs to restore. */
  readonly view: View
  readonly notes: readonly string[]
  /** The next steps, if the rollback takes place. */
  readonly advice: readonly string[]
}

/** `culpritId` is the service that has failed, or ''. Only its data can keep it from going back. */
export function planUndo(view: View, name: string, number: number, culpritId: string): Undo {
  const revisions = listRevisions(view, name)
  const target = revisions.find(({ revision }) => revision === number)
  if (target === undefined) return { view, notes: [], advice: [] }
  const services = listStackServices(view, name)
  const formerOf = (service: Service): ServiceSpec | undefined =>
    target.services.find((spec) => nameOfSpec(spec) === nameOfSpec(service.spec))
  const kept = services.filter(
    (each) => each.id !== culpritId && isUpgraded(view, each, formerOf(each)),
  )
  const swaps = new Map(
    services.flatMap((each) => {
      const swap = findUndoSwap(view, each, formerOf(each))
      return swap === undefined ? [] : [[each, swap] as const]
    }),
  )
  const staying = [...kept, ...swaps.keys()]
  const specs = target.services.map(
    (spec) => staying.find((each) => nameOfSpec(each.spec) === nameOfSpec(spec))?.spec ?? spec,
  )
  const after = withServices(view, target, specs)
  const jobs = services.filter((each) => hasRun(view, each, revisions[0]))
  const hasChangedData =
    jobs.length > 0 || services.some((each) => hasWrittenAsNew(view, each, formerOf(each)))
  const guarded = keepStackGuards(view, name, specs)
  const notes = [
    ...limitNotes(guarded.notes),
    ...rollBackPreview(view, readSettings(view, name), true).warnings,
    ...[...swaps].map(
      ([{ spec }, { text }]) => `service ${nameOfSpec(spec)} keeps its version, or else ${text}`,
    ),
    ...jobs.map(({ spec }) => `job ${nameOfSpec(spec)} has run, and its changes to the data stay`),
    ...listMerged(
      specs,
      services.flatMap(({ spec }) => spec ?? []),
    ).map(
      (service) =>
        `the files that were merged into the folders of ${service} stay, unless the deploying command takes them back`,
    ),
    ...kept.map(
      ({ spec }) =>
        `service ${nameOfSpec(spec)} keeps its new version, which may have converted the database's files`,
    ),
    ...(hasChangedData ? describeWayBack(view, name, number) : []),
  ]
  return {
    view: after,
    notes,
    advice: guarded.hasClosed ? [adviseReopening('stack', name, number)] : [],
  }
}

function adviseReopening(kind: 'stack' | 'service', name: string, revision: number): string {
  return `to reopen what is closed, run: tsswarm ${kind} rollback --revision ${revision} ${name}`
}

function describeWayBack(view: View, name: string, number: number): readonly string[] {
  const first = findFirstTryPoint(view, name, number)?.id
  const point = first ?? findFinalPoint(view, name, number)?.id
  if (point === undefined) return []
  const command = `tsswarm stack rollback --with-data --at ${point} ${name}`
  if (lacksFirstTryPoint(view, name, number))
    return [
      `an earlier try has failed too, and no node that is up has a point from before it: 'tsswarm stack timeline ${name}' lists the older points`,
      `to return the data with the changes of that try, run: ${command}`,
    ]
  return [
    ...(first
      ? ['an earlier try has failed too, so the next command returns the data from before that one']
      : []),
    `to return the data too, run: ${command}`,
  ]
}

/**
 * Returns the service as it goes back to its previous spec after a failure, or why it cannot. `cause`
 * ends the message of its update status.
 */
export function undoUpdate(
  { view, now, wallMs }: Moment & { readonly wallMs: number },
  service: Service,
  cause: string,
): Service | string {
  const { spec, previousSpecVersion } = service
  const { spec: older, notes, hasClosed } = keepServiceGuards(view, spec, service.previousSpec)
  const advice = hasClosed
    ? [adviseReopening('service', nameOfSpec(spec), previousSpecVersion)]
    : []
  const obstacle = findRollbackBlocker(view, { ...service, previousSpec: older })
  if (obstacle !== undefined)
    return `the previous spec ${[obstacle, ...limitNotes(notes)].join('; ')}`
  const previousSpec = older && withKeptFence(view, service, older)
  const message = [`update rolled back ${cause}`, ...limitNotes(notes)].join('; ')
  const rolledBack = rollBack(
    { ...withNotes(service, notes, advice), previousSpec },
    { now, wallMs, ...newMessage(message, ['rolled-back']) },
  )
  if (rolledBack === undefined) return 'there is no previous spec to roll back to'
  // The point of another change names the present code, so the older one must not write into it.
  const waits =
    !awaitsCheckpoint(rolledBack) &&
    listMounted(view, service).some(({ volume }) => isAwaited(volume))
  const held = waits ? withCheckpointWait(view, rolledBack) : rolledBack
  return withRevision({ view, now, wallMs, author: MANAGERS }, held, 'failed')
}

/** Returns the service with a verdict that says what its rollback has kept. */
export function withNotes(
  service: Service,
  kept: readonly string[],
  advice: readonly string[] = [],
): Service {
  const { verification } = service
  if (verification === undefined || kept.length === 0) return service
  const notes = [...limitNotes(kept), ...advice, ...verification.notes]
  return { ...service, verification: { ...verification, notes } }
}

export function limitNotes(notes: readonly string[]): readonly string[] {
  const more = notes.length - KEPT_NAMED_MAX
  return more > 0 ? [...notes.slice(0, KEPT_NAMED_MAX), `${more} more stay as they are`] : notes
}

/**
 * Returns why the service cannot be rolled back to its previous spec, or undefined if it can. For
 * example, a secret may no longer exist, or another service may have published the same port in the
 * meantime.
 */
function findRollbackBlocker(view: View, service: Service): string | undefined {
  const { id, spec, previousSpec } = service
  if (previousSpec === undefined) return undefined
  // Refuse a rollback that would change neither the tasks nor the published ports. It would only
  // undo an unrelated change, such as scaling.
  if (isEqual(previousSpec.task, spec?.task) && isEqual(previousSpec.endpoint, spec?.endpoint))
    return 'has the same tasks'
  const swap = findUndoSwap(view, service, previousSpec)
  if (swap !== undefined) return `has other data: ${swap.text}`
  if (runsAgain(view, service, previousSpec)) return 'would run again'
  const missing = (['secret', 'config'] as const).flatMap((kind) =>
    listMissingReferences(view, kind, previousSpec).map((name) => `${kind} "${name}"`),
  )
  if (missing.length > 0) return `refers to ${missing.join(', ')}, which no longer exists`
  const route = findRouteObstacle(view, service)
  if (route !== undefined) return route
  const taken = findTakenPort(view, previousSpec.endpoint, id)
  if (taken === undefined) return undefined
  const { protocol, publishedPort } = taken.port
  // Those who read this message may not be allowed to see the other service.
  return `publishes port ${publishedPort}/${protocol}, which another service now uses`
}

/** Names the commands that return the data, if the failed change of this one service may have changed it. */
export function listWaysBack(view: View, service: Service): readonly string[] {
  const hasChangedData = isJob(service) || hasWrittenAsNew(view, service, service.previousSpec)
  const point = hasChangedData ? findPointBeforeFailures(view, service) : undefined
  if (point === undefined) return []
  const stack = findStackName(service)
  const commands =
    stack === undefined
      ? listMounted(view, service).map(
          ({ volume }) => `tsswarm volume restore ${volume.name} --at ${point.id} --replace`,
        )
      : [`tsswarm stack rollback --with-data --at ${point.id} ${stack}`]
  return commands.map((command) => `to return the data too, run: ${command}`)
}

/** Names the way back to the newer image, for a service that fails after a rollback. */
export function listWaysForward(view: View, service: Service): readonly string[] {
  const entry = service.history.find(({ number }) => number === service.specVersion - 1)
  if (entry === undefined || !isRestorable(service, entry) || !writesToVolume(service)) return []
  const image = getFormerSpec(view, service, entry.number).spec.task?.container?.image
  if (image === service.spec?.task?.container?.image) return []
  const name = nameOfSpec(service.spec)
  return [
    `service ${name} may refuse the data that ${image} has written: to go forward to that image, run: tsswarm service rollback --revision ${entry.number} ${name}`,
  ]
}

function withServices(view: View, target: Stack, services: readonly ServiceSpec[]): View {
  return viewAfter(view, [{ kind: 'update', table: 'stacks', object: { ...target, services } }])
}

/** An older version of a database may refuse or damage the files that a newer one has opened. */
export function isUpgraded(view: View, service: Service, former: ServiceSpec | undefined): boolean {
  const container = service.spec?.task?.container
  if (container === undefined || former === undefined || isJob(service)) return false
  return (
    former.task?.container?.image !== container.image &&
    container.mounts.some((mount) => !mount.readOnly && findDatabaseAt(container, mount.target)) &&
    [...view.tasks.by('service', service.id)].some(
      (task) =>
        (getState(task) === 'starting' || task.runningClusterMs > 0) &&
        !isOwnFailure(task) &&
        isSameProgram(task, service),
    )
  )
}

/** Many applications convert their files when a new image starts, and an older one then refuses them. */
function hasWrittenAsNew(view: View, service: Service, former: ServiceSpec | undefined): boolean {
  const isNew = former?.task?.container?.image !== service.spec?.task?.container?.image
  return isNew && writesToVolume(service) && hasStarted(view, service)
}

function writesToVolume({ spec }: Service): boolean {
  return listWrittenMounts(spec).some(({ type }) => type === 'volume')
}

function hasRun(view: View, service: Service, failed: Stack | undefined): boolean {
  const tasks = [...view.tasks.by('service', service.id)]
  if (isJob(service) ? isScheduled(service) : !isOneTime(service, tasks)) return false
  return failed?.verification?.specVersions.has(service.id) === true && hasStarted(view, service)
}

/** A program that ends at once is never seen running, so an exit counts too. */
function hasStarted(view: View, service: Service): boolean {
  return [...view.tasks.by('service', service.id)].some(
    (task) =>
      isSameProgram(task, service) &&
      ['starting', 'running', 'complete', 'failed'].includes(getState(task)),
  )
}
