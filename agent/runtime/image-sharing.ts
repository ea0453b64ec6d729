/**
 * The interfaces for sharing images between the nodes of the swarm. A container runtime reads
 * missing images from other nodes through `ImagePeers`, and offers its own images through
 * `ImageSharing`. The code in `node/` connects both to the network and checks who may read an
 * image.
 */
import type { LoadedImage } from '../../proto/gen/objects.ts'

/** Finds other nodes that have an image. */
export interface ImagePeers {
  /**
   * Returns the nodes that may have the image of a task. The best one comes first. Returns an empty
   * list if there are none or if no manager can be reached.
   */
  find(image: string, signal: AbortSignal): Promise<readonly ImagePeer[]>
}

export interface ImagePeer {
  readonly nodeId: string
  /**
   * Whether this node could not be reached a short time ago, for example because a firewall blocks
   * its port. It is then only used if the registry fails.
   */
  readonly isSilent?: boolean
  /**
   * Reads a part of the image from the position `offset` on. If the other node is still downloading
   * this part, the call waits. Throws a SwarmError if the node does not have the part, refuses the
   * request, or makes no progress.
   */
  read(part: ImagePartRequest, signal: AbortSignal): Promise<ImagePartStream>
}

export type ImagePartRequest = {
  /** The name of the image as it is written in the task's spec. */
  readonly image: string
  /**
   * The digest of the requested part of the image. Empty if the request is for the manifest or
   * index to which the image's name refers.
   */
  readonly digest: string
  readonly offset: number
  /**
   * Whether the registry has refused the credentials of the node that sends the request. That node
   * then gets only images that were pulled without credentials.
   */
  readonly isRefused: boolean
  /**
   * Whether the node that receives the request should already have the image. If true and the image
   * is missing, that node refuses the request at once. If false, it first waits for a moment,
   * because it may soon begin to pull the image.
   */
  readonly isHolder?: boolean
}

export type ImagePartStream = {
  readonly digest: string
  /** The media type, if this part of the image is a manifest or an index. Empty for other parts. */
  readonly mediaType: string
  readonly chunks: AsyncGenerator<Uint8Array, void>
}

/**
 * The answers of a node to a request for a part of an image. While the node is still downloading
 * the part itself, it answers with its progress.
 */
export type ImagePartEvent =
  | { readonly kind: 'waiting'; readonly progress: number }
  | ({ readonly kind: 'found' } & ImagePartStream)

/** Offers the images of this node to other nodes. */
export interface ImageSharing {
  /**
   * Sets the other nodes from which images are read. `peers` is undefined if this node is not in a
   * swarm.
   */
  connect(peers: ImagePeers | undefined): void
  /**
   * Returns a part of an image to another node. While this node is still downloading the part, the
   * progress is returned. `hasCredentials` says whether the other node has credentials for the
   * image's registry. Without them, an image that was pulled with credentials is refused. Throws
   * SwarmError `not-found` if this node does not have the image or the part.
   */
  read(
    part: ImagePartRequest,
    options: { readonly hasCredentials: boolean; readonly signal: AbortSignal },
  ): AsyncIterable<ImagePartEvent>
  /**
   * Returns the images that were built on this node or loaded into it. The image that was tagged
   * last comes first.
   */
  listLoaded(): Promise<readonly LoadedImage[]>
  /**
   * Calls `onChange` whenever the result of `listLoaded` may have changed. The build or load waits
   * for `onChange`, so the managers get the report before the client can create a service.
   */
  watchLoaded(onChange: () => Promise<void>): void
}
