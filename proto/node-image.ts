/**
 * Defines how the Engine API describes the images of a node: one entry per image, with all of its
 * names. As in Docker, an image's id is the hash of its config. This file also resolves a user's
 * reference to an image: a full id, an id prefix, or a name with a tag or digest.
 * `agent/runtime/containerd/image/image-store.ts` stores the images.
 */
import { SwarmError } from '../lib/errors.ts'
import { formatFamiliar, formatReference, parseReference } from '../lib/image-reference.ts'
import type { JsonObject } from '../lib/json.ts'
import type { Healthcheck } from './gen/specs.ts'

export type NodeImage = {
  readonly id: string
  readonly names: readonly ImageName[]
  /**
   * The wall-clock time at which the image was created, in milliseconds. 0 if the time is unknown.
   */
  readonly createdMs: number
  readonly labels: ReadonlyMap<string, string>
  /** The layers of the image. The lowest one comes first. */
  readonly layers: readonly ImageLayer[]
  /** The containers that use this image, including ended ones. */
  readonly users: readonly ImageContainer[]
  /**
   * Whether the agent retains the image for an internal reason, for example because a service could
   * be rolled back to it, or because it comes from the airgap folder.
   */
  readonly isKept: boolean
  /**
   * The image from which a build step created this image. Empty if the image was not built on this
   * node.
   */
  readonly parentId: string
}

/** The result of a removal: the removed names, and the IDs of images that were removed completely. */
export type RemovedImages = {
  readonly names: readonly ImageName[]
  readonly ids: readonly string[]
}

export type ImageName = {
  /**
   * The full name of the image, such as `docker.io/library/nginx:latest`. It may contain a hash
   * instead of the tag.
   */
  readonly name: string
  /** The hash (digest) of the manifest or index to which the name refers. */
  readonly digest: string
}

/** A layer of an image. `sizeBytes` is its size on disk. */
export type ImageLayer = { readonly chainId: string; readonly sizeBytes: number }

export type ImageContainer = { readonly taskId: string; readonly isRunning: boolean }

/**
 * The platform of an image, in OCI notation: an architecture such as amd64 or arm64, and a variant
 * that is v7, v8 or empty.
 */
export type ImagePlatform = {
  readonly os: string
  readonly architecture: string
  readonly variant: string
}

/** The settings that an image defines for its containers. */
export type ImageConfig = {
  readonly platform: ImagePlatform
  readonly env: readonly string[]
  readonly entrypoint: readonly string[]
  readonly command: readonly string[]
  readonly directory: string
  readonly user: string
  readonly volumes: readonly string[]
  readonly stopSignal: string
  /** The shell for commands in shell form (Dockerfile's SHELL). If empty, it is `/bin/sh -c`. */
  readonly shell: readonly string[]
  readonly healthcheck: Healthcheck | undefined
  /** The hashes of the uncompressed layers. The lowest layer comes first. */
  readonly diffIds: readonly string[]
}

/**
 * The settings that an image defines for its containers, and further information about the image
 * that is only displayed.
 */
export type ImageDetails = ImageConfig & {
  readonly osVersion: string
  readonly author: string
  readonly comment: string
  readonly dockerVersion: string
  /**
   * The container from which the image was committed, and the name and ID of that container's
   * image.
   */
  readonly origin?: {
    readonly containerId: string
    readonly image: string
    readonly imageId: string
  }
  readonly ports: readonly string[]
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
 * A request to pull an image. The image is pulled even if the node already has one with this name.
 * `registryAuth` contains the credentials for the registry, as in the HTTP header X-Registry-Auth.
 */
export type PullRequest = { readonly image: string; readonly registryAuth: string }

/** The image to which a name currently refers in its registry. */
export type ResolvedImage = {
  readonly mediaType: string
  readonly digest: string
  readonly sizeBytes: number
  readonly platforms: readonly ImageDetails['platform'][]
  /** True if no registry was asked, because the image was built on this node or loaded into it. */
  readonly isLoaded?: boolean
}

/** The progress of one layer while an image is being pulled. */
export type LayerProgress = {
  readonly digest: string
  readonly bytes: number
  readonly totalBytes: number
  readonly isUnpacked: boolean
}

export type PullEvent =
  /** The progress of each layer. The lowest layer comes first. */
  | { readonly kind: 'layers'; readonly layers: readonly LayerProgress[] }
  /** The last event of a pull. `isNew` is true if the name did not refer to this image before. */
  | { readonly kind: 'done'; readonly digest: string; readonly isNew: boolean }

/** The progress of one layer while an image is being pushed. */
export type LayerUpload = {
  /** The hash of the uncompressed layer. Docker's clients use it as the layer's id. */
  readonly id: string
  readonly state: 'preparing' | 'pushing' | 'pushed' | 'exists' | 'mounted'
  readonly bytes: number
  readonly totalBytes: number
  /**
   * The repository from which the registry has mounted the layer, so that no upload was needed.
   * Empty if the layer was not mounted.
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
  /**
   * Instructions of a Dockerfile that change the settings of the new image, such as `CMD ["sh"]`.
   */
  readonly changes: readonly string[]
}

/** A request to create an image from a container, with the files that the container has written. */
export type CommitRequest = Omit<ImportRequest, 'name'> & {
  readonly name: string
  readonly author: string
  /**
   * The settings of the container, which replace those of its image. The names are the same as in
   * an image's config, such as `Cmd` and `Env`.
   */
  readonly config: JsonObject
}

/** An image that was found by a search in a registry. */
export type FoundImage = {
  readonly name: string
  readonly description: string
  readonly stars: number
  readonly isOfficial: boolean
}

export type SearchRequest = {
  /**
   * The text to search for in names of images. It may begin with the address of a registry other
   * than Docker Hub.
   */
  readonly term: string
  readonly limit: number
  readonly registryAuth: string
}

/** An image that is written to an archive, with the full names that it gets in the archive. */
export type SavedImage = { readonly image: NodeImage; readonly names: readonly string[] }

/**
 * The placeholder repository for untagged images. containerd stores such an image under this name
 * plus its digest. The domain `.invalid` cannot clash with a real registry (RFC 2606).
 */
export const UNNAMED = 'unnamed.invalid/image'

const ID = /^(?:sha256:)?([0-9a-f]{1,64})$/
const ID_LENGTH = 64

/**
 * Returns the image to which `text` refers. Throws a SwarmError with Docker's message: `not-found`
 * if there is none, `invalid-argument` if the string is not a valid name.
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

/** Whether `text` refers to the image by its id or the beginning of the id, and not by a name. */
export function isImageId({ id, names }: NodeImage, text: string): boolean {
  const hex = ID.exec(text)?.[1]
  if (hex === undefined || !id.startsWith(`sha256:${hex}`)) return false
  return hex.length === ID_LENGTH || listMeant(names, text).length === 0
}

/**
 * Returns the image names that the reference `text` matches. A reference with a digest matches all
 * names in its repository that have this digest. Any other reference matches only the identical
 * name and tag.
 */
export function listMeant(names: readonly ImageName[], text: string): readonly ImageName[] {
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
 * Returns the images to which `text` refers, for writing them to an archive. A name without a tag
 * stands for all tags of the repository. If `text` is an id or hash, the image is written without a
 * name. Throws a SwarmError `not-found` if there is no such image.
 */
export function listSaved(images: readonly NodeImage[], text: string): readonly SavedImage[] {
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
  return [{ image, names: listMeant(image.names, text).map(({ name }) => name) }]
}

export function sizeOf({ layers }: Pick<NodeImage, 'layers'>): number {
  return layers.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
}

function findNamed(images: readonly NodeImage[], text: string): NodeImage | undefined {
  return images.find(({ names }) => listMeant(names, text).length > 0)
}
