/**
 * Stores stack revisions, which are the targets of rollbacks. `stacks.ts` deploys them, and
 * `model/stacks.ts` reads them.
 */

import { parseReference } from '../../lib/docker/image-reference.ts'
import { isEqual } from '../../lib/equal.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { newId } from '../../lib/id.ts'
import type { Random } from '../../lib/random.ts'
import {
  type ComposeFile,
  emptyRevision,
  emptyService,
  emptyStack,
  encodeStack,
  type FilesAuthor,
  type Service,
  type Stack,
} from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { nameOf, nameOfSpec } from '../../proto/object-name.ts'
import { isActive, isWanted } from '../../proto/task-state.ts'
import { newChanges } from '../../rules/reasons/codes.ts'
import { stripStack } from '../../rules/stack/export/names.ts'
import { listUndoRevisions } from '../model/checkpoints/revisions.ts'
import { describeChanges, limitChanges } from '../model/history/changes.ts'
import { isOneTime, lacksOnlyFiles, mayBeOneTime, runsAgain } from '../model/history/one-time.ts'
import type { Occasion } from '../model/history/service-history.ts'
import { findLastGood, listStackHistory } from '../model/history/stack-history.ts'
import { isGlobal, isJob, isScheduled } from '../model/mode.ts'
import {
  endRevisions,
  getLastNumber,
  isSameSpec,
  listChangedSince,
  listRevisions,
  listStackServices,
  listTombstones,
  withoutCredentials,
} from '../model/stacks.ts'
import { isWaiting } from '../model/start-order.ts'
import { getState } from '../model/task.ts'
import type { Draft } from '../store/draft.ts'
import type { HandlerContext } from '../store/handler.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { withRegistryAuth } from './merge-spec.ts'

/** The number of revisions that are stored for each stack. The last good one stays in addition, as do those that undo a rewind. */
export const REVISIONS_MAX = 10
/** The maximum size of a revision. It must fit into one log entry. */
const REVISION_BYTES_MAX = 900_000

function checkStackSize(stack: Stack): void {
  if (encodeStack(stack).length > REVISION_BYTES_MAX)
    throw new SwarmError(
      'resource-exhausted',
      `the services of stack ${stack.name} are too large together: the limit is ${REVISION_BYTES_MAX} bytes`,
    )
}

/** Refuses a deployment whose services cannot form a revision, before any of them is planned. */
export function checkServiceList(name: string, services: readonly ServiceSpec[]): void {
  checkStackSize({ ...emptyStack, name, services })
  const seen = new Set<string>()
  for (const spec of services) {
    const service = nameOfSpec(spec)
    if (service !== '' && seen.has(nameKey(service)))
      throw refusal(`stack ${name} lists service ${service} twice: remove or rename one of them`)
    seen.add(nameKey(service))
  }
}

/**
 * Stores the changes that were made outside of deployments as a revision, with the time and author
 * of the last one. Returns the state afterwards.
 */
export function saveOtherChanges(
  draft: Draft,
  name: string,
  { now, wallMs, random }: HandlerContext,
): View {
  const { view } = draft
  const isFirst = listRevisions(view, name).length === 0
  const changed = new Set(listChangedSince(view, name))
  const [last] = listStackServices(view, name)
    .filter(({ spec }) => isFirst || changed.has(nameOfSpec(spec)))
    .flatMap(({ history }) => history.slice(0, 1))
    .sort((left, right) => right.createdMs - left.createdMs)
  const at = { view, now, wallMs: last?.createdMs ?? wallMs, author: last?.author ?? '' }
  addRevision(draft, { name }, at, random)
  return draft.view
}

type NewRevision = {
  readonly name: string
  readonly isRollback?: boolean
  readonly reason?: string
  /** The Compose files that led to the services. Absent if no deployment did. */
  readonly files?: readonly ComposeFile[]
  readonly filesAuthor?: FilesAuthor
}

/**
 * Stores the current specs of the stack's services as a new revision. If they match the last
 * revision, only its files are replaced. If the stack has no services left, it no longer exists, so
 * all its revisions are removed.
 */
export function addRevision(
  draft: Draft,
  { name, reason, isRollback, files, filesAuthor }: NewRevision,
  at: Occasion,
  random: Random,
): void {
  const { view } = draft
  const present = listStackServices(view, name)
  const services = present.flatMap(({ spec }) => spec ?? [])
  const revisions = listRevisions(view, name)
  const [current] = revisions
  if (services.length === 0) {
    draft.apply(endRevisions(view, name))
    return
  }
  // A rollback may change nothing but which file would run a one-time service.
  const hasSpared = present.some(
    ({ id, sparedTask }) => !isEqual(sparedTask, at.view.services.get(id)?.sparedTask),
  )
  const isSame =
    !(isRollback && hasSpared) &&
    current?.services.length === services.length &&
    services.every((spec, index) => isSameSpec(spec, current.services[index]))
  if (isSame) {
    const object = files === undefined ? current : withFiles(current, files, filesAuthor)
    if (!isEqual([object.files, object.filesAuthor], [current.files, current.filesAuthor]))
      draft.apply([{ kind: 'update', table: 'stacks', object }])
    return
  }
  const revision = getLastNumber(view, name) + 1
  const stack: Stack = { ...emptyStack, id: newId(random), name, revision, services }
  checkStackSize(stack)
  const earlier = listStackHistory(at, name)
  const good = findLastGood(earlier)
  const needed = listUndoRevisions(view, name)
  const kept = earlier.filter(
    (each, index) => index < REVISIONS_MAX - 1 || each === good || needed.includes(each.number),
  )
  const changes = limitChanges([...(reason ? [reason] : []), ...describeServices(current, stack)])
  const entry = {
    ...emptyRevision,
    number: revision,
    createdMs: at.wallMs,
    author: at.author,
    ...newChanges(changes, isRollback ? ['rollback'] : []),
  }
  const specVersions = present.map(({ specVersion }) => specVersion)
  const hadFinished = new Map(
    listStackServices(at.view, name)
      .filter(({ id }) => view.services.get(id) === undefined)
      .map((each) => [nameOf(each), mayBeOneTime(at.view, each, at.now)]),
  )
  const sparedTasks = new Map(
    present.flatMap((each) => (each.sparedTask ? [[nameOf(each), each.sparedTask] as const] : [])),
  )
  const object = { ...stack, specVersions, hadFinished, sparedTasks, history: [entry, ...kept] }
  const old = [
    ...revisions.filter((each) => !kept.some(({ number }) => number === each.revision)),
    ...listTombstones(view, name),
  ]
  draft.apply([
    { kind: 'create', table: 'stacks', object: withFiles(object, files ?? [], filesAuthor) },
    ...old.map(({ id }) => ({ kind: 'remove', table: 'stacks', id }) as const),
  ])
}

/** The files are only a record, so a revision goes without them if it has no room for them. */
function withFiles(
  stack: Stack,
  files: readonly ComposeFile[],
  author: FilesAuthor | undefined,
): Stack {
  const whole = { ...stack, files, filesAuthor: files.length > 0 ? author : undefined }
  const fits = encodeStack(whole).length <= REVISION_BYTES_MAX
  return fits ? whole : { ...stack, files: [], filesAuthor: undefined }
}

/** Returns one text for each service that differs between the revisions. */
function describeServices(before: Stack | undefined, after: Stack): readonly string[] {
  const byName = (stack: Stack | undefined): ReadonlyMap<string, ServiceSpec> =>
    new Map(stack?.services.map((spec) => [nameOfSpec(spec), spec]))
  const [was, is] = [byName(before), byName(after)]
  return [...new Set([...is.keys(), ...was.keys()])].flatMap((name) => {
    const changes = describeChanges(was.get(name), is.get(name))
    return changes.length === 0 ? [] : [`${stripStack(name, after.name)}: ${changes.join(', ')}`]
  })
}

/**
 * Returns the service specs to deploy for a rollback to this revision. Existing services keep their
 * current registry credentials, which may have been renewed. Services that must be recreated, or
 * that return to another registry, get the credentials stored in the revision.
 *
 * A rollback must not start jobs, so the result omits:
 * - removed jobs and one-time services, which would run when recreated
 * - changed jobs that are still waiting for their dependencies, because a rollback ends the wait
 * - changed jobs that may still be retried, because the retry would run the restored version
 */
export function listFormerSpecs(view: View, { name, services }: Stack): readonly ServiceSpec[] {
  const wasOneTime = (spec: ServiceSpec): boolean =>
    listRevisions(view, name).flatMap(
      ({ hadFinished }) => hadFinished.get(nameOfSpec(spec)) ?? [],
    )[0] ?? isOneTime({ ...emptyService, spec }, [])
  return services.flatMap((spec) => {
    const [known] = view.services.by('name', nameKey(nameOfSpec(spec)))
    const runsAtOnce = isJob({ spec }) && !isScheduled({ spec })
    if (known === undefined) return runsAtOnce || wasOneTime(spec) ? [] : [spec]
    const isCancelled =
      runsAtOnce && (isWaiting(known) || mayRetry(view, known)) && !isSameSpec(known.spec, spec)
    if (isCancelled) return []
    if (runsAgain(view, known, spec)) return [toIdleSpec(view, known, spec)]
    if (registryOf(spec) !== registryOf(known.spec)) return [spec]
    const present = known.spec?.task?.container?.registryAuth ?? ''
    return [withRegistryAuth(withoutCredentials(spec), present)]
  })
}

function mayRetry(view: View, { id }: Service): boolean {
  return [...view.tasks.by('service', id)].some(
    (task) =>
      isActive(task.desiredState, getState(task)) && task.spec?.restart?.condition !== 'none',
  )
}

/** A one-time service keeps its present spec. If that could still run, it gets no replicas. */
function toIdleSpec(view: View, service: Service, former: ServiceSpec): ServiceSpec {
  const isOver = [...view.tasks.by('service', service.id)].every(
    (task) => !isWanted(task.desiredState),
  )
  const none = { kind: 'replicated', replicated: { replicas: 0 } } as const
  return (isOver && !isWaiting(service)) || isGlobal(service)
    ? (service.spec ?? former)
    : { ...former, mode: none }
}

function registryOf(spec: ServiceSpec | undefined): string {
  return parseReference(spec?.task?.container?.image ?? '').registry
}

/**
 * Completes a stack rollback. `before` is the state prior to the rollback.
 *
 * Services start without waiting for their dependencies, because the restored versions have already
 * run together. Jobs get their old settings back but do not rerun. A job might be a database
 * migration, and rerunning an older version of it would be unsafe.
 */
export function finishRollback(before: View, draft: Draft, target: Stack): void {
  const { name, services, sparedTasks } = target
  for (const service of listStackServices(draft.view, name)) {
    const known = before.services.get(service.id)
    const spec = services.find((each) => nameOfSpec(each) === nameOf(service))
    const jobStatus = known?.jobStatus ?? service.jobStatus
    const isLeft = known && spec && runsAgain(before, known, spec)
    const own = lacksOnlyFiles(service) ? service.sparedTask : undefined
    // The revision of an earlier rollback has the spec that stayed, and not the one that it restored.
    const sparedTask = sparedTasks.get(nameOf(service)) ?? (isLeft ? spec.task : own)
    if (
      service.waitsFor.length === 0 &&
      jobStatus === service.jobStatus &&
      sparedTask === service.sparedTask
    )
      continue
    const object: Service = {
      ...service,
      jobStatus,
      sparedTask,
      waitsFor: [],
      startedSpecVersion: 0,
    }
    draft.apply([{ kind: 'update', table: 'services', object }])
  }
}
