/**
 * Resolves the name of a service's image to a digest. The image may be in a registry, or may have
 * been built or loaded on any node. `manager/model/images/holders.ts` chooses among the nodes'
 * images, so every manager gives the same answer.
 */
import type { OwnImage, PullRequest, ResolvedImage } from '../../engine/runtime/node-image.ts'
import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import { normalizePlatform } from '../../lib/docker/platform.ts'
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import { adviseOnBuilder } from '../../manager/model/images/builders.ts'
import { type HeldImage, ImageHolders } from '../../manager/model/images/holders.ts'
import { nameOfNode } from '../../manager/model/node.ts'
import type { View } from '../../manager/store/view.ts'
import type { LoadedImage } from '../../proto/gen/objects.ts'
import type { Backend } from '../backend.ts'
import { untilState } from '../swarm/await-state.ts'

/**
 * How long an image lookup waits for an image that was just loaded on this node to appear in the
 * cluster state, in milliseconds.
 */
const ADVERTISE_WAIT_MS = 3_000

type NamedImage = ResolvedImage & { readonly isOnlyOnNodes?: boolean }

/**
 * Returns the image that a service with this name should run. Throws SwarmError `already-exists` if
 * it is on a node but cannot be shared, so that the caller does not pin the service to its digest.
 */
export async function resolveName(backend: Backend, request: PullRequest): Promise<NamedImage> {
  const { image: name } = request
  const local = await backend.images.resolveOwn(name)
  const own = local && { ...local, isOnlyOnNodes: true }
  // A worker cannot read the swarm's state.
  const stale = await backend.read('stale').catch(() => undefined)
  if (stale === undefined) return own ?? backend.images.resolve(request)
  const isAdvertised = own && (await untilAdvertised(backend, stale, { ...own, name }))
  const view = await backend.read('linearizable').catch(() => stale)
  const reference = parseReference(name)
  const holders = new ImageHolders(view)
  const newest = holders.find(reference)
  const isDated = typeof newest === 'object' && newest.image.origin !== undefined
  if (own !== undefined && !(isAdvertised && isDated)) return own
  const preferred = holders.findPreferred(reference)
  if (preferred !== undefined) return toResolved(preferred)
  const contested = holders.findContested(reference)
  if (contested !== undefined) throw newStrayBuild(name, contested)
  try {
    return await backend.images.resolve(request)
  } catch (cause) {
    if (isCode(cause, 'already-exists')) throw cause
    const found = new ImageHolders(await backend.read('stale')).find(reference)
    if (found === undefined) throw cause
    // A registry that is down, or wants a login, may well have the name.
    if (holders.isStray(found) && !isCode(cause, 'not-found'))
      throw newStrayBuild(name, found, `, and its registry failed (${messageOf(cause)})`)
    return toResolved(found)
  }
}

function newStrayBuild(name: string, { node }: HeldImage, detail = ''): SwarmError {
  return new SwarmError(
    'not-found',
    `image ${name} was built on ${nameOfNode(node)}, which is not a builder${detail}: ${adviseOnBuilder(node)}`,
  )
}

function toResolved({ image, node }: HeldImage): NamedImage {
  const { mediaType, digest, sizeBytes, origin } = image
  const platforms = origin?.platforms ?? [node.description?.platform ?? []].flat()
  return {
    mediaType,
    digest,
    sizeBytes,
    platforms: platforms.map(normalizePlatform),
    isOnlyOnNodes: !origin?.pushed,
  }
}

/**
 * Waits until the cluster state shows that this node has the image, so that other nodes can fetch
 * the image from here, and returns whether it does. Throws SwarmError `already-exists` if this
 * node cannot serve it.
 */
async function untilAdvertised(
  backend: Backend,
  view: View,
  { name, digest, taggedMs }: OwnImage & { readonly name: string },
): Promise<boolean> {
  const { nodeId } = backend.local()
  if ((view.nodes.get(nodeId)?.description?.imagePort ?? 0) === 0)
    throw new SwarmError(
      'already-exists',
      `image ${name} was loaded on this node, so it is not looked up in a registry`,
    )
  const fullName = formatReference(parseReference(name))
  // A build from the cache changes only the time of the tag.
  const isCurrent = (image: LoadedImage): boolean =>
    image.name === fullName &&
    image.digest === digest &&
    (image.origin?.taggedMs ?? taggedMs) >= taggedMs
  const isOffered = ({ nodes }: View): boolean =>
    nodes.get(nodeId)?.description?.loadedImages.some(isCurrent) === true
  await untilState(backend, isOffered, ADVERTISE_WAIT_MS)
  return isOffered(await backend.read('stale'))
}
