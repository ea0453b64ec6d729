/**
 * Defines how the Engine API describes a node's images: one entry per image, with all of its names.
 * As in Docker, an image's id is the hash of its config. This file also resolves image references,
 * which may be a full id, an id prefix, or a name with a tag or digest.
 * `engine/images/image-store.ts` stores the images.
 */

import {
  formatFamiliar,
  formatReference,
  parseReference,
} from '../../lib/docker/image-reference.ts'
import type { ImagePlatform } from '../../lib/docker/platform.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import type { Healthcheck } from '../../proto/gen/specs.ts'

export type NodeImage = {
  readonly id: string
  readonly names: readonly ImageName[]
  /** When the image was created, in wall-clock milliseconds. 0 if unknown. */
  readonly createdMs: number
  readonly labels: ReadonlyMap<string, string>
  /** The image's layers, base layer first. */
  readonly layers: readonly ImageLayer[]
  /** The containers that use this image, including stopped ones. */
  readonly users: readonly ImageContainer[]
  /**
   * Whether the agent needs to keep this image. For example, the agent keeps images that a service
   * rollback might need. It also keeps images loaded from the node's image folder, which is how
   * air-gapped nodes get their images.
   */
  readonly isKept: boolean
  /** The id of the parent image in the build. Empty if this image was not built on this node. */
  readonly parentId: string
}

/** The result of a removal: the removed names, and the IDs of images that were removed completely. */
export type RemovedImages = {
  readonly names: readonly ImageName[]
  readonly ids: readonly string[]
}

export type ImageName = {
  /**
   * The full name of the image, such as `docker.io/library/nginx:latest`. The name can have a
   * digest instead of a tag.
   */
  readonly name: string
  /** The digest of the OCI manifest or image index that `name` points to. */
  readonly digest: string
}

/** A layer of an image. `sizeBytes` is its size on disk. */
export type ImageLayer = { readonly chainId: string; readonly sizeBytes: number }

export type ImageContainer = { readonly taskId: string; readonly isRunning: boolean }

/** The part of an image that is for one platform. The first three fields describe its manifest. */
export type ImageVariant = {
  readonly mediaType: string
  readonly digest: string
  readonly sizeBytes: number
  /** The hash of the variant's config. */
  readonly id: string
  readonly platform: ImagePlatform
  /** The size of the manifest, the config and the packed layers. */
  readonly contentBytes: number
}

export type ImageConfig = {
  readonly platform: ImagePlatform
  readonly env: readonly string[]
  readonly entrypoint: readonly string[]
  readonly command: readonly string[]
  readonly directory: string
  readonly user: string
  readonly volumes: readonly string[]
  /** The exposed ports, such as `80/tcp`. */
  readonly ports: readonly string[]
  readonly stopSignal: string
  /** The shell for commands in shell form (Dockerfile's SHELL). If empty, it is `/bin/sh -c`. */
  readonly shell: readonly string[]
  readonly healthcheck: Healthcheck | undefined
  /** The hashes of the uncompressed layers, base layer first. */
  readonly diffIds: readonly string[]
  /** The stack for which the image says that it was built. */
  readonly stack?: string | undefined
}

/**
 * The default settings for containers created from an image, plus metadata that is used only for
 * display.
 */
export type ImageDetails = ImageConfig & {
  readonly osVersion: string
  readonly author: string
  readonly comment: string
  readonly dockerVersion: string
  /**
   * For an image that was committed from a container: the container's ID, and the name and ID of
   * the image that the container ran.
   */
  readonly origin?: {
    readonly containerId: string
    readonly image: string
    readonly imageId: string
  }
  readonly onBuild: readonly string[]
  /** The build steps that created the image, oldest first. */
  readonly history: readonly ImageStep[]
}

export type ImageStep = {
  readonly createdMs: number
  readonly createdBy: string
  readonly comment: string
  readonly hasLayer: boolean
}

/**
 * A request to pull an image, even if the node already has one with this name. `registryAuth` holds
 * the registry credentials, in the format of the X-Registry-Auth HTTP header.
 */
export type PullRequest = {
  readonly image: string
  readonly registryAuth: string
  /** The variant to transfer. The default is the best one for this node. */
  readonly platform?: ImagePlatform | undefined
}

/** The image that a name currently resolves to. */
export type ResolvedImage = {
  readonly mediaType: string
  readonly digest: string
  readonly sizeBytes: number
  readonly platforms: readonly ImageDetails['platform'][]
}

/** An image that was built or loaded on this node, with the wall-clock time when it got its tag. */
export type OwnImage = ResolvedImage & {
  readonly taggedMs: number
  readonly stack?: string | undefined
}

export type LayerProgress = {
  readonly digest: string
  readonly bytes: number
  readonly totalBytes: number
  readonly isUnpacked: boolean
}

export type PullEvent =
  /** The progress of each layer, base layer first. */
  | { readonly kind: 'layers'; readonly layers: readonly LayerProgress[] }
  /**
   * The last event of a pull. `isNew` is true unless the node already had the same image under that
   * name.
   */
  | { readonly kind: 'done'; readonly digest: string; readonly isNew: boolean }

export type LayerUpload = {
  /** The hash of the uncompressed layer. Docker's clients use it as the layer's id. */
  readonly id: string
  readonly state: 'preparing' | 'pushing' | 'pushed' | 'exists' | 'mounted'
  readonly bytes: number
  readonly totalBytes: number
  /**
   * The source repository, if the registry mounted the layer from there instead of requiring an
   * upload. Otherwise empty.
   */
  readonly from: string
}

export type PushEvent =
  | { readonly kind: 'layers'; readonly layers: readonly LayerUpload[] }
  /** The last event of a push, with the hash and size of the manifest. */
  | { readonly kind: 'done'; readonly digest: string; readonly sizeBytes: number }

/** A request to create an image from an archive of a root file system. */
export type ImportRequest = {
  /** The full name of the new image. Empty if it should have no name. */
  readonly name: string
  readonly comment: string
  /** Dockerfile instructions to apply to the new image's config, such as `CMD ["sh"]`. */
  readonly changes: readonly string[]
  /** The platform that the files are for. The default is this node's. */
  readonly platform?: ImagePlatform | undefined
}

/**
 * A request to create an image from a container. The image includes the files that the container
 * has written.
 */
export type CommitRequest = Omit<ImportRequest, 'name' | 'platform'> & {
  readonly name: string
  readonly author: string
  /**
   * The container's settings, which override those of its image. The keys are the same as in an
   * image config, such as `Cmd` and `Env`.
   */
  readonly config: JsonObject
}

/** One result of a registry search. */
export type FoundImage = {
  readonly name: string
  readonly description: string
  readonly stars: number
  readonly isOfficial: boolean
}

export type SearchRequest = {
  /**
   * The text to search for in image names. Prefix it with a registry address to search somewhere
   * other than Docker Hub.
   */
  readonly term: string
  readonly limit: number
  readonly registryAuth: string
}

/** An image to save to an archive, and the full names to save it under. */
export type SavedImage = { readonly image: NodeImage; readonly names: readonly string[] }

/**
 * The placeholder repository for untagged images. containerd stores such an image under this name
 * plus its digest. The domain `.invalid` cannot clash with a real registry (RFC 2606).
 */
export const UNNAMED = 'unnamed.invalid/image'

const ID = /^(?:sha256:)?([0-9a-f]{1,64})$/
const ID_LENGTH = 64

/**
 * Resolves the image reference `text`. Throws a SwarmError with Docker's message: `not-found` if no
 * image matches, or `invalid-argument` if the reference is malformed.
 */
export function getNodeImage(images: readonly NodeImage[], text: string): NodeImage {
  const hex = ID.exec(text)?.[1] ?? ''
  const named = hex.length === ID_LENGTH ? undefined : findNamed(images, text)
  if (named !== undefined) return named
  const [found, ...others] =
    hex === '' ? [] : images.filter(({ id }) => id.startsWith(`sha256:${hex}`))
  if (found !== undefined && others.length === 0) return found
  const shown = hex.length === ID_LENGTH ? `sha256:${hex}` : formatFamiliar(parseReference(text))
  throw new SwarmError('not-found', `No such image: ${shown}`, { facts: { image: text } })
}

/**
 * Whether `text` is this image's id or a prefix of the id. Names take precedence: if `text` is both
 * a prefix and a name of the image, returns false.
 */
export function isImageId({ id, names }: NodeImage, text: string): boolean {
  const hex = ID.exec(text)?.[1]
  if (hex === undefined || !id.startsWith(`sha256:${hex}`)) return false
  return hex.length === ID_LENGTH || listMatchingNames(names, text).length === 0
}

/**
 * Returns the entries of `names` that match the image reference `text`. The repository must always
 * match. In addition, the digest must match if `text` has one, and the tag must match otherwise.
 */
export function listMatchingNames(names: readonly ImageName[], text: string): readonly ImageName[] {
  const reference = parseReference(text)
  const full = formatReference(reference)
  if (reference.digest === undefined) return names.filter(({ name }) => name === full)
  return names.filter(({ name, digest }) => {
    const own = parseReference(name)
    const isSame = own.registry === reference.registry && own.repository === reference.repository
    return isSame && digest === reference.digest
  })
}

/**
 * Returns the images that `docker save` should export for the reference `text`. A name without a
 * tag matches all tags in the repository. An image referenced by id or digest is saved without a
 * name. Throws a `not-found` SwarmError if no image matches.
 */
export function listImagesToSave(
  images: readonly NodeImage[],
  text: string,
): readonly SavedImage[] {
  if (text.lastIndexOf(':') <= text.lastIndexOf('/') && ID.exec(text)?.[1]?.length !== ID_LENGTH) {
    const { registry, repository } = parseReference(text)
    const tagged = images.flatMap((image) => {
      const names = image.names.map(({ name }) => name)
      const own = names.filter((name) => name.startsWith(`${registry}/${repository}:`))
      return own.length === 0 ? [] : [{ image, names: own }]
    })
    if (tagged.length > 0) return tagged
  }
  const image = getNodeImage(images, text)
  if (isImageId(image, text) || text.includes('@')) return [{ image, names: [] }]
  return [{ image, names: listMatchingNames(image.names, text).map(({ name }) => name) }]
}

export function sizeOf({ layers }: Pick<NodeImage, 'layers'>): number {
  return layers.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

function findNamed(images: readonly NodeImage[], text: string): NodeImage | undefined {
  return images.find(({ names }) => listMatchingNames(names, text).length > 0)
}
