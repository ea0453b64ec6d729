/**
 * Handles requests that apply only to standalone containers, such as `docker run`, `docker start`
 * and `docker rm`. They are rejected for service containers, because the service controls when its
 * containers start and stop.
 */

import type { NodeImage } from '../../../engine/runtime/node-image.ts'
import { formatReference, parseReference } from '../../../lib/docker/image-reference.ts'
import {
  baselineOf,
  formatPlatform,
  type ImagePlatform,
  normalizePlatform,
  parsePlatform,
  runsOn,
} from '../../../lib/docker/platform.ts'
import { SHORT_ID_LENGTH } from '../../../lib/docker/short-id.ts'
import { isCode, refusal, SwarmError } from '../../../lib/errors.ts'
import { parseExactly } from '../../../lib/json/large-numbers.ts'
import { emptyContainerSpec, emptyResourceRequirements } from '../../../proto/gen/specs.ts'
import {
  emptyStandaloneOptions,
  emptyStandaloneStatus,
  type StandaloneContainer,
} from '../../../proto/gen/standalone.ts'
import { listUploadWarnings } from '../../../rules/plugins/rclone-options.ts'
import { isStandaloneId } from '../../../rules/standalone-id.ts'
import { listKnownNetworks } from '../../containers/container-facts.ts'
import { checkMirrorPorts } from '../../containers/mirror-ports.ts'
import { listPrivatePortWarnings } from '../../containers/private-ports.ts'
import {
  getNetwork,
  getOrAwaitNetwork,
  joinAwaitedNetworks,
} from '../../containers/standalone-networks.ts'
import { findStandalone } from '../../containers/standalone-task.ts'
import { getFilters, isSet, passesPruneLabels } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, done, json, type Route } from '../../route.ts'
import { fieldsOf, findMember, object, type Shape, text, unsupported } from '../../shape/shape.ts'
import {
  containerRequest,
  type EndpointRequest,
  endpointRequest,
  NO_ENDPOINT,
  updateRequest,
  withOldDefaults,
} from '../../shape/standalone/standalone-request.ts'
import { listLabelWarnings } from '../../shape/standalone/standalone-security.ts'
import {
  newEndpoint,
  newOptions,
  newRequirements,
  newWantedStandalone,
} from '../../shape/standalone/standalone-spec.ts'
import { updateHostConfig } from '../../shape/standalone/standalone-update.ts'
import { newUntilTest } from '../../time.ts'
import { findContainer } from './containers.ts'
import { getStop } from './signals.ts'

const PATH = '/containers/:id'
/**
 * The error codes that a prune ignores. They occur if another client starts or removes a container
 * during the prune.
 */
const CHANGED: readonly string[] = ['already-exists', 'not-found']
/** Docker's warning for `KernelMemory`. Cgroup v2 has no such limit, and runc ignores it. */
const NO_KERNEL_MEMORY =
  'Your kernel does not support kernel memory limit capabilities or the cgroup is not mounted. Limitation discarded.'

type Connection = { readonly container: string; readonly endpoint: EndpointRequest }

const ofConnection = fieldsOf<Connection>()
/** The body of a request that connects a container to a network or disconnects it. */
const connection: Shape<Connection> = object<Connection>(
  { container: '', endpoint: NO_ENDPOINT },
  {
    Container: ofConnection.some('container', text),
    EndpointConfig: ofConnection.some('endpoint', endpointRequest),
    // `Force` asks to disconnect the container immediately. tsswarm always does that, so the field
    // has no effect.
    Force: unsupported(true),
  },
)

export const standaloneRoutes: readonly Route[] = [
  // Creating a container has no timeout, because it may have to copy files from the image into new
  // volumes.
  { method: 'POST', path: '/containers/create', answer: createContainer, isPatient: true },
  { method: 'POST', path: `${PATH}/start`, answer: startContainer, isPatient: true },
  { method: 'POST', path: `${PATH}/restart`, answer: restartContainer, isPatient: true },
  { method: 'POST', path: `${PATH}/pause`, answer: pauseContainer },
  { method: 'POST', path: `${PATH}/unpause`, answer: resumeContainer },
  { method: 'POST', path: `${PATH}/rename`, answer: renameContainer },
  { method: 'POST', path: `${PATH}/update`, answer: updateContainer },
  { method: 'DELETE', path: PATH, answer: removeContainer, isPatient: true },
  // The name of a link is `CONTAINER/ALIAS`, and Docker's clients do not escape its slash.
  { method: 'DELETE', path: `${PATH}/:alias`, answer: removeContainer, isPatient: true },
  { method: 'POST', path: '/containers/prune', answer: pruneContainers, isPatient: true },
  { method: 'POST', path: '/networks/:id/connect', answer: connectContainer, isPatient: true },
  {
    method: 'POST',
    path: '/networks/:id/disconnect',
    answer: disconnectContainer,
    isPatient: true,
  },
]

async function createContainer(api: Api, ask: ApiRequest): Promise<Answer> {
  const body = withOldDefaults(ask.body ?? {}, ask.version)
  const request = containerRequest.read(body, '')
  const { backend } = api
  const { image: reference } = request.container
  if (reference === '') throw refusal('no image specified')
  const { image, details } = await backend.images.get(reference)
  const networks = await listKnownNetworks(api)
  const platform = ask.query.get('platform')
  if (platform)
    refusePlatform(parsePlatform(platform, backend.local().platform), details.platform, reference)
  const mayMountImages =
    request.volumesFrom.length > 0 || request.mounts.some(({ type }) => type === 'image')
  const wanted = newWantedStandalone(body, request, {
    name: (ask.query.get('name') ?? '').replace(/^\//, ''),
    image,
    details,
    imageName: nameOf(image, reference),
    mountable: mayMountImages ? await backend.images.list() : [],
    gateway: backend.standalone.bridge.gateway,
    hostname: backend.local().hostname,
    findContainer: (name) => {
      const { id, task, options = emptyStandaloneOptions } = withoutPull(() => getByName(api, name))
      const { hostname, mounts, ipcHost } = task?.spec?.container ?? emptyContainerSpec
      const isIpcShareable = ipcHost || options.ipcShareable || options.ipcContainer !== ''
      const images = options.imageMounts.map((mount) => ({ ...mount, type: 'image' as const }))
      return {
        id,
        hostname: hostname || id.slice(0, SHORT_ID_LENGTH),
        mounts: [...mounts, ...images],
        isIpcShareable,
      }
    },
    findNetwork: (name) => withoutPull(() => getOrAwaitNetwork(api, networks, name)),
  })
  const portWarnings = checkMirrorPorts(wanted, backend.local().state === 'active')
  const { id } = await backend.standalone.create(wanted)
  const warnings = [
    ...portWarnings,
    ...listPrivatePortWarnings(wanted.ports),
    ...backend.standalone.listWarnings(id),
    ...(request.kernelMemory > 0 ? [NO_KERNEL_MEMORY] : []),
    ...(platform
      ? []
      : warnOfPlatform(details.platform, normalizePlatform(backend.local().platform))),
    ...listLabelWarnings(request.container),
    ...listUploadWarnings(wanted.spec.container),
  ]
  return json({ Id: id, Warnings: warnings }, 201)
}

async function startContainer(api: Api, { params, query }: ApiRequest): Promise<Answer> {
  if ((query.get('checkpoint') ?? '') !== '')
    throw new SwarmError('unimplemented', 'checkpoint is not supported yet')
  const container = await getStandalone(api, params)
  await joinAwaitedNetworks(api, container)
  return done((await api.backend.standalone.start(container.id)) ? 204 : 304)
}

async function restartContainer(api: Api, { params, query }: ApiRequest): Promise<Answer> {
  const container = await getStandalone(api, params)
  await joinAwaitedNetworks(api, container)
  await api.backend.standalone.restart(container.id, getStop(query))
  return done(204)
}

async function pauseContainer(api: Api, { params }: ApiRequest): Promise<Answer> {
  const { id } = await getStandalone(api, params)
  await api.backend.standalone.pause(id)
  return done(204)
}

async function resumeContainer(api: Api, { params }: ApiRequest): Promise<Answer> {
  const { id } = await getStandalone(api, params)
  await api.backend.standalone.resume(id)
  return done(204)
}

async function renameContainer(api: Api, { params, query }: ApiRequest): Promise<Answer> {
  const { id } = await getStandalone(api, params)
  await api.backend.standalone.rename(id, query.get('name') ?? '')
  return done(204)
}

async function updateContainer(api: Api, { params, body, version }: ApiRequest): Promise<Answer> {
  const container = await getStandalone(api, params)
  const { hostConfig, request } = updateHostConfig(container.hostConfig, body ?? {}, version)
  if (container.options?.autoRemove && request.options.restart !== 'no')
    throw new SwarmError(
      'already-exists',
      'Restart policy cannot be updated because AutoRemove is enabled for the container',
    )
  const { restart, restartsMax, resources } = newOptions(request)
  await api.backend.standalone.update(container.id, {
    hostConfig,
    resources: newRequirements(request),
    options: {
      ...(container.options ?? emptyStandaloneOptions),
      restart,
      restartsMax,
      resources,
    },
  })
  const warnings = [
    ...api.backend.standalone.listWarnings(container.id),
    ...(updateRequest.read(body ?? {}, '').kernelMemory > 0 ? [NO_KERNEL_MEMORY] : []),
  ]
  return json({ Warnings: warnings })
}

async function removeContainer(api: Api, { params, query }: ApiRequest): Promise<Answer> {
  const name = [params['id'], params['alias']].filter((part) => part !== undefined).join('/')
  if (isSet(query, 'link')) return removeLink(api, name)
  const { id } = await getStandalone(api, { id: name })
  const options = { isForced: isSet(query, 'force'), hasVolumes: isSet(query, 'v') }
  await api.backend.standalone.remove(id, options)
  return done(204)
}

/** Removes the link named `CONTAINER/ALIAS` (`docker rm --link`). Both containers remain. */
async function removeLink(api: Api, name: string): Promise<Answer> {
  const [, owner, alias] = /^\/?([^/]+)\/(.+)$/.exec(name) ?? []
  if (owner === undefined) {
    await findContainer(api, name)
    throw refusal(
      `cannot remove the default link name of the container ${name}: name a link as CONTAINER/ALIAS`,
    )
  }
  const { standalone } = api.backend
  const container = standalone.list().find((each) => each.name === owner)
  const options = container?.options ?? emptyStandaloneOptions
  const links = options.links.filter((link) => link.alias !== alias)
  if (container === undefined || links.length === options.links.length)
    throw new SwarmError('not-found', `No such container: ${name}`)
  await standalone.update(container.id, {
    // Clear the outdated `HostConfig.Links`. `docker inspect` shows `options.links` instead.
    hostConfig: JSON.stringify({ ...Object(parseExactly(container.hostConfig)), Links: null }),
    resources: container.task?.spec?.resources ?? emptyResourceRequirements,
    options: { ...options, links },
  })
  return done(204)
}

/** Removes all standalone containers that are not running. Service containers are not affected. */
async function pruneContainers(api: Api, ask: ApiRequest): Promise<Answer> {
  const filters = getFilters(ask.query, ['until', 'label', 'label!'])
  const isOld = newUntilTest(filters, api.wallMs())
  const { standalone, images } = api.backend
  const removed: string[] = []
  let reclaimed = 0
  for (const { id, createdMs, task, status = emptyStandaloneStatus } of standalone.list()) {
    const { labels } = task?.spec?.container ?? emptyContainerSpec
    const isWanted =
      (status.state === 'created' || status.state === 'exited') &&
      isOld(createdMs) &&
      passesPruneLabels(filters, labels)
    if (!isWanted) continue
    const bytes = await images.measure(id).catch(() => 0)
    try {
      await standalone.remove(id, { isForced: false, hasVolumes: false })
    } catch (error) {
      // Skip the container, because another client started or removed it after it was listed.
      if (error instanceof SwarmError && CHANGED.includes(error.code)) continue
      throw error
    }
    removed.push(id)
    reclaimed += bytes
  }
  return json({ ContainersDeleted: removed, SpaceReclaimed: reclaimed })
}

async function connectContainer(api: Api, { params, body }: ApiRequest): Promise<Answer> {
  // Look up the container before validating the rest of the request, so that "no such container"
  // takes precedence over other errors, as in Docker.
  const named = findMember(body, 'Container') ?? ''
  if (typeof named !== 'string') throw refusal('Container: must be the name or ID of a container')
  const container = await getStandalone(api, { id: named })
  const { endpoint } = connection.read(body ?? {}, '')
  const network = getNetwork(api, await listKnownNetworks(api), params['id'] ?? '')
  if (network.id === 'bridge' && endpoint.links.length > 0)
    throw refusal(
      'EndpointConfig.Links: name the links of the default network when the container is created',
    )
  await joinAwaitedNetworks(api, container)
  await api.backend.standalone
    .connect(container.id, newEndpoint(network, endpoint))
    .catch((cause: unknown) => {
      if (!isCode(cause, 'already-exists')) throw cause
      // Docker answers conflicts in this operation, such as an address in use, with 403 and not
      // 409.
      throw new SwarmError('permission-denied', cause.message, { cause })
    })
  return done()
}

async function disconnectContainer(api: Api, { params, body }: ApiRequest): Promise<Answer> {
  // As in Docker, search only the networks that standalone containers can join. Any other one is
  // "not found".
  const networks = (await listKnownNetworks(api)).filter(
    ({ id, spec }) => isStandaloneId(id) || spec?.attachable === true,
  )
  const name = params['id'] ?? ''
  const { container } = connection.read(body ?? {}, '')
  // The container may name a network that does not exist.
  const isListed = findByName(api, container)?.endpoints.some((each) => each.networkId === name)
  const networkId = isListed ? name : getNetwork(api, networks, name).id
  const { id } = await getStandalone(api, { id: container })
  await api.backend.standalone.disconnect(id, networkId)
  return done()
}

async function getStandalone(api: Api, params: ApiRequest['params']): Promise<StandaloneContainer> {
  const task = await findContainer(api, params['id'] ?? '')
  const found = findStandalone(api, task)
  if (found !== undefined) return found
  throw new SwarmError(
    'unimplemented',
    `container ${task.id} belongs to a service: use "docker service update", "scale" and "rm"`,
  )
}

function findByName({ backend }: Api, reference: string): StandaloneContainer | undefined {
  const name = reference.replace(/^\//, '')
  const all = backend.standalone.list()
  return (
    all.find((container) => container.id === name || container.name === name) ??
    all.find(({ id }) => name !== '' && id.startsWith(name))
  )
}

function getByName(api: Api, reference: string): StandaloneContainer {
  const found = findByName(api, reference)
  if (found !== undefined) return found
  throw new SwarmError('not-found', `No such container: ${reference}`)
}

/**
 * Runs `find`, which looks up a network or container that a new container depends on. Converts a
 * `not-found` error to `invalid-argument`, because Docker clients take status 404 to mean that the
 * image is missing, and would pull it.
 */
function withoutPull<T>(find: () => T): T {
  try {
    return find()
  } catch (error) {
    if (!isCode(error, 'not-found')) throw error
    throw new SwarmError('invalid-argument', error.message, { cause: error })
  }
}

function nameOf({ id, names }: NodeImage, reference: string): string {
  const known = names.map(({ name }) => name)
  const [first = id] = known
  try {
    const given = formatReference(parseReference(reference))
    return known.includes(given) ? given : first
  } catch {
    return first
  }
}

function refusePlatform(wanted: ImagePlatform, own: ImagePlatform, reference: string): void {
  if (runsOn(own, wanted)) return
  throw new SwarmError(
    'not-found',
    `image with reference ${reference} was found but its platform (${formatPlatform(own)}) does not match the specified platform (${formatPlatform(wanted)})`,
  )
}

function warnOfPlatform(image: ImagePlatform, host: ImagePlatform): readonly string[] {
  if (runsOn(baselineOf(image), host)) return []
  return [
    `the image is for ${formatPlatform(image)}, but this node is ${formatPlatform(host)}: the container starts only if the node has an emulator`,
  ]
}
