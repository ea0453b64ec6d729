/**
 * Finds the image that `FROM` or `--from` names in a confined build. The build reads the builds of
 * its stack, and the node's images that everybody may use. For any other image the registry must
 * accept the caller, and the pull is by digest, so that no tag of the node moves.
 */
import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import { textAt } from '../../lib/json/json.ts'
import { CONFINED_LABEL, isConfinedImage } from '../../rules/builds/confined-images.ts'
import type { BuildImage, ImageBuild } from '../runtime/image-building.ts'
import { listMatchingNames } from '../runtime/node-image.ts'
import type { LocalImages } from '../runtime/node-stores.ts'
import type { BuildEvent, BuildRequest } from './local-builds.ts'

type Parts = {
  readonly store: LocalImages
  readonly images: ImageBuild
  readonly request: Pick<BuildRequest, 'pulls' | 'findAuth'>
  readonly report: (event: BuildEvent) => Promise<void>
  readonly signal: AbortSignal
}

export function isImageId(reference: string): boolean {
  return /^(?:sha256:)?[0-9a-f]{64}$/.test(reference)
}

export async function findConfinedBase(
  image: string,
  stack: string,
  parts: Parts,
): Promise<BuildImage> {
  const { images, request } = parts
  if (isImageId(image))
    throw refusal(`${image} is an ID, and a build of stack ${stack} finds images only by name`)
  const known = await findByName(image, parts)
  if (isConfinedImage(formatReference(parseReference(image)))) {
    const owner = known && textAt(await images.read(known), 'config', 'Labels', CONFINED_LABEL)
    if (known !== undefined && owner === stack && (await images.keep(known))) return known
    throw new SwarmError(
      'not-found',
      `image ${image} is no build of stack ${stack} on this node: if the stack builds it, deploy with --rebuild`,
    )
  }
  const isShared = known !== undefined && (await images.isShared(known))
  if (isShared && !request.pulls && (await images.keep(known))) return known
  return pullByDigest(image, parts).catch((cause: unknown) => {
    if (known === undefined || isShared || !(cause instanceof SwarmError)) throw cause
    throw new SwarmError(
      cause.code,
      `a build of stack ${stack} may not read this node's image ${image}, because it was built here or pulled with a login: build it in the same Compose file, or log the stack in to a registry that has it (${cause.message})`,
      { cause },
    )
  })
}

/** A digest finds an image only in its own repository. */
async function findByName(
  image: string,
  { store, images }: Parts,
): Promise<BuildImage | undefined> {
  const reference = parseReference(image)
  const found = await images.find(formatReference(reference))
  if (found !== undefined || reference.digest === undefined) return found
  const [other] = (await store.list()).flatMap(({ names }) => listMatchingNames(names, image))
  return other && images.find(other.name)
}

async function pullByDigest(image: string, parts: Parts): Promise<BuildImage> {
  const { store, images, request, report, signal } = parts
  const registryAuth = await request.findAuth(image)
  const { digest } = await store.resolve({ image, registryAuth })
  const name = formatReference({ ...parseReference(image), digest })
  for await (const event of store.pull({ image: name, registryAuth }, signal))
    await report({ kind: 'pull', image, event })
  const found = await images.find(name)
  if (found !== undefined && (await images.keep(found))) return found
  throw new SwarmError('not-found', `No such image: ${image}`)
}
