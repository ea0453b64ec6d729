/**
 * Handles requests to deploy, roll back and remove stacks (docs/stacks.md). A stack's objects
 * change atomically: if one change fails, nothing changes. A stack is identified by Docker's stack
 * label on its services, so these requests also work on stacks that Docker clients created. Each
 * deployment is stored as a revision that users can roll back to.
 */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { STACK_NAME } from '../../lib/docker/names.ts'
import { isEqual } from '../../lib/equal.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import type {
  ObjectChange,
  StackDeploy,
  StackRemove,
  StackRollback,
} from '../../proto/gen/control.ts'
import { emptyObjectChange } from '../../proto/gen/control.ts'
import type { Network, Service, Stack } from '../../proto/gen/objects.ts'
import {
  emptyPlacement,
  type NetworkSpec,
  type SecretSpec,
  type ServiceSpec,
} from '../../proto/gen/specs.ts'
import type { StackSettings } from '../../proto/gen/stack-settings.ts'
import { nameOfSpec } from '../../proto/object-name.ts'
import { TASKS_MAX } from '../../rules/autoscale.ts'
import { NO_CANARY } from '../../rules/canary.ts'
import { checkLosses } from '../../rules/data/accepted-losses.ts'
import { ENCRYPTED_OPTION } from '../../rules/encryption.ts'
import type { FileKind } from '../../rules/file-target.ts'
import { getRouteName } from '../../rules/routes/parse-route.ts'
import { checkTakeover } from '../model/access/ownership.ts'
import { toShownSpec } from '../model/autoscaling/replicas.ts'
import { isBackupSecret } from '../model/backup-schedule.ts'
import { isHeldBack } from '../model/cluster-version.ts'
import { keepFollowedImage } from '../model/following/tag-redeployment.ts'
import { resume, withNextRun } from '../model/history/one-time.ts'
import { hasJobFailed } from '../model/history/result.ts'
import { MANAGERS, occasionOf } from '../model/history/service-history.ts'
import { findRollbackTarget } from '../model/history/stack-history.ts'
import { isGivenUp } from '../model/history/unfinished-run.ts'
import { keepInheritedReach } from '../model/inherited-reach.ts'
import { listAttachments } from '../model/networks.ts'
import { listVersions, REFERENCE_TABLES as TABLES } from '../model/references.ts'
import { keepStackGuards } from '../model/routes/kept-guards.ts'
import { toPreviewRequest } from '../model/stack-settings/preview-isolation.ts'
import { countSlots, rollBackPreview } from '../model/stack-settings/previews.ts'
import { withStackRoutes } from '../model/stack-settings/route-labels.ts'
import { putSettings, readSettings } from '../model/stack-settings/settings.ts'
import { getSender, readFilesAuthor } from '../model/stack-settings/writers.ts'
import { endRevisions, findStackName, listRevisions, listStackServices } from '../model/stacks.ts'
import { replacesTasks } from '../model/start-order.ts'
import { listMissingVolumes } from '../model/volumes/external.ts'
import { withMovedFolders } from '../model/volumes/moved-folders.ts'
import { listSwaps } from '../model/volumes/swaps.ts'
import { type Change, mergeChanges } from '../store/change.ts'
import { Draft, viewAfter } from '../store/draft.ts'
import type { Handle, HandlerContext } from '../store/handler.ts'
import { nameKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { checkNoCycle, forgetRemoved, listChanged, restartDependents } from './dependencies.ts'
import { DeploymentFaults } from './faults/refused-deployment.ts'
import { ConflictError } from './hidden-services.ts'
import { withScaleOf } from './merge-spec.ts'
import { handleNetworkCreate } from './networks.ts'
import { putVersion } from './secrets.ts'
import { changeSpec, completeSpec, createService, referToVersions } from './services.ts'
import {
  addRevision,
  checkServiceList,
  finishRollback,
  listFormerSpecs,
  saveOtherChanges,
} from './stack-revisions.ts'
import { checkAuthors } from './stack-settings/authors.ts'
import { checkPreviewData, withCopies } from './stack-settings/preview-data.ts'
import { allowShared } from './stack-settings/preview-sharing.ts'
import { deployPreview, dropLostVolumes } from './stack-settings/previews.ts'
import { makePublic } from './stack-settings/private-copies.ts'
import { checkAddedRoutes, updateRoutedServices, withRouteEdit } from './stack-settings/routes.ts'
import { checkEnvRevision } from './stack-settings/variables.ts'
import { checkUnused } from './validate-references.ts'
import { checkRoutes } from './validate-routes.ts'
import {
  checkExternalVolumes,
  checkUnusedByBackups,
  findBackedUpVolume,
  findPasswordGuard,
} from './validate-volumes.ts'

export function checkStackName(name: string): void {
  if (!STACK_NAME.test(name))
    throw refusal(`invalid stack name "${name}": use letters, digits, - and _, up to 62`)
}

export const handleStackDeploy: Handle<StackDeploy> = (view, given, context) => {
  const handled = withCopies(view, given, deploy(view, given, context), context)
  checkAuthors(view, given, handled.changes, context)
  return handled
}

const deploy: Handle<StackDeploy> = (view, given, context) => {
  const { name } = given
  checkStackName(name)
  const { request } = toPreviewRequest(view, given)
  const [current] = listRevisions(view, name)
  checkExpected(name, current, request.expectedRevision)
  checkServiceList(name, request.services)
  const draft = new Draft(view)
  // Other clients may have changed the stack since its last deployment. Save the current state as a
  // separate revision first, so that rolling back this deployment restores those changes too.
  const saved = saveOtherChanges(draft, name, context)
  const formerRevision = listRevisions(draft.view, name)[0]?.revision ?? 0
  const { preview, services: specs } = deployPreview(view, request, context)
  const faults = new DeploymentFaults()
  const settings = deploySettings(draft, request, { preview, refusals: faults.refusals }, context)
  draft.apply(dropLostVolumes(view, request))
  // One refusal names all missing volumes. A single one is refused with its service.
  const lacksVolumes = listMissingVolumes(view, specs).length > 1
  if (lacksVolumes) faults.refusals.attempt(() => checkExternalVolumes(view, ...specs))
  const outcomes = request.networks.flatMap((spec) =>
    faults.attemptObject('network', nameOfSpec(spec), () => deployNetwork(draft, spec, context)),
  )
  const files = (['secret', 'config'] as const).flatMap((kind) =>
    request[TABLES[kind]].flatMap((spec) =>
      faults.attemptObject(kind, nameOfSpec(spec), () =>
        deployFile(draft, { kind, spec }, context),
      ),
    ),
  )
  outcomes.push(...files.map(({ outcome }) => outcome))
  // Pruned services are removed before new services are created, so that the new ones can publish
  // the same ports.
  const removed = request.prune ? prune(draft, request) : []
  const services = keepScales(view, {
    ...request,
    services: withMovedFolders(view, name, specs),
  }).map((spec) => {
    const complete = faults.withReferences(draft.view, spec)
    return faults.refusals.attempt(() => withStackRoutes(view, settings, complete)) ?? complete
  })
  const stack = { name, services, lacksVolumes }
  outcomes.push(...deployServices(draft, stack, faults, context), ...removed)
  if (request.files.length > 0 && !isHeldBack(view, 'health-grace')) markFromCompose(draft, name)
  faults.refusals.attempt(() => draft.apply(makePublic(draft.view, request, context)))
  faults.refusals.attempt(() => draft.apply(allowShared(draft.view, request, context.random)))
  // These checks need the services as they would be stored.
  if (faults.refusals.isEmpty)
    faults.refusals.attempt(() => {
      // A route can belong to a service that these files leave out.
      if (request.routeEdit) outcomes.push(...updateRoutedServices(draft, settings, context))
      checkAddedRoutes(view, draft.view, settings)
    })
  outcomes.push(...updateOtherUsers(draft, files, context.now))
  const accepted = [...request.leavesVolumes, ...(context.acceptedLosses ?? [])]
  checkResult(view, draft, faults, { name, accepted })
  const objectChanges = applyDependencies(view, draft, outcomes, context.now)
  const filesAuthor =
    request.repeatsFile && current ? readFilesAuthor(view, current) : getSender(view, context)
  const revision = { name, reason: context.reason ?? '', files: request.files, filesAuthor }
  addRevision(draft, revision, occasionOf(saved, context), context.random)
  const changes = mergeChanges(draft.changes)
  return { changes, reply: { id: name, objectChanges, formerRevision } }
}

/** Marks only the services that change anyway, so that the same file still changes nothing. */
function markFromCompose(draft: Draft, stack: string): void {
  for (const { id } of listChanged(draft.changes)) {
    const service = draft.view.services.get(id)
    if (service && !service.isFromCompose && findStackName(service) === stack)
      draft.apply([
        { kind: 'update', table: 'services', object: { ...service, isFromCompose: true } },
      ])
  }
}

/** Stores what the deployment changes in the stack's settings, and returns them. */
function deploySettings(
  draft: Draft,
  { name, routeEdit, envRevision }: StackDeploy,
  { preview, refusals }: Pick<StackSettings, 'preview'> & Pick<DeploymentFaults, 'refusals'>,
  context: HandlerContext,
): StackSettings {
  const stored = readSettings(draft.view, name)
  checkEnvRevision(stored, envRevision)
  const deployedRevision = envRevision === stored.revisions[0]?.number ? (envRevision ?? 0) : 0
  const edit = routeEdit && (() => withRouteEdit(draft.view, stored, routeEdit, context))
  const edited = (edit && refusals.attempt(edit)) ?? stored
  draft.apply(putSettings(draft.view, { ...edited, deployedRevision, preview }, context.random))
  return edited
}

/** Returns the specs to deploy. A service without a count of its own keeps the one that it has. */
function keepScales(view: View, { services, keepsScale }: StackDeploy): readonly ServiceSpec[] {
  const names = new Set(keepsScale)
  return services.map((spec) => {
    const [known] = view.services.by('name', nameKey(nameOfSpec(spec)))
    return names.has(nameOfSpec(spec)) ? withScaleOf(known && toShownSpec(known), spec) : spec
  })
}

/** Throws all faults of a deployment, with a cycle of dependencies and routes that cannot work. */
function checkResult(
  view: View,
  draft: Draft,
  faults: DeploymentFaults,
  request?: { readonly name: string; readonly accepted: readonly string[] },
): void {
  const changed = listChanged(draft.changes)
  faults.refusals.attempt(() => checkNoCycle(draft.view, changed))
  faults.refusals.attempt(() =>
    checkRoutes(view, draft.view, changed, (service, check) =>
      faults.attemptRoutes(service, check),
    ),
  )
  // The gate refuses a swap alone. Beside other faults it is listed here, so that users see all at once.
  const isBounded = changed.every(({ spec }) => countSlots(spec) <= TASKS_MAX)
  if (request !== undefined && !faults.refusals.isEmpty && isBounded)
    faults.refusals.attempt(() =>
      checkLosses(listSwaps({ before: view, after: draft.view }, request.name), request.accepted),
    )
  faults.throwAny(draft.changes)
}

/**
 * Restarts each service that is configured to restart when one of its dependencies changes.
 *
 * Returns `outcomes`, the list of results shown to the user, with the restarted services added.
 * `view` is the state before the deployment.
 */
function applyDependencies(
  view: View,
  draft: Draft,
  outcomes: readonly ObjectChange[],
  now: number,
): readonly ObjectChange[] {
  const restarts = restartDependents(view, draft, now)
  draft.apply(restarts)
  draft.apply(forgetRemoved(view, draft))
  const restarted = new Map(
    restarts.map(({ object }) => [
      object.id,
      outcomeOf('service', nameOfSpec(object.spec), object.id, 'update'),
    ]),
  )
  const known = new Set(outcomes.map(({ id }) => id))
  return [
    ...outcomes.map((outcome) => restarted.get(outcome.id) ?? outcome),
    ...[...restarted.values()].filter(({ id }) => !known.has(id)),
  ]
}

/**
 * Returns the changes that a deployment would make, and the resulting cluster state. Nothing is
 * stored, so it needs no confirmation.
 */
export function planDeployment(
  view: View,
  request: StackDeploy,
  context: HandlerContext,
): PlannedChanges {
  const { changes, reply } = deploy(view, request, context)
  checkPreviewData(view, changes)
  return { outcomes: reply.objectChanges ?? [], changes, after: viewAfter(view, changes) }
}

/** Does the same for a rollback. */
export function planRollback(
  view: View,
  request: StackRollback,
  context: HandlerContext,
): PlannedChanges {
  const { changes, reply } = handleStackRollback(view, request, context)
  return { outcomes: reply.objectChanges ?? [], changes, after: viewAfter(view, changes) }
}

/**
 * Returns the effect of `changes` on each service, and the state that the cluster would have
 * afterwards. Nothing is stored.
 */
export function planServices(view: View, changes: readonly Change[]): PlannedChanges {
  const outcomes = listChanged(changes).map(({ id, spec }) =>
    outcomeOf(
      'service',
      nameOfSpec(spec),
      id,
      view.services.get(id) === undefined ? 'create' : 'update',
    ),
  )
  return { outcomes, changes, after: viewAfter(view, changes) }
}

/**
 * The planned action for each object of a deployment, and the state that the cluster would have
 * afterwards.
 */
export type PlannedChanges = {
  readonly outcomes: readonly ObjectChange[]
  readonly changes: readonly Change[]
  readonly after: View
}

/**
 * Redeploys the services of an earlier revision, with the secret and config versions that they used
 * at the time. They get the routes that the stack remembers now.
 */
export const handleStackRollback: Handle<StackRollback> = (view, request, context) => {
  const { name } = request
  const revisions = listRevisions(view, name)
  const [current] = revisions
  if (current === undefined) throw missing(name)
  checkExpected(name, current, request.expectedRevision)
  const number = request.revision || findRollbackTarget({ view, now: context.now }, name)
  const wanted = revisions.find(({ revision }) => revision === number)
  if (number === undefined && revisions.length > 1)
    throw new SwarmError(
      'failed-precondition',
      `all earlier revisions of stack ${name} have failed: see "tsswarm stack history ${name}", and choose one with --revision`,
    )
  if (wanted === undefined) {
    const known = revisions.map(({ revision }) => revision).join(', ')
    throw new SwarmError(
      'failed-precondition',
      `stack ${name} has no ${request.revision === 0 ? 'previous revision' : `revision ${request.revision}`}: it has ${known}`,
    )
  }
  const draft = new Draft(view)
  // Other clients might have changed the stack since its last deployment. Save the current state as
  // a revision before rolling back, so that those changes can be restored later.
  const saved = saveOtherChanges(draft, name, context)
  const settings = readSettings(view, name)
  const isAutomatic = request.isAutomatic || context.isOfRewind || context.author === MANAGERS
  const { preview, warnings } = rollBackPreview(view, settings, isAutomatic)
  draft.apply(putSettings(view, { ...settings, deployedRevision: 0, preview }, context.random))
  const former = withMovedFolders(view, name, listFormerSpecs(view, wanted)).map((spec) =>
    withStackRoutes(view, settings, spec),
  )
  const services = isAutomatic ? keepStackGuards(view, name, former).specs : former
  const stack = { name, services, isRollback: true }
  if (stack.services.length === 0)
    throw new SwarmError(
      'failed-precondition',
      `revision ${wanted.revision} of stack ${name} has only jobs that were removed, and a rollback does not run jobs: deploy its Compose file again`,
    )
  const removed = prune(draft, stack)
  const faults = new DeploymentFaults()
  const outcomes = [...deployServices(draft, stack, faults, context), ...removed]
  checkResult(view, draft, faults)
  const objectChanges = applyDependencies(view, draft, outcomes, context.now)
  finishRollback(view, draft, wanted)
  const reason = `rollback to ${wanted.revision}${context.reason ? `, because ${context.reason}` : ''}`
  addRevision(
    draft,
    {
      name,
      reason,
      isRollback: true,
      files: wanted.files,
      filesAuthor: readFilesAuthor(view, wanted),
    },
    occasionOf(saved, context),
    context.random,
  )
  return { changes: mergeChanges(draft.changes), reply: { id: name, objectChanges, warnings } }
}

/**
 * Removes the services, secrets and configs of a stack. The client must remove its networks later,
 * when the tasks have stopped. The stored variables stay, because the data in volumes may need them.
 */
export const handleStackRemove: Handle<StackRemove> = (
  view,
  { name, expectedRevision },
  { random },
) => {
  checkExpected(name, listRevisions(view, name)[0], expectedRevision)
  const draft = new Draft(view)
  const outcomes: ObjectChange[] = []
  const warnings = new Set<string>()
  for (const service of listStackServices(view, name)) {
    draft.apply([{ kind: 'remove', table: 'services', id: service.id }])
    outcomes.push(outcomeOf('service', nameOfSpec(service.spec), service.id, 'remove'))
  }
  for (const kind of ['secret', 'config'] as const)
    for (const { id, spec } of [...view[TABLES[kind]].list()]) {
      if (spec?.annotations?.labels.get(STACK_LABEL) !== name) continue
      checkUnused(draft.view, kind, [id])
      if (kind === 'secret') checkUnusedByBackups(draft.view, nameOfSpec(spec))
      const volume = kind === 'secret' ? findBackedUpVolume(view, nameOfSpec(spec)) : undefined
      if (volume !== undefined) {
        const guard = findPasswordGuard(view, nameOfSpec(spec))
        warnings.add(
          `secret ${nameOfSpec(spec)} stays, because the backups of volume ${volume} need it: ${guard ? `${guard}, and then ` : ''}remove it with "tsswarm secret rm ${nameOfSpec(spec)}"`,
        )
        continue
      }
      draft.apply([{ kind: 'remove', table: TABLES[kind], id }])
      const isListed = outcomes.some((each) => each.kind === kind && each.name === nameOfSpec(spec))
      // All versions of a secret or config share a name, so list that name only once in the result.
      if (!isListed) outcomes.push(outcomeOf(kind, nameOfSpec(spec), id, 'remove'))
    }
  draft.apply(endRevisions(view, name))
  const settings = readSettings(view, name)
  draft.apply(putSettings(draft.view, { ...settings, routes: [], deployedRevision: 0 }, random))
  for (const { service, text } of settings.routes)
    warnings.add(
      `stack ${name} forgets the route ${getRouteName(text)}: a new deployment needs --route ${service}=ROUTE again`,
    )
  if (settings.preview !== undefined)
    warnings.add(
      `the volumes of preview ${name} stay until it expires: delete them now with "tsswarm stack expire ${name}", or keep them with "tsswarm stack keep ${name}"`,
    )
  else if (settings.revisions.length > 0)
    warnings.add(
      `the stored variables of stack ${name} stay: remove them with "tsswarm stack env rm --all ${name}"`,
    )
  checkNetworksUnused(draft.view, name)
  return {
    changes: draft.changes,
    reply: { id: name, objectChanges: outcomes, warnings: [...warnings] },
  }
}

/**
 * Throws an error if a service outside the stack uses one of the stack's networks. When a stack is
 * removed, the client removes the networks in a later step. Without this early check, that step
 * would fail after the rest of the stack was already gone.
 */
function checkNetworksUnused(view: View, stack: string): void {
  for (const { id, spec } of view.networks.list()) {
    if (spec?.annotations?.labels.get(STACK_LABEL) !== stack) continue
    for (const service of view.services.list())
      if (listAttachments(service.spec?.task).some(({ target }) => target === id))
        throw new ConflictError('failed-precondition', {
          named: `network ${nameOfSpec(spec)} is in use by service ${nameOfSpec(service.spec)}, which is not part of stack ${stack}`,
          unnamed: `a network of stack ${stack} is in use by a service that is not part of it`,
          services: [service.spec?.annotations],
        })
  }
}

function checkExpected(
  name: string,
  current: Stack | undefined,
  expected: number | undefined,
): void {
  const revision = current?.revision ?? 0
  if (expected === undefined || expected === revision) return
  throw new SwarmError(
    'aborted',
    `stack ${name} has revision ${revision}, not ${expected}: somebody else has deployed it in the meantime`,
    { facts: { name, revision, expected } },
  )
}

/**
 * Creates one of the stack's networks. Networks are immutable, so this throws if the network
 * already exists with different settings.
 */
function deployNetwork(draft: Draft, given: NetworkSpec, context: HandlerContext): ObjectChange {
  const name = nameOfSpec(given)
  const [known] = draft.view.networks.by('name', nameKey(name))
  const spec = withSwarmEncryption(draft.view, given, known)
  if (known === undefined) {
    const { changes, reply } = handleNetworkCreate(draft.view, { spec }, context)
    draft.apply(changes)
    return outcomeOf('network', name, reply.id ?? '', 'create')
  }
  const isOwn =
    known.spec?.annotations?.labels.get(STACK_LABEL) === spec.annotations?.labels.get(STACK_LABEL)
  if (!isOwn)
    throw new SwarmError(
      'already-exists',
      `network ${name} exists and does not belong to this stack: mark it as external, or choose another name`,
    )
  const annotations = spec.annotations
  checkTakeover(draft.view, 'network', known, annotations)
  if (!isEqual({ ...known.spec, annotations }, spec))
    throw new SwarmError(
      'failed-precondition',
      `network ${name} cannot be changed while it exists: remove the stack first, or give the network another name`,
    )
  if (isEqual(known.spec, spec)) return outcomeOf('network', name, known.id, 'none')
  draft.apply([{ kind: 'update', table: 'networks', object: { ...known, spec } }])
  return outcomeOf('network', name, known.id, 'update')
}

/** The swarm's setting adds an option to a network, and its file need not repeat that. */
function withSwarmEncryption(
  view: View,
  spec: NetworkSpec,
  known: Network | undefined,
): NetworkSpec {
  const [cluster] = view.clusters.list()
  const isAdded =
    cluster?.spec?.encryptsNetworks !== undefined &&
    known?.spec?.options.get(ENCRYPTED_OPTION) === '' &&
    spec.options.get(ENCRYPTED_OPTION) !== 'false'
  return isAdded ? { ...spec, options: new Map([...spec.options, [ENCRYPTED_OPTION, '']]) } : spec
}

type FileObject = { readonly id: string; readonly spec: SecretSpec }

type DeployedFile = {
  readonly kind: FileKind
  readonly object: FileObject
  /** True if the deployment replaced an existing secret or config with one that has other data. */
  readonly isReplaced: boolean
  readonly outcome: ObjectChange
}

function deployFile(
  draft: Draft,
  { kind, spec }: { readonly kind: FileKind; readonly spec: SecretSpec },
  context: HandlerContext,
): DeployedFile {
  const [known] = listVersions(draft.view, kind, nameOfSpec(spec)).slice(-1)
  if (known !== undefined) checkTakeover(draft.view, kind, known, spec.annotations)
  const labels = known?.spec?.annotations?.labels
  // True if a secret or config with this name already exists outside all scopes. That object gets
  // the new data but keeps its labels, so that removing this stack does not delete it.
  const isForeign =
    labels !== undefined && labels.get(STACK_LABEL) !== spec.annotations?.labels.get(STACK_LABEL)
  const owned = isForeign ? { ...spec, annotations: { name: nameOfSpec(spec), labels } } : spec
  const { changes, object, action } = putVersion(draft.view, kind, owned, context)
  draft.apply(changes)
  const isReplaced = known !== undefined && known.id !== object.id
  const name = nameOfSpec(spec)
  const protectsBackups = (): boolean =>
    isBackupSecret(draft.view, name) || findBackedUpVolume(draft.view, name) !== undefined
  if (isForeign && isReplaced && kind === 'secret' && protectsBackups())
    throw new SwarmError(
      'already-exists',
      `secret ${name} protects backups and does not belong to this stack: mark it as external, or choose another name`,
    )
  return { kind, object, isReplaced, outcome: outcomeOf(kind, nameOfSpec(spec), object.id, action) }
}

/**
 * Updates services that are not part of this deployment but use one of its secrets or configs. If
 * the deployment created a new version of the secret or config, these services switch to that
 * version. Returns the services that restart as a result.
 *
 * If a secret or config is unchanged, services that use an older version of it keep that version. A
 * user might have rolled those services back on purpose.
 */
function updateOtherUsers(
  draft: Draft,
  files: readonly DeployedFile[],
  now: number,
): readonly ObjectChange[] {
  const changes = referToVersions(
    draft.view,
    files.filter(({ isReplaced }) => isReplaced),
    now,
  )
  draft.apply(changes)
  return changes
    .filter(({ object }) => object.jobStatus === undefined && object.sparedTask === undefined)
    .map(({ object }) => outcomeOf('service', nameOfSpec(object.spec), object.id, 'update'))
}

type StackServices = {
  readonly name: string
  readonly services: readonly ServiceSpec[]
  /** A rollback begins no canary, and its specs do not get the present registry credentials. */
  readonly isRollback?: boolean
  /** Whether the missing external volumes are refused already. */
  readonly lacksVolumes?: boolean
}

/**
 * Creates or updates a stack's services, one after another. A deployment can move a published port
 * from one service to another. The check for port conflicts therefore ignores the old ports of all
 * services in the deployment. A service's new ports count as taken once that service has been
 * processed.
 */
function deployServices(
  draft: Draft,
  { name: stack, services, isRollback = false, lacksVolumes = false }: StackServices,
  faults: DeploymentFaults,
  context: HandlerContext,
): readonly ObjectChange[] {
  const checked = new Draft(draft.view)
  const replace = (object: Service): void =>
    checked.apply([{ kind: 'update', table: 'services', object }])
  for (const spec of services)
    for (const known of draft.view.services.by('name', nameKey(nameOfSpec(spec))))
      if (findStackName(known) === stack) replace(withoutPorts(known))
  const deployOne = (spec: ServiceSpec): readonly ObjectChange[] => {
    const key = nameKey(nameOfSpec(spec))
    const subject = `service ${nameOfSpec(spec)}`
    const [known] = draft.view.services.by('name', key)
    if (!lacksVolumes)
      faults.refusals.attempt(() => checkExternalVolumes(draft.view, spec), subject)
    if (known !== undefined && findStackName(known) !== stack) {
      const message = 'a service with this name belongs to somebody else'
      faults.refusals.add(new SwarmError('already-exists', message), subject)
      return []
    }
    const apply = (changes: readonly Change[]): void => {
      draft.apply(changes)
      if (known === undefined) checked.apply(changes)
      else for (const service of draft.view.services.by('name', key)) replace(service)
    }
    try {
      const wanted = { known, spec, isRollback }
      const { changes, outcome } = deployService(draft.view, checked.view, wanted, context)
      apply(changes)
      return [outcome]
    } catch (error) {
      if (!(error instanceof SwarmError)) throw error
      apply(faults.refuseService(checked.view, { known, spec, error }, context))
      return []
    }
  }
  return services.flatMap(deployOne)
}

/**
 * Returns a copy of an existing service without the published ports that the user chose. In the
 * port conflict check, these ports then look free, so a deployment can give them to another
 * service. Automatically assigned ports are kept, because they never move.
 */
function withoutPorts(service: Service): Service {
  const { spec } = service
  if (spec?.endpoint === undefined) return service
  const ports = spec.endpoint.ports.filter(({ publishedPort }) => publishedPort === 0)
  return { ...service, spec: { ...spec, endpoint: { ...spec.endpoint, ports } } }
}

/**
 * Returns the changes that create or update one service of the stack. The service is checked for
 * conflicts with the services in `others`, for example if both publish the same port.
 */
function deployService(
  view: View,
  others: View,
  {
    known,
    spec,
    isRollback,
  }: {
    readonly known: Service | undefined
    readonly spec: ServiceSpec
    readonly isRollback: boolean
  },
  context: HandlerContext,
): { readonly changes: readonly Change[]; readonly outcome: ObjectChange } {
  const name = nameOfSpec(spec)
  if (known === undefined) {
    const { changes, reply } = createService(others, { spec }, context)
    return { changes, outcome: outcomeOf('service', name, reply.id ?? '', 'create') }
  }
  const kept = isRollback
    ? keepForceUpdate(known, keepDigest(known, spec))
    : toDeployedSpec(view, others, { known, spec }, context)
  const keepsJob = !hasJobFailed(view, known)
  const canary = isRollback ? NO_CANARY : ''
  const change = { service: known, spec: kept, keepsJob, hasCredentials: isRollback, canary }
  const changes = changeSpec(others, change, context)
  const action = changes.length === 0 ? 'none' : 'update'
  return { changes, outcome: outcomeOf('service', name, known.id, action) }
}

/** Returns a file's spec for an existing service. It decides whether a one-time service runs. */
function toDeployedSpec(
  view: View,
  others: View,
  { known, spec }: { readonly known: Service; readonly spec: ServiceSpec },
  context: HandlerContext,
): ServiceSpec {
  const askOf = (service: Service): ServiceSpec => {
    const newest = keepInheritedReach(service.spec, keepFollowedImage(service, spec), true)
    return keepForceUpdate(service, keepDigest(service, newest))
  }
  const complete = (service: Service): ServiceSpec =>
    completeSpec(others, { service, spec: askOf(service) }, context)
  const asked = askOf(known)
  if (known.sparedTask !== undefined) return resume(known, asked, complete)
  const isRetry =
    isGivenUp(known, [...view.tasks.by('service', known.id)]) &&
    !replacesTasks(known, { ...known, spec: complete(known) })
  return isRetry ? withNextRun(asked) : asked
}

/**
 * A stack deployment can name an image by tag alone, while the existing service has the same tag
 * plus a digest. In that case, the returned spec keeps the existing digest. The client probably
 * could not reach the registry, and dropping the digest would restart all tasks.
 *
 * If the image is unchanged and the new spec lists no platforms, the existing platforms are kept
 * too.
 */
function keepDigest({ spec: before }: Service, spec: ServiceSpec): ServiceSpec {
  const image = before?.task?.container?.image ?? ''
  const { task } = spec
  if (task?.container === undefined) return spec
  const asked = task.container.image
  const isTagged = asked.lastIndexOf(':') > asked.lastIndexOf('/')
  const tagged = isTagged ? asked : `${asked}:latest`
  if (asked !== image && (asked.includes('@') || !image.startsWith(`${tagged}@`))) return spec
  const platforms = task.placement?.platforms ?? []
  const known = before?.task?.placement?.platforms ?? []
  const placement =
    platforms.length > 0 || known.length === 0
      ? task.placement
      : { ...emptyPlacement, ...task.placement, platforms: known }
  return { ...spec, task: { ...task, placement, container: { ...task.container, image } } }
}

/**
 * Preserves the service's `forceUpdate` counter, which Compose files do not contain. Changing it
 * would restart all tasks.
 */
function keepForceUpdate({ spec: before }: Service, spec: ServiceSpec): ServiceSpec {
  const { task } = spec
  const forceUpdate = Math.max(before?.task?.forceUpdate ?? 0, task?.forceUpdate ?? 0)
  return task === undefined ? spec : { ...spec, task: { ...task, forceUpdate } }
}

function prune(draft: Draft, { name, services }: StackServices): readonly ObjectChange[] {
  const kept = new Set(services.map((spec) => nameKey(nameOfSpec(spec))))
  const removed = listStackServices(draft.view, name).filter(
    ({ spec }) => !kept.has(nameKey(nameOfSpec(spec))),
  )
  draft.apply(removed.map(({ id }) => ({ kind: 'remove', table: 'services', id })))
  return removed.map(({ id, spec }) => outcomeOf('service', nameOfSpec(spec), id, 'remove'))
}

function outcomeOf(
  kind: string,
  name: string,
  id: string,
  action: ObjectChange['action'],
): ObjectChange {
  return { ...emptyObjectChange, kind, name, id, action }
}

function missing(name: string): SwarmError {
  return new SwarmError('not-found', `there is no stack ${name} with stored revisions`)
}
