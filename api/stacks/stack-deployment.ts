/**
 * Converts a stack deployment to and from JSON, and either applies it or plans it as a dry run.
 * These functions are shared by `api/routes/swarm/stacks.ts` and `api/routes/swarm/stack-files.ts`.
 */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { checkStackCounts } from '../../lib/stack/counts.ts'
import { areStorable, ORIGINAL_LIMIT, type OriginalFile } from '../../lib/stack/original-files.ts'
import { listVersions } from '../../manager/model/references.ts'
import { listChangedSince, listRevisions, listStackServices } from '../../manager/model/stacks.ts'
import { planDeployment } from '../../manager/requests/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import {
  emptyStackDeploy,
  type ObjectChange,
  type StackDeploy,
  type WriteReply,
} from '../../proto/gen/control.ts'
import type { Annotations, ServiceSpec } from '../../proto/gen/specs.ts'
import type { ApiRequest } from '../request.ts'
import type { Api } from '../route.ts'
import { loginToJson } from '../shape/login.ts'
import { wantedNetwork } from '../shape/network.ts'
import { serviceSpec } from '../shape/service-spec.ts'
import {
  fieldsOf,
  flag,
  integer,
  type JsonObject,
  list,
  maybe,
  object,
  type Shape,
  text,
} from '../shape/shape.ts'
import { configSpec, secretSpec } from '../shape/specs.ts'
import {
  describeData,
  describeStoredData,
  lookUpImages,
  NOTES_PROPERTIES,
  withChanged,
} from './data-notes.ts'
import { listOmittedScales } from './omitted-scale.ts'
import { newPlanContext } from './plan-context.ts'
import { describePlan, forecastPlan } from './stack-plan.ts'

type Deployed = { readonly spec: ServiceSpec | undefined; readonly registryAuth: string }

const ofService = fieldsOf<Deployed>()
const deployedService: Shape<Deployed> = object<Deployed>(
  { spec: undefined, registryAuth: '' },
  {
    Spec: ofService.always('spec', maybe(serviceSpec)),
    RegistryAuth: ofService.some('registryAuth', text),
  },
  { required: ['Spec'] },
)

const ofFile = fieldsOf<OriginalFile>()
const originalFile: Shape<OriginalFile> = object<OriginalFile>(
  { Name: '', Text: '' },
  { Name: ofFile.always('Name', text), Text: ofFile.always('Text', text) },
  { required: ['Name', 'Text'] },
)

type Deployment = {
  readonly networks: readonly ReturnType<typeof wantedNetwork.read>[]
  readonly secrets: readonly ReturnType<typeof secretSpec.read>[]
  readonly configs: readonly ReturnType<typeof configSpec.read>[]
  readonly services: readonly Deployed[]
  readonly files: readonly OriginalFile[]
  readonly prune: boolean
  readonly expectedRevision: number | undefined
}

const of = fieldsOf<Deployment>()
const deployment: Shape<Deployment> = object<Deployment>(
  {
    networks: [],
    secrets: [],
    configs: [],
    services: [],
    files: [],
    prune: false,
    expectedRevision: undefined,
  },
  {
    Networks: of.some('networks', list(wantedNetwork)),
    Secrets: of.some('secrets', list(secretSpec)),
    Configs: of.some('configs', list(configSpec)),
    Services: of.some('services', list(deployedService)),
    Files: of.some('files', list(originalFile)),
    Prune: of.some('prune', flag),
    ExpectedRevision: of.some('expectedRevision', maybe(integer)),
  },
)

const textSchema = { type: 'string' }
export const CHANGES_SCHEMA: JsonObject & {
  readonly required: readonly string[]
  readonly properties: JsonObject
} = {
  type: 'object',
  required: ['Name', 'Revision', 'Changes'],
  properties: {
    Name: textSchema,
    Revision: { type: 'integer', description: 'current revision; 0 if the stack was removed' },
    FormerRevision: {
      type: 'integer',
      description:
        'for a deployment: the revision that holds the previous state; 0 for a new stack',
    },
    ChangedSince: {
      type: 'array',
      items: textSchema,
      description: 'for a plan: services that were changed in other ways since that revision',
    },
    ...NOTES_PROPERTIES,
    Changes: {
      type: 'array',
      items: {
        type: 'object',
        required: ['Kind', 'Name', 'ID', 'Action'],
        properties: {
          Kind: { ...textSchema, enum: ['network', 'secret', 'config', 'service'] },
          Name: textSchema,
          ID: textSchema,
          Action: { ...textSchema, enum: ['none', 'create', 'update', 'remove'] },
          Fields: {
            type: 'array',
            description: 'for a plan: changed values of the spec',
            items: {
              type: 'object',
              required: ['Path'],
              properties: { Path: textSchema, Before: {}, After: {} },
            },
          },
          Restarts: {
            type: 'integer',
            description: 'for a plan: tasks that would restart or stop',
          },
          Placement: {
            type: 'array',
            description: 'for a plan: nodes on which new tasks would run',
            items: {
              type: 'object',
              required: ['Node', 'Tasks'],
              properties: { Node: textSchema, Tasks: { type: 'integer' } },
            },
          },
          Waiting: {
            type: 'array',
            description: 'for a plan: reasons why new tasks could not be scheduled',
            items: {
              type: 'object',
              required: ['Reason', 'Tasks'],
              properties: { Reason: textSchema, Tasks: { type: 'integer' } },
            },
          },
        },
      },
    },
  },
}

/** Returns a stack's objects in the format of a deploy request, without secret data. */
export function describeStack(view: View, name: string): JsonObject {
  const services = listStackServices(view, name)
  if (services.length === 0) throw new SwarmError('not-found', `nothing found in stack: ${name}`)
  const isOwn = (spec: Labelled | undefined): boolean =>
    spec?.annotations?.labels.get(STACK_LABEL) === name
  const newest = (kind: 'secret' | 'config', id: string, spec: Labelled): boolean =>
    isOwn(spec) && listVersions(view, kind, spec.annotations?.name ?? '').at(-1)?.id === id
  // A Compose file cannot describe a login that has a password of its own.
  const logins = [...view.logins.list()].filter(
    ({ spec }) => spec?.stack === name && spec.helper + spec.passwordSecret !== '',
  )
  return {
    Name: name,
    Revision: listRevisions(view, name)[0]?.revision ?? 0,
    Networks: [...view.networks.list()].flatMap(({ spec }) =>
      spec !== undefined && isOwn(spec)
        ? [wantedNetwork.write({ ...spec, isConfigOnly: false, scope: 'swarm' })]
        : [],
    ),
    Secrets: [...view.secrets.list()].flatMap(({ id, spec }) =>
      spec !== undefined && newest('secret', id, spec) ? [secretSpec.write(spec)] : [],
    ),
    Configs: [...view.configs.list()].flatMap(({ id, spec }) =>
      spec !== undefined && newest('config', id, spec) ? [configSpec.write(spec)] : [],
    ),
    Services: services.flatMap(({ spec }) =>
      spec === undefined ? [] : [{ Spec: serviceSpec.write(withNetworkNames(view, spec)) }],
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
export function readDeployment(name: string, body: unknown): StackDeploy {
  const { services, networks, files, ...rest } = deployment.read(body, '')
  checkStackCounts((kind) => ({ ...rest, services, networks })[kind].length)
  if (!areStorable(files)) throw refusal(`Files: the limit is ${ORIGINAL_LIMIT}: leave them out`)
  const omitted = listOmittedScales(body)
  return {
    ...emptyStackDeploy,
    ...rest,
    name,
    networks: networks.map(({ isConfigOnly: _isConfigOnly, scope: _scope, ...spec }) => spec),
    services: services.map(withCredentials),
    files: files.map(({ Name, Text }) => ({
      name: Name.toWellFormed(),
      text: Text.toWellFormed(),
    })),
    keepsScale: services
      .filter((_, at) => omitted[at])
      .map(({ spec }) => spec?.annotations?.name ?? ''),
  }
}

/** Deploys a stack, and returns what was changed. It does not wait for the tasks. */
export async function applyDeployment(
  api: Api,
  ask: ApiRequest,
  stackDeploy: StackDeploy,
): Promise<JsonObject> {
  const { backend } = api
  const lookup = lookUpImages(backend, stackDeploy.services)
  const before = await backend.read('stale')
  const reply = await backend.write({ kind: 'stackDeploy', stackDeploy })
  const changes = await describeReply(api, stackDeploy.name, reply)
  const subjects = withChanged(reply.objectChanges, await lookup)
  const notes = await describeStoredData(backend, ask, subjects, { before, wantsNotes: true })
  return { ...changes, ...notes, Warnings: [...reply.warnings, ...notes.Warnings] }
}

/** Returns the changes that a deployment would make, without storing them. */
export async function describeDeployment(
  api: Api,
  ask: ApiRequest,
  request: StackDeploy,
): Promise<JsonObject> {
  const subjects = await lookUpImages(api.backend, request.services)
  const view = await api.backend.read('linearizable')
  const plan = planDeployment(view, request, newPlanContext(view, api.wallMs()))
  const later = forecastPlan(api.backend, plan)
  return {
    Name: request.name,
    Revision: listRevisions(view, request.name)[0]?.revision ?? 0,
    ChangedSince: listChangedSince(view, request.name),
    Changes: describePlan(view, plan, later),
    ...describeData(ask, { now: view, later }, withChanged(plan.outcomes, subjects)),
  }
}

function withCredentials({ spec, registryAuth }: Deployed): ServiceSpec {
  const { task } = spec ?? {}
  if (spec === undefined || task?.container === undefined)
    throw refusal('Services: Spec has no TaskTemplate.ContainerSpec')
  if (registryAuth === '') return spec
  return { ...spec, task: { ...task, container: { ...task.container, registryAuth } } }
}

/** Builds the HTTP reply after the leader has stored a stack change. */
export async function describeReply(
  api: Api,
  name: string,
  reply: WriteReply,
): Promise<JsonObject> {
  const view = await api.backend.read('linearizable')
  return {
    Name: name,
    Revision: listRevisions(view, name)[0]?.revision ?? 0,
    FormerRevision: reply.formerRevision,
    Changes: reply.objectChanges.map(changeToJson),
    Warnings: reply.warnings.length > 0 ? reply.warnings : undefined,
  }
}

export function changeToJson({ kind, name, id, action }: ObjectChange): JsonObject {
  return { Kind: kind, Name: name, ID: id, Action: action }
}
