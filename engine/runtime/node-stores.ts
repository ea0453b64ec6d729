/**
 * Defines the interfaces to a node's volumes and images. The agent's runtime implements them, and
 * the API uses them for node-local requests.
 */

import type { ImagePlatform } from '../../lib/docker/platform.ts'
import type { Volume, VolumeRequest } from '../../rules/volume-options.ts'
import type {
  CommitRequest,
  FoundImage,
  ImageDetails,
  ImageVariant,
  ImportRequest,
  NodeImage,
  OwnImage,
  PullEvent,
  PullRequest,
  PushEvent,
  RemovedImages,
  ResolvedImage,
  SearchRequest,
} from './node-image.ts'
import type { ReleaseWish, Removal, StoredData } from './volume-sharing.ts'

/**
 * The operations on a node's volumes. When they refuse a request, they use Docker's error messages.
 */
export interface LocalVolumes {
  /** The volume plugins that have answered lately. */
  readonly plugins?: readonly string[]
  list(): Promise<readonly Volume[]>
  get(name: string): Promise<Volume>
  /**
   * Returns the named volume, creating it if necessary. Throws if the volume exists with different
   * options.
   */
  create(wanted: VolumeRequest): Promise<Volume>
  /** Removes the volume after its last backup. Throws if any container uses it, even a stopped one. */
  remove(name: string, wish?: Pick<ReleaseWish, 'acceptsLoss'>): Promise<Removal>
  /** Returns the size of the volume's own files on disk, in bytes. */
  measure(name: string): Promise<number>
  /** Lists the room that `measure` does not see: reserved sizes, other copies and checkpoints. */
  listStored?(): Promise<readonly StoredData[]>
  /** Returns whether the volume has or had a home. No prune removes such a volume. */
  hadHome?(name: string): Promise<boolean>
  /** Calls `onChange` when a named volume has come or gone. `create` and `remove` wait for it. */
  watch?(onChange: () => Promise<void>): void
}

export type ImageRemoval = {
  readonly force: boolean
  readonly keepsSteps?: boolean
  /** Whether to refuse an image that may be in no registry, if a service names it. */
  readonly isCleanUp?: boolean
}

/**
 * The interface to a node's images. When it rejects an operation, the error message matches
 * Docker's.
 */
export interface LocalImages {
  list(): Promise<readonly NodeImage[]>
  /** Returns the number of images. This is faster than counting the result of `list`. */
  count(): Promise<number>
  /** Finds an image by id, id prefix or name. `platform` selects one of its variants. */
  get(
    reference: string,
    platform?: ImagePlatform,
  ): Promise<{ readonly image: NodeImage; readonly details: ImageDetails }>
  /** Returns the variants of the image that this node has. Containers use the first. */
  listVariants(image: NodeImage): Promise<readonly ImageVariant[]>
  /** Gives the image an additional name. If another image has this name, that image loses it. */
  tag(reference: string, name: string): Promise<void>
  /**
   * Untags an image. If no names remain, the image and its intermediate build images are removed
   * too. Throws if containers need the image.
   */
  remove(reference: string, options: ImageRemoval): Promise<RemovedImages>
  /**
   * Pulls an image from its registry, and yields the progress. The image is complete after the last
   * event. The pull is cancelled if `signal` is aborted or the caller stops reading the events.
   */
  pull(request: PullRequest, signal: AbortSignal): AsyncIterable<PullEvent>
  /**
   * Pushes an image to its registry, and yields the progress. The name in the request must have a
   * tag. The push is cancelled if `signal` is aborted or the caller stops reading the events.
   */
  push(request: PullRequest, signal: AbortSignal): AsyncIterable<PushEvent>
  /**
   * Creates an image from a root file system archive, or from the URL of one. Returns the image's
   * id.
   */
  import(
    source: AsyncIterable<Uint8Array> | URL,
    request: ImportRequest,
    signal: AbortSignal,
  ): Promise<string>
  /**
   * Creates an image from a running or stopped container on this node, like `docker commit`.
   * Returns the image's id. This method does not pause the container, but it also works on a paused
   * one.
   */
  commit(containerId: string, request: CommitRequest, signal: AbortSignal): Promise<string>
  search(request: SearchRequest): Promise<readonly FoundImage[]>
  listTags(request: PullRequest, signal: AbortSignal): Promise<readonly string[]>
  /**
   * Asks the registry for the digest of a tag, without a download and without a second attempt. An
   * error has the facts `status` and `retryAfterMs` if the registry has sent them.
   */
  pollDigest(request: PullRequest, signal: AbortSignal): Promise<string>
  /** Does the same for all tags of a repository. */
  pollTags(request: PullRequest, signal: AbortSignal): Promise<readonly string[]>
  /**
   * Writes images to an archive, as `docker save` does. An image referenced by id is saved without
   * a name. A name without a tag matches all tags. Without `platforms`, all variants are saved.
   */
  save(
    references: readonly string[],
    signal: AbortSignal,
    platforms?: readonly ImagePlatform[],
  ): Promise<AsyncIterable<Uint8Array>>
  /**
   * Reads images from an archive and returns their names. The images stay on the node until a user
   * removes them. Without `platforms`, all variants are loaded. `builtNames` is for the archive of a
   * backup: it names the images that were built in the swarm, and a name may be a digest.
   */
  load(
    archive: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    options?: {
      readonly platforms?: readonly ImagePlatform[]
      readonly builtNames?: readonly string[]
    },
  ): Promise<readonly string[]>
  /**
   * Asks the registry which image a name currently refers to. Fails quickly if the registry does
   * not answer.
   */
  resolve(request: PullRequest): Promise<ResolvedImage>
  /**
   * Returns the image with this name if it was built or loaded on this node, and not pushed. Throws
   * `already-exists` if the node has such an image but does not share its images.
   */
  resolveOwn(image: string): Promise<OwnImage | undefined>
  /**
   * Returns the paths that an image declares with `VOLUME`. Returns undefined unless this node has
   * the image or has resolved its digest.
   */
  findVolumes(image: string): Promise<readonly string[] | undefined>
  /**
   * Checks credentials with the registry. `registryAuth` has the format of the HTTP header
   * X-Registry-Auth.
   */
  login(registry: string, registryAuth: string): Promise<void>
  /** Returns how many bytes a container has written to its root file system, excluding mounts. */
  measure(taskId: string): Promise<number>
}

/** Container details that only its own node knows. The managers do not have them. */
export type ContainerHostInfo = {
  /**
   * The container's IP address on the default `bridge` network. Empty if the container is not
   * connected to that network.
   */
  readonly address: string
  /** The host paths of the container's /etc/hosts, /etc/hostname and /etc/resolv.conf. */
  readonly files: { readonly hosts: string; readonly hostname: string; readonly resolvConf: string }
}
