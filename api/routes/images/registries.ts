/**
 * Handles the two API requests that query a registry:
 * - Resolving an image's digest. `docker service create` does this so that all nodes run exactly
 *   the same image.
 * - Verifying a username and password for `docker login`.
 *
 * For both, this node contacts the registry the same way as for a pull.
 */

import {
  DOCKER_HUB,
  formatFamiliar,
  parseReference,
  parseRegistry,
} from '../../../lib/docker/image-reference.ts'
import { isCode, refusal, SwarmError } from '../../../lib/errors.ts'
import { isScoped } from '../../../manager/model/access/access.ts'
import { checkGrants, listImageGrants } from '../../../manager/model/access/grants.ts'
import { toImageUse } from '../../../manager/model/logins/logins.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { resolveName } from '../../images/resolve-name.ts'
import { findResolveAuth } from '../../logins/request-auth.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route } from '../../route.ts'
import { platformToJson } from '../../shape/image.ts'
import { fieldsOf, object, text } from '../../shape/shape.ts'

const NO_LOGIN = {
  username: '',
  password: '',
  auth: '',
  email: '',
  serveraddress: '',
  identitytoken: '',
  registrytoken: '',
}

const of = fieldsOf<typeof NO_LOGIN>()
const login = object(NO_LOGIN, {
  username: of.some('username', text),
  password: of.some('password', text),
  auth: of.some('auth', text),
  // Docker's clients still send an email address, but registries no longer use it, so it is
  // ignored.
  email: of.some('email', text),
  serveraddress: of.some('serveraddress', text),
  identitytoken: of.some('identitytoken', text),
  registrytoken: of.some('registrytoken', text),
})

/**
 * The first API version (1.30) whose clients resolve an image's digest themselves before creating a
 * service.
 */
const PINNING_VERSION = 130

export const registryRoutes: readonly Route[] = [
  // This request has no timeout, because the node might first have to copy the whole image from a
  // Docker Engine on the same host.
  { method: 'GET', path: '/distribution/*', answer: resolveImage, isPatient: true },
  { method: 'POST', path: '/auth', answer: checkLogin },
]

/**
 * Pins a service's image to its current digest, so that all nodes run the same image. Only old
 * clients need this, because newer ones pin the image themselves. Returns a warning if the registry
 * does not provide the digest.
 */
export async function pinImage(
  api: Api,
  { version }: ApiRequest,
  spec: ServiceSpec,
): Promise<Pinned> {
  return version >= PINNING_VERSION ? { spec, warnings: [] } : withDigest(api, spec)
}

type Pinned = { readonly spec: ServiceSpec; readonly warnings: readonly string[] }

/**
 * Pins a service's image to its current digest. Returns a warning if the registry does not provide
 * the digest.
 */
export async function withDigest({ backend }: Api, spec: ServiceSpec): Promise<Pinned> {
  const { task } = spec
  if (task?.container === undefined) return { spec, warnings: [] }
  const use = toImageUse(spec.annotations, task.container)
  const { image } = use
  try {
    const reference = parseReference(image)
    if (reference.digest !== undefined) return { spec, warnings: [] }
    const registryAuth = await findResolveAuth(backend, { ...use, stack: use.stack ?? '' })
    const { digest } = await resolveName(backend, { image, registryAuth })
    const container = { ...task.container, image: `${formatFamiliar(reference)}@${digest}` }
    return { spec: { ...spec, task: { ...task, container } }, warnings: [] }
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    // This error code means that the image came from `docker load` and this node cannot share it.
    // Do not add a digest, because other nodes could not fetch that exact image.
    if (error.code === 'already-exists') return { spec, warnings: [] }
    if (error.code === 'failed-precondition') return { spec, warnings: [error.message] }
    const warning = `image ${image} could not be accessed on a registry to record its digest`
    const outcome = `each node will access ${image} independently, possibly leading to different nodes running different versions of the image`
    return { spec, warnings: [`${warning}: ${outcome}`] }
  }
}

async function resolveImage({ backend }: Api, ask: ApiRequest): Promise<Answer> {
  const image = (ask.params['*'] ?? '').replace(/\/json$/, '')
  const registryAuth = await findResolveAuth(backend, {
    image,
    stack: ask.query.get('stack') ?? undefined,
    registryAuth: String(ask.headers['x-registry-auth'] ?? ''),
  })
  const { mediaType, digest, sizeBytes, platforms, isOnlyOnNodes } = await resolveName(backend, {
    image,
    registryAuth,
  }).catch((error: unknown) => {
    if (isCode(error, 'permission-denied'))
      throw new SwarmError('unauthenticated', error.message, { cause: error })
    throw error
  })
  // A worker cannot read the swarm's state.
  const view = isScoped(ask.caller) && (await backend.read('stale').catch(() => undefined))
  if (view) {
    const pinned = `${image.split('@')[0]}@${digest}`
    const needed = listImageGrants(view, ask.caller, pinned)
    checkGrants(ask.caller, needed, `look up image ${image}`)
  }
  // Terraform pins whatever it finds here, and then takes the digest for a change. Docker Engine
  // finds only what a registry has. Terraform has no User-Agent of its own, only that of Go.
  if (isOnlyOnNodes && ask.headers['user-agent']?.includes('Go-http-client/'))
    throw new SwarmError('not-found', `image ${image} is only on the nodes, and in no registry`)
  return json({
    Descriptor: { mediaType, digest, size: sizeBytes },
    Platforms: platforms.map(platformToJson),
  })
}

async function checkLogin({ backend }: Api, ask: ApiRequest): Promise<Answer> {
  const { serveraddress, email: _email, ...credentials } = login.read(ask.body ?? {}, '')
  const registry = parseRegistry(serveraddress || DOCKER_HUB)
  const registryAuth = Buffer.from(JSON.stringify(credentials)).toString('base64url')
  if (Object.values(credentials).every((value) => value === ''))
    throw refusal('username and password must be given')
  await backend.images.login(registry, registryAuth)
  return json({ Status: 'Login Succeeded', IdentityToken: '' })
}
