/**
 * Defines the interfaces to a node's volumes and images. The agent's runtime implements them, and
 * the API uses them for node-local requests.
 */
import type {
  CommitRequest,
  FoundImage,
  ImageDetails,
  ImportRequest,
  NodeImage,
  PullEvent,
  PullRequest,
  PushEvent,
  RemovedImages,
  ResolvedImage,
  SearchRequest,
} from './node-image.ts'
import type { Volume, WantedVolume } from './volume-options.ts'

/** The volumes of a node. If an operation is refused, the error has Docker's message. */
export interface LocalVolumes {
  list(): Promise<readonly Volume[]>
  get(name: string): Promise<Volume>
  /**
   * Returns the volume with this name. If it does not exist, it is created. Throws an error if the
   * volume exists but has other options.
   */
  create(wanted: WantedVolume): Promise<Volume>
  /**
   * Removes the volume. Throws an error if a container uses it, even if that container has ended.
   */
  remove(name: string): Promise<void>
  /** Returns the size of the volume's own files on disk, in bytes. */
  measure(name: string): Promise<number>
}

/** The images of a node. If an operation is refused, the error has Docker's message. */
export interface LocalImages {
  list(): Promise<readonly NodeImage[]>
  /** Returns the number of images. This is faster than counting the result of `list`. */
  count(): Promise<number>
  /** Finds an image by its id, by the beginning of its id, or by name. */
  get(reference: string): Promise<{ readonly image: NodeImage; readonly details: ImageDetails }>
  /** Gives the image an additional name. If another image has this name, that image loses it. */
  tag(reference: string, name: string): Promise<void>
  /**
   * Removes names of an image. If no name is left, the image is removed too, together with the
   * images of its build steps. Throws an error if containers need the image.
   */
  remove(
    reference: string,
    options: { readonly force: boolean; readonly keepsSteps?: boolean },
  ): Promise<RemovedImages>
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
   * Creates an image from an archive of a root file system, or from the address of such an archive.
   * Returns the image's id.
   */
  import(
    source: AsyncIterable<Uint8Array> | URL,
    request: ImportRequest,
    signal: AbortSignal,
  ): Promise<string>
  /**
   * Creates an image from a container of this node, even if the container has ended. Returns the
   * image's id. The container may be paused during this call.
   */
  commit(containerId: string, request: CommitRequest, signal: AbortSignal): Promise<string>
  /** Searches Docker Hub or another registry for images. */
  search(request: SearchRequest): Promise<readonly FoundImage[]>
  listTags(request: PullRequest, signal: AbortSignal): Promise<readonly string[]>
  /**
   * Writes images to an archive, as `docker save` does. If a reference is an id, the image is
   * written without a name. A name without a tag stands for all tags.
   */
  save(references: readonly string[], signal: AbortSignal): Promise<AsyncIterable<Uint8Array>>
  /**
   * Reads images from an archive and returns their names. The images stay on the node until a user
   * removes them.
   */
  load(archive: AsyncIterable<Uint8Array>, signal: AbortSignal): Promise<readonly string[]>
  /**
   * Asks the registry which image a name currently refers to. Fails quickly if the registry does
   * not answer.
   */
  resolve(request: PullRequest): Promise<ResolvedImage>
  /**
   * Checks credentials with the registry. `registryAuth` has the format of the HTTP header
   * X-Registry-Auth.
   */
  login(registry: string, registryAuth: string): Promise<void>
  /** Returns how many bytes a container has written to its root file system, without its mounts. */
  measure(taskId: string): Promise<number>
}

/** The details of a container that are known only on its own node, not to the managers. */
export type ContainerPlace = {
  /** The container's address on its network link to the host. Empty if it has no such link. */
  readonly address: string
  /** The paths on the host of the container's /etc/hosts, /etc/hostname and /etc/resolv.conf. */
  readonly files: { readonly hosts: string; readonly hostname: string; readonly resolvConf: string }
}
