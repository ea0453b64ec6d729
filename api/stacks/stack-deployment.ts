/**
 * Converts a stack deployment to and from JSON, and either applies it or plans it as a dry run.
 * These functions are shared by `api/routes/swarm/stacks.ts` and `api/routes/swarm/stack-files.ts`.
 */

import { SECOND_MS } from '../../lib/clock.ts'
import { mapOrRefuse } from '../../lib/compose/faults/refusal-list.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { ADMIN } from '../../manager/model/access/access.ts'
import { listDivisions } from '../../manager/model/claims/divisions.ts'
import { isHeldBack } from '../../manager/model/cluster-version.ts'
import { listReferences, listVersions } from '../../manager/model/references.ts'
import { listChangedSince, listRevisions, listStackServices } from '../../manager/model/stacks.ts'
import { keepsFailure } from '../../manager/model/update-status.ts'
import { listSwaps, swapToJson } from '../../manager/model/volumes/swaps.ts'
import { planDeployment } from '../../manager/requests/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import { emptyStackDeploy, type StackDeploy, type WriteReply } from '../../proto/gen/control.ts'
import type { Annotations, ServiceSpec } from '../../proto/gen/specs.ts'
import type { StackRouteEdit } from '../../proto/gen/stack-settings.ts'
import type { DeploymentBody, RouteEdit, StackChanges, StackJson } from '../../rules/api/stacks.ts'
import { listUploadWarnings } from '../../rules/plugins/rclone-options.ts'
import { checkStackCounts } from '../../rules/stack/counts.ts'
import { areStorable, ORIGINAL_LIMIT } from '../../rules/stack/original-files.ts'
import { formatSwaps } from '../../rules/stack/plan-faults.ts'
import { listAcceptedLosses } from '../access/accepted-losses.ts'
import type { ApiRequest } from '../request.ts'
import type { Api } from '../route.ts'
import { loginToJson } from '../shape/login.ts'
import { wantedNetwork } from '../shape/network.ts'
import { serviceSpec } from '../shape/service-spec.ts'
import { list, toJson } from '../shape/shape.ts'
import { configSpec, secretSpec } from '../shape/specs.ts'
import {
  describeData,
  describeStoredData,
  ifEnded,
  lookUpImages,
  UNCHECKED,
  withChanged,
} from './data-notes.ts'
import { withMiddlewareAdvice } from './middleware-advice.ts'
import { withUnsetOrder } from './omitted-order.ts'
import { omitsScale } from './omitted-scale.ts'
import { sortChanges } from './own-changes.ts'
import { newPlanContext } from './plan-context.ts'
import { throwWithDenials, withRefusal } from './plan-refusal.ts'
import { dataToJson, foreseeData, readDataRequest } from './preview-data.ts'
import { findPreviewJson } from './preview-notes.ts'
import { withSettingsNotes } from './settings-notes.ts'
import { changeToJson, describePlan, forecastPlan } from './stack-plan.ts'

/** Returns a stack's objects in the format of a deploy request, without secret data. */
export function describeStack(view: View, name: string): StackJson {
  const services = listStackServices(view, name)
  if (services.length === 0) throw new SwarmError('not-found', `nothing found in stack: ${name}`)
  const isOwn = (spec: Labelled | undefined): boolean =>
    spec?.annotations?.labels.get(STACK_LABEL) === name
  const usedIds = new Set(
    services
      .flatMap(({ spec }) => [...listReferences(spec, 'secret'), ...listReferences(spec, 'config')])
      .map(({ id }) => id),
  )
  // After a rollback, the services use an older version than the newest.
  const isCurrent = (kind: 'secret' | 'config', id: string, spec: Labelled): boolean => {
    const versions = isOwn(spec) ? listVersions(view, kind, spec.annotations?.name ?? '') : []
    return (versions.findLast((each) => usedIds.has(each.id)) ?? versions.at(-1))?.id === id
  }
  // A Compose file cannot describe a login that has a password of its own.
  const logins = [...view.logins.list()].filter(
    ({ spec }) => spec?.stack === name && spec.helper + spec.passwordSecret !== '',
  )
  return {
    Name: name,
    Revision: listRevisions(view, name)[0]?.revision ?? 0,
    Networks: [...view.networks.list()].flatMap(({ spec }) =>
      spec !== undefined && isOwn(spec)
        ? [toJson(wantedNetwork, { ...spec, isConfigOnly: false, scope: 'swarm' })]
        : [],
    ),
    Secrets: [...view.secrets.list()].flatMap(({ id, spec }) =>
      spec !== undefined && isCurrent('secret', id, spec) ? [toJson(secretSpec, spec)] : [],
    ),
    Configs: [...view.configs.list()].flatMap(({ id, spec }) =>
      spec !== undefined && isCurrent('config', id, spec) ? [toJson(configSpec, spec)] : [],
    ),
    Services: services.flatMap(({ spec }) =>
      spec === undefined ? [] : [{ Spec: toJson(serviceSpec, withNetworkNames(view, spec)) }],
    ),
    ...(logins.length > 0 && { Registries: logins.map(loginToJson) }),
  }
}

type Labelled = { readonly annotations: Annotations | undefined }

/**
 * Replaces the network IDs in a service spec with names, because deploy requests use network names.
 */
function withNetworkNames(view: View, spec: ServiceSpec): ServiceSpec {
  const { task } = spec
  if (task === undefined) return spec
  const networks = task.networks.map((network) => ({
    ...network,
    target: view.networks.get(network.target)?.spec?.annotations?.name ?? network.target,
  }))
  return { ...spec, networksBesideTask: false, task: { ...task, networks } }
}

/** Validates a deployment's JSON and converts it to a request for the leader. */
export function readDeployment(view: View, name: string, body: DeploymentBody): StackDeploy {
  const { Networks = [], Secrets = [], Configs = [], Services = [], Files = [] } = body
  const given = { networks: Networks, secrets: Secrets, configs: Configs, services: Services }
  checkStackCounts((kind) => given[kind].length)
  const objects = {
    networks: list(wantedNetwork)
      .read(Networks, 'Networks')
      .map(({ isConfigOnly: _isConfigOnly, scope: _scope, ...spec }) => spec),
    secrets: list(secretSpec).read(Secrets, 'Secrets'),
    configs: list(configSpec).read(Configs, 'Configs'),
    services: mapOrRefuse(Services, ({ Spec, RegistryAuth = '' }, at) =>
      withCredentials(
        withUnsetOrder(view, Spec, serviceSpec.read(Spec, `Services[${at}].Spec`)),
        RegistryAuth,
      ),
    ),
  }
  if (body.Atomic && body.NoRollback) throw refusal('Atomic and NoRollback exclude each other')
  if (body.TimeoutSeconds && !body.Atomic) throw refusal('TimeoutSeconds: it needs Atomic')
  if (body.Atomic && isHeldBack(view, 'atomic'))
    throw refusal(
      'an atomic deployment needs all managers to be upgraded: finish "tsswarm upgrade", or deploy without --atomic',
      'failed-precondition',
    )
  if (!areStorable(Files)) throw refusal(`Files: the limit is ${ORIGINAL_LIMIT}: leave them out`)
  return {
    ...emptyStackDeploy,
    ...objects,
    name,
    prune: body.Prune ?? false,
    keepsGuards: body.KeepGuards ?? false,
    leavesVolumes: body.LeaveVolumes ?? [],
    expectedRevision: body.ExpectedRevision,
    routeEdit: body.RouteEdit && readRouteEdit(body.RouteEdit),
    envRevision: body.EnvRevision,
    expiresMs: Math.min(body.ExpiresSeconds ?? 0, 2 ** 32) * SECOND_MS,
    makesPreview: body.MakePreview ?? false,
    data: readDataRequest(body),
    allowsShared: body.AllowShared ?? false,
    isPublic: body.Public ?? false,
    files: Files.map(({ Name, Text }) => ({
      name: Name.toWellFormed(),
      text: Text.toWellFormed(),
    })),
    isAtomic: body.Atomic ?? false,
    timeoutMs: Math.min(body.TimeoutSeconds ?? 0, 2 ** 32) * SECOND_MS,
    keepsFailed: objects.services
      .filter((spec) => body.NoRollback || keepsFailure(spec))
      .map(({ annotations }) => annotations?.name ?? ''),
    keepsScale: objects.services
      .filter((_, at) => omitsScale(Services[at]?.Spec))
      .map(({ annotations }) => annotations?.name ?? ''),
  }
}

export function readRouteEdit({ Add = [], Remove = [] }: RouteEdit): StackRouteEdit {
  return {
    add: Add.map((each) => ({ service: each.Service, text: each.Route, author: undefined })),
    remove: Remove,
  }
}

/** Deploys a stack, and returns what was changed. It does not wait for the tasks. */
export async function applyDeployment(
  api: Api,
  ask: ApiRequest,
  stackDeploy: StackDeploy,
): Promise<StackChanges> {
  const { backend } = api
  const lookup = lookUpImages(backend, stackDeploy.services)
  const before = await backend.read('stale')
  const reply = await backend
    .write({ kind: 'stackDeploy', stackDeploy })
    .catch((error: unknown) => {
      throw withMiddlewareAdvice(error, before, stackDeploy)
    })
  const changes = await describeReply(api, stackDeploy.name, reply)
  const subjects = withChanged(reply.objectChanges, await lookup)
  const notes = await describeStoredData(backend, ask, subjects, { before, wantsNotes: true })
  const uploads = new Set(
    stackDeploy.services.flatMap(({ task }) => listUploadWarnings(task?.container)),
  )
  const Warnings = [...(changes.Warnings ?? []), ...uploads, ...notes.Warnings]
  const result = { ...changes, ...notes, Warnings }
  const after = await backend.read('stale')
  return backend
    .runPlan(() => withSettingsNotes({ before, after }, stackDeploy, subjects, result))
    .catch(ifEnded({ ...result, Warnings: [...new Set([...Warnings, UNCHECKED])] }))
}

/** Returns the changes that a deployment would make, without storing them. */
export async function describeDeployment(
  api: Api,
  ask: ApiRequest,
  request: StackDeploy,
): Promise<StackChanges> {
  const subjects = await lookUpImages(api.backend, request.services)
  const view = await api.backend.read('linearizable')
  // Other callers are served between these steps.
  const plan = await planOn(api, view, request)
  const later = await api.backend.runPlan((forecaster) => forecastPlan(forecaster, plan))
  const Data = await planData(api, view, request)
  const { confirmed, described } = await api.backend.runPlan(() => {
    const swaps = listSwaps({ before: view, after: plan.after }, request.name)
    const accepted = [...request.leavesVolumes, ...listAcceptedLosses(ask)]
    const open = swaps.filter(({ volume }) => !accepted.includes(volume)).map(swapToJson)
    const data = describeData(ask, { now: view, later }, withChanged(plan.outcomes, subjects))
    const described = withSettingsNotes({ before: view, after: plan.after }, request, subjects, {
      Name: request.name,
      Revision: listRevisions(view, request.name)[0]?.revision ?? 0,
      ChangedSince: listChangedSince(view, request.name),
      Changes: describePlan(view, plan, later),
      Notes: data.Notes,
      Warnings: [
        ...(open[0] ? [formatSwaps(open)] : []),
        ...listDivisions(view, ask.caller, plan.changes),
        ...data.Warnings,
      ],
      Swaps: open[0] && open,
      Data,
    })
    const leavesVolumes = [...request.leavesVolumes, ...swaps.map(({ volume }) => volume)]
    const confirmed = { ...request, leavesVolumes }
    return { confirmed, described }
  })
  return withRefusal(api, { kind: 'stackDeploy', stackDeploy: confirmed }, described)
}

/** The view of a token lacks the source stack, so its backend looks at the copies. */
async function planData(
  { backend, wallMs }: Api,
  view: View,
  request: StackDeploy,
): Promise<StackChanges['Data']> {
  const known = findPreviewJson(view, request.name)?.Data
  if (request.data === undefined || (known && known.State !== 'failed')) return known
  const data = await (backend.foreseeData?.(request, wallMs()) ??
    backend.runPlan(() => foreseeData(view, ADMIN, request, newPlanContext(view, wallMs()))))
  return data && dataToJson(view, data)
}

/** Returns only what a deployment would change. It forecasts nothing, so it is much cheaper than a plan. */
export async function compareDeployment(
  api: Api,
  request: StackDeploy,
): Promise<Pick<StackChanges, 'Changes' | 'ChangedSince'>> {
  const view = await api.backend.read('linearizable')
  const plan = await planOn(api, view, request)
  const Changes = await api.backend.runPlan(() => describePlan(view, plan, plan.after))
  return { Changes, ChangedSince: listChangedSince(view, request.name) }
}

function planOn(
  api: Api,
  view: View,
  request: StackDeploy,
): Promise<ReturnType<typeof planDeployment>> {
  return api.backend
    .runPlan(() => planDeployment(view, request, newPlanContext(view, api.wallMs())))
    .catch((error: unknown) => throwWithDenials(api, request, error))
    .catch((error: unknown) => {
      throw withMiddlewareAdvice(error, view, request)
    })
}

function withCredentials(spec: ServiceSpec, registryAuth: string): ServiceSpec {
  const { task } = spec
  if (task?.container === undefined)
    throw refusal('Services: Spec has no TaskTemplate.ContainerSpec')
  if (registryAuth === '') return spec
  return { ...spec, task: { ...task, container: { ...task.container, registryAuth } } }
}

/** Builds the HTTP reply after the leader has stored a stack change. */
export async function describeReply(
  api: Api,
  name: string,
  reply: WriteReply,
): Promise<StackChanges> {
  const view = await api.backend.read('linearizable')
  const { own, warnings: ofOthers } = sortChanges(view, name, reply.objectChanges)
  const warnings = [...reply.warnings, ...ofOthers]
  return {
    Name: name,
    Revision: listRevisions(view, name)[0]?.revision ?? 0,
    FormerRevision: reply.formerRevision,
    Changes: own.map(changeToJson),
    Data: findPreviewJson(view, name)?.Data,
    Password: reply.password || undefined,
    Warnings: warnings.length > 0 ? warnings : undefined,
  }
}
