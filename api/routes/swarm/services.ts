/**
 * Lists, creates, updates and removes services (`/services`). This file looks up services by name,
 * applies filters, and converts specs to and from Docker's JSON. `manager/requests/services.ts`
 * validates the requests and changes the services. Clients send registry credentials in a header.
 * The credentials are stored with the service but never included in a reply.
 */

import { adviseOnCronjob } from '../../../lib/docker/cronjob-labels.ts'
import { parseRegistryAuth } from '../../../lib/docker/registry-auth.ts'
import { isEqual } from '../../../lib/equal.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { may } from '../../../manager/model/access/access.ts'
import { toShownSpec } from '../../../manager/model/autoscaling/replicas.ts'
import { isLabelKey } from '../../../manager/model/constraint.ts'
import { findServiceLogin } from '../../../manager/model/logins/logins.ts'
import { writesAloneToServer } from '../../../manager/model/mounts/default-fence.ts'
import { findNamedService } from '../../../manager/model/named-service.ts'
import { listAttachments } from '../../../manager/model/networks.ts'
import { listRoutes } from '../../../manager/model/routes/routes.ts'
import { toSite } from '../../../manager/model/routes/sites.ts'
import { findSiteOverlaps, formatSiteOverlaps } from '../../../manager/model/site-overlaps.ts'
import { findStackName, withoutCredentials } from '../../../manager/model/stacks.ts'
import { getDefaultOrder } from '../../../manager/model/update-status.ts'
import { mergeSpecs, withScaleOf } from '../../../manager/requests/merge-spec.ts'
import { SERVICE_SPEC_BYTES_MAX } from '../../../manager/requests/validate.ts'
import type { View } from '../../../manager/store/view.ts'
import {
  emptyServiceUpdate,
  type ServiceUpdate,
  type WriteReply,
} from '../../../proto/gen/control.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { emptyServiceSpec, encodeServiceSpec, type ServiceSpec } from '../../../proto/gen/specs.ts'
import type { ServiceExtensions } from '../../../rules/docker/extensions.ts'
import { listUploadWarnings } from '../../../rules/plugins/rclone-options.ts'
import { listEntrances } from '../../../rules/routes/entrances.ts'
import { renewCredentials } from '../../images/renew-credentials.ts'
import {
  findObject,
  getFilters,
  getKnownVersion,
  getVersion,
  isSet,
  passes,
  passesLabels,
} from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, done, json, jsonText, type Route, readView } from '../../route.ts'
import { listAsGiven, withAsGiven } from '../../shape/as-given.ts'
import { loginToJson } from '../../shape/login.ts'
import { serviceToJson, serviceToJsonWithDefaults } from '../../shape/objects.ts'
import { serviceSpec } from '../../shape/service-spec.ts'
import { type JsonObject, OWN } from '../../shape/shape.ts'
import { listLabelWarnings } from '../../shape/standalone/standalone-security.ts'
import { describeStoredData, lookUpImages, type Subjects } from '../../stacks/data-notes.ts'
import { listStrandedLogins } from '../../stacks/login-notes.ts'
import { withUnsetOrder } from '../../stacks/omitted-order.ts'
import { omitsScale } from '../../stacks/omitted-scale.ts'
import { hasPortWarnings } from '../../stacks/port-notes.ts'
import { newClosedPortsWriter } from '../../swarm/closed-ports.ts'
import { JsonCache } from '../../swarm/json-cache.ts'
import { checkManualScale } from '../../swarm/manual-scale.ts'
import { serviceStatusToJson } from '../../swarm/service-status.ts'
import { pinImage } from '../images/registries.ts'

const MODE_NAMES: Readonly<Record<NonNullable<ServiceSpec['mode']>['kind'], string>> = {
  replicated: 'replicated',
  global: 'global',
  replicatedJob: 'replicated-job',
  globalJob: 'global-job',
}

const FILTERS = ['id', 'name', 'label', 'mode', 'runtime']
/** The first API version (1.41) whose service lists include the number of running tasks. */
const STATUS_VERSION = 141
const REGISTRY_AUTH_FROM: ReadonlyMap<string, number> = new Map([
  ['', 0],
  ['spec', 0],
  ['previous-spec', 1],
])

const OUT_OF_SEQUENCE = 'update out of sequence'
/**
 * The maximum number of attempts to save an update. If another client changes the service
 * concurrently, the update is merged with that change and retried.
 */
const MERGES_MAX = 20

const cache = newCaches(serviceToJson)
const cachesWithDefaults = {
  'stop-first': newCaches((service: Service) => serviceToJsonWithDefaults(service, 'stop-first')),
  'start-first': newCaches((service: Service) => serviceToJsonWithDefaults(service, 'start-first')),
}

export const serviceRoutes: readonly Route[] = [
  { method: 'GET', path: '/services', answer: listServices },
  { method: 'POST', path: '/services/create', answer: createService },
  { method: 'GET', path: '/services/:id', answer: inspectService },
  { method: 'POST', path: '/services/:id/update', answer: updateService },
  { method: 'DELETE', path: '/services/:id', answer: removeService },
]

/** Finds a service by name, ID or ID prefix. */
export function findService(view: View, reference: string): Service {
  return findObject(
    {
      kind: 'service',
      get: (id) => view.services.get(id) ?? findNamedService(view, id),
      list: () => view.services.list(),
      hasName: ({ spec }, name) => spec?.annotations?.name === name,
    },
    reference,
  )
}

function newCaches(write: typeof serviceToJson): (ask: ApiRequest) => JsonCache<Service> {
  const own = new JsonCache(write)
  const ofDocker = new JsonCache((service: Service) => {
    const shown = write(service)
    return {
      ...shown,
      Spec: withAsGiven(shown['Spec'], service.spec?.asGiven),
      PreviousSpec: withAsGiven(shown['PreviousSpec'], service.previousSpec?.asGiven),
    }
  })
  return (ask) => (getKnownVersion(ask) === OWN ? own : ofDocker)
}

async function listServices(api: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, FILTERS)
  const view = await readView(api, ask)
  const services = [...view.services.list()].filter(({ id, spec }) => {
    const name = (spec?.annotations?.name ?? '').toLowerCase()
    return (
      passes(filters, 'id', (value) => id.startsWith(value)) &&
      passes(filters, 'name', (value) => name.startsWith(value.toLowerCase())) &&
      passes(filters, 'mode', (value) => MODE_NAMES[spec?.mode?.kind ?? 'replicated'] === value) &&
      passes(filters, 'runtime', (value) => value === 'container') &&
      passesLabels(filters, 'label', spec?.annotations?.labels)
    )
  })
  const hasStatus = isSet(ask.query, 'status') && ask.version >= STATUS_VERSION
  const writeClosedPorts = newClosedPortsWriter(view)
  return jsonText(
    cache(ask).list(services, (service) => ({
      ...(hasStatus ? { ServiceStatus: serviceStatusToJson(view, service) } : {}),
      ...writeClosedPorts(service),
    })),
  )
}

async function inspectService(api: Api, ask: ApiRequest): Promise<Answer> {
  const view = await readView(api, ask)
  const service = findService(view, ask.params['id'] ?? '')
  const texts = isSet(ask.query, 'insertDefaults')
    ? cachesWithDefaults[getDefaultOrder(view, service.spec, service.stopsFirst)]
    : cache
  const login = may(ask.caller, 'registry:read') ? findServiceLogin(view, service) : undefined
  const extras = {
    ...newClosedPortsWriter(view)(service),
    ...(login && ({ RegistryLogin: loginToJson(login) } satisfies ServiceExtensions)),
  }
  return jsonText(texts(ask).text(service, extras))
}

async function createService(api: Api, ask: ApiRequest): Promise<Answer> {
  const { spec, warnings } = await pinImage(api, ask, await readSpec(api, ask))
  const subjects = lookUpImages(api.backend, [spec])
  const before = await api.backend.read('stale')
  const written = await api.backend.write({ kind: 'serviceCreate', serviceCreate: { spec } })
  const own = [
    ...warnings,
    ...listSpecWarnings(spec),
    ...listOverlaps(await api.backend.read('stale'), spec),
    ...(await renewCredentials(api, spec)),
  ]
  const notes = await describeWritten(api, ask, {
    id: written.id,
    before,
    spec,
    subjects,
    own: [...own, ...written.warnings],
  })
  return json({ ID: written.id, ...notes }, 201)
}

async function updateService(api: Api, ask: ApiRequest): Promise<Answer> {
  const version = getVersion(ask.query)
  const registryAuthFrom = REGISTRY_AUTH_FROM.get(ask.query.get('registryAuthFrom') ?? '')
  if (registryAuthFrom === undefined)
    throw refusal('registryAuthFrom: use one of spec and previous-spec')
  const revision = readRollback(ask)
  const rollback = revision !== undefined
  const canary = ask.query.get('canary') || undefined
  if (rollback && canary !== undefined) throw refusal('canary: a rollback cannot have one')
  const view = await readView(api, ask)
  const service = findService(view, ask.params['id'] ?? '')
  const { id } = service
  if (rollback) {
    // A rollback ignores the spec in the request and uses one that the managers have stored.
    const request = { ...emptyServiceUpdate, id, version, registryAuthFrom, rollback, revision }
    const written = await writeRollback(api, request)
    return json(await describeWritten(api, ask, { id, before: view, own: written.warnings }))
  }
  const read = api.specs.find(service, version)
  const known = read === undefined ? ask : { ...ask, body: withUnknown(ask, read) }
  const { spec: given, warnings } = await pinImage(api, ask, await readSpec(api, known))
  const keepsScale = findStackName(service) !== undefined && omitsScale(ask.body)
  const present = toShownSpec({ spec: read ?? service.spec, autoscaling: service.autoscaling })
  const asked = keepsScale ? withScaleOf(present, given) : given
  const isOwnClient = getKnownVersion(ask) === OWN
  const kept = checkManualScale(service, { asked, version, isOwnClient })
  // Scaling and other changes that replace no task lose no data of the image's volumes.
  const isSameTask = isEqual(
    withoutCredentials(asked).task,
    service.spec && withoutCredentials(service.spec).task,
  )
  const subjects = lookUpImages(api.backend, isSameTask ? [] : [asked])
  const { asGiven } = isOwnClient && isSameTask ? (service.spec ?? asked) : asked
  const written = await writeMerged(api, {
    id,
    version,
    read,
    asked: { ...asked, asGiven },
    registryAuthFrom,
    canary,
  })
  const own = [...warnings, ...listSpecWarnings(asked), ...(await renewCredentials(api, asked))]
  return json(
    await describeWritten(api, ask, {
      id,
      before: view,
      spec: asked,
      subjects,
      own: [...own, ...kept, ...written.warnings],
    }),
  )
}

/**
 * Requests a rollback. Autoscaling and a schedule change a service's version at any time, so such a
 * service's rollback is repeated as long as the service has the spec that the client has read.
 */
async function writeRollback(api: Api, request: ServiceUpdate): Promise<WriteReply> {
  let { version } = request
  for (let attempt = 1; ; attempt++) {
    try {
      return await api.backend.write({
        kind: 'serviceUpdate',
        serviceUpdate: { ...request, version },
      })
    } catch (error) {
      if (!isLate(error) || attempt === MERGES_MAX) throw error
      const present = findService(await api.backend.read('linearizable'), request.id)
      const isSame = api.specs.find(present, request.version) === present.spec
      if (!isSame || !(present.autoscaling ?? present.scheduleStatus)) throw error
      version = present.meta?.version ?? 0
    }
  }
}

function isLate(error: unknown): boolean {
  return error instanceof SwarmError && error.message === OUT_OF_SEQUENCE
}

/** Returns the reply's warnings, with those about data. Only tsswarm's client gets notes too. */
async function describeWritten(
  { backend }: Api,
  ask: ApiRequest,
  written: {
    readonly id: string
    readonly before: View
    /** Absent for a rollback. */
    readonly spec?: ServiceSpec
    readonly subjects?: Promise<Subjects>
    readonly own: readonly string[]
  },
): Promise<JsonObject> {
  const { id, before, spec, own } = written
  const [paths = []] = (await written.subjects)?.values() ?? []
  const former = before.services.get(id)?.spec
  const hasMounts = [spec, former].some((each) => each?.task?.container?.mounts[0])
  const hasLogin = listRoutes(before, spec).some(({ logins }) => logins.length > 0)
  const hasPorts = [spec, former].some(hasPortWarnings)
  const namesOf = (each: ServiceSpec): ReadonlySet<string> =>
    new Set(listEntrances(toSite(before, each)).map(({ name }) => name))
  const mayOpen = former !== undefined && !(spec && namesOf(spec).isSubsetOf(namesOf(former)))
  const hasNotes = paths.length > 0 || hasMounts || hasLogin || hasPorts || mayOpen
  if (!hasNotes && listRoutes(before, former).length === 0) return { Warnings: warningsToJson(own) }
  // The service is stored, so the request must not fail if this manager now loses its leader.
  const view = await backend.read('linearizable').catch(() => backend.read('stale'))
  const stored = view.services.get(id)?.spec
  const name = stored?.annotations?.name ?? ''
  const keepsFence =
    spec && !spec.task?.disconnect?.stopAfterMs && stored?.task?.disconnect?.stopAfterMs
  const fence =
    stored && writesAloneToServer(view, stored)
      ? `${name} stops on a node that has lost the managers, so that no replacement writes beside it to a volume on a server: --disconnect-stop-after sets the time`
      : `${name} keeps --disconnect-stop-after, because the max-loss of a volume needs it: end that first with "tsswarm volume update VOLUME --max-loss 0"`
  const wantsNotes = getKnownVersion(ask) === OWN
  const { Warnings, Notes } = await describeStoredData(backend, ask, new Map([[name, paths]]), {
    before,
    wantsNotes,
  })
  return {
    Warnings: warningsToJson([...own, ...(keepsFence ? [fence] : []), ...Warnings]),
    Notes: wantsNotes && Notes.length > 0 ? Notes : undefined,
  }
}

/**
 * Returns the spec in an update request. An old client omits the fields that its API version lacks.
 * These fields are copied from the stored spec, given in the parameter `read`.
 */
function withUnknown(ask: ApiRequest, read: ServiceSpec): unknown {
  const body = ask.body ?? {}
  return serviceSpec.keep?.(body, serviceSpec.write(read), getKnownVersion(ask)) ?? body
}

/**
 * Saves the client's changes to a service, merging them with concurrent changes by other clients.
 * The base of the merge is `read`, the spec that the client started from. If the manager no longer
 * has that spec, any concurrent change makes the update fail.
 */
async function writeMerged(
  api: Api,
  update: {
    readonly id: string
    readonly version: number
    readonly read: ServiceSpec | undefined
    readonly asked: ServiceSpec
    readonly registryAuthFrom: number
    readonly canary: string | undefined
  },
): Promise<WriteReply> {
  const { id, read, asked, registryAuthFrom, canary } = update
  const write = (version: number, spec: ServiceSpec): Promise<WriteReply> =>
    api.backend.write({
      kind: 'serviceUpdate',
      serviceUpdate: { ...emptyServiceUpdate, id, version, spec, registryAuthFrom, canary },
    })
  if (read === undefined) return write(update.version, asked)
  let { version } = update
  let spec = asked
  for (let attempt = 1; ; attempt++) {
    try {
      return await write(version, spec)
    } catch (error) {
      if (!isLate(error) || attempt === MERGES_MAX) throw error
    }
    const present = findService(await api.backend.read('linearizable'), id)
    version = present.meta?.version ?? 0
    spec = mergeSpecs({ read, asked, present: present.spec ?? emptyServiceSpec })
  }
}

/**
 * Returns warnings for service settings that have no effect or risk data. They are not rejected,
 * because Docker accepts them.
 */
function listSpecWarnings({ task, annotations, endpoint }: ServiceSpec): readonly string[] {
  const advice = adviseOnCronjob(annotations?.labels)
  const cronjob = advice === undefined ? [] : [`the swarm.cronjob labels ${advice}`]
  const preferences = (task?.placement?.preferences ?? [])
    .filter(({ label }) => !isLabelKey(label))
    .map(
      ({ label }) =>
        `TaskTemplate.Placement.Preferences: "${label}" is not a label of nodes and has no effect: write node.labels.NAME or engine.labels.NAME`,
    )
  const ports = endpoint?.ports.some(({ targetPort }) => targetPort === 0)
    ? [
        'EndpointSpec.Ports: a port has no TargetPort, so it is not opened: give the port of the task',
      ]
    : []
  const uploads = listUploadWarnings(task?.container)
  return [...preferences, ...ports, ...listLabelWarnings(task?.container), ...cronjob, ...uploads]
}

/**
 * Returns a warning for each of the service's networks whose subnet overlaps an entry in a node's
 * IP routing table. Only user-specified subnets are checked. The Docker CLI prints no warnings when
 * it creates a network, so the user gets these warnings when deploying a service.
 */
function listOverlaps(view: View, { task }: ServiceSpec): readonly string[] {
  const targets = new Set(listAttachments(task).map(({ target }) => target))
  const networks = [...view.networks.list()].filter(
    ({ id, spec }) =>
      (targets.has(id) || targets.has(spec?.annotations?.name ?? '')) && spec?.ipam.length !== 0,
  )
  // The search reads every node, which would slow down each deployment in a large cluster.
  if (networks.length === 0) return []
  return findSiteOverlaps(networks, view.nodes.list()).map((each) => formatSiteOverlaps([each]))
}

function warningsToJson(warnings: readonly string[]): readonly string[] | null {
  return warnings.length === 0 ? null : warnings
}

async function removeService(api: Api, ask: ApiRequest): Promise<Answer> {
  const view = await readView(api, ask)
  const service = findService(view, ask.params['id'] ?? '')
  await api.backend.write({ kind: 'serviceRemove', serviceRemove: { id: service.id } })
  // Docker's reply has no body.
  const Warnings = getKnownVersion(ask) === OWN ? listStrandedLogins(view, [service]) : []
  return Warnings.length > 0 ? json({ Warnings }) : done()
}

async function readSpec(api: Api, ask: ApiRequest): Promise<ServiceSpec> {
  const read = serviceSpec.read(ask.body ?? {}, '')
  const view = await api.backend.read('stale')
  const given = withUnsetOrder(view, ask.body, read)
  const keepsValues =
    getKnownVersion(ask) !== OWN &&
    // The leader refuses a larger spec, and the comparison would be slow.
    encodeServiceSpec(given).length <= SERVICE_SPEC_BYTES_MAX
  const asGiven = new Map(keepsValues ? listAsGiven(ask.body, serviceSpec.write(given)) : [])
  const spec = { ...given, asGiven }
  const registryAuth = readRegistryAuth(ask.headers['x-registry-auth'])
  if (registryAuth === '' || spec.task?.container === undefined) return spec
  return { ...spec, task: { ...spec.task, container: { ...spec.task.container, registryAuth } } }
}

/**
 * Returns the raw registry credentials from the request header, or an empty string if there are
 * none.
 */
function readRegistryAuth(header: string | readonly string[] | undefined): string {
  if (header === undefined) return ''
  if (typeof header !== 'string') throw refusal('X-Registry-Auth: given more than once')
  try {
    return parseRegistryAuth(header) === undefined ? '' : header
  } catch {
    throw refusal('X-Registry-Auth: must be base64url of a JSON object')
  }
}

/** Returns the revision to restore, 0 for the previous spec, or undefined without a rollback. */
function readRollback(ask: ApiRequest): number | undefined {
  const rollback = ask.query.get('rollback') ?? ''
  if (rollback === 'previous') return 0
  if (/^[1-9]\d{0,14}$/.test(rollback)) return Number(rollback)
  if (rollback === '' || rollback === 'none') return undefined
  throw refusal(
    `rollback: invalid value "${rollback}", use one of previous and none, or the number of a revision`,
  )
}
