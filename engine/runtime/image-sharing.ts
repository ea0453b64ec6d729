/**
 * The interfaces for sharing images between the nodes of the swarm. A container runtime reads
 * missing images from other nodes through `ImagePeers`, and offers its own images through
 * `ImageSharing`. The code in `node/` connects both to the network and checks who may read an
 * image.
 */
import type { BuiltName, HubName } from '../../proto/gen/images.ts'
import type { NodeDescription } from '../../proto/gen/objects.ts'
import type { ImageName } from './node-image.ts'

export interface ImagePeers {
  /** Asks the managers where an image is. */
  find(image: string, signal: AbortSignal): Promise<ImageLocation>
}

export type ImageLocation = {
  /** The nodes that may have the image, best first. */
  readonly peers: readonly ImagePeer[]
  /** For a tag that means a built or loaded image: the digest of that image. */
  readonly digest?: string
  /** Whether the image was built in the swarm, so that its name must not be sent to Docker Hub. */
  readonly isPrivate?: boolean
  /** For a built or loaded image: which nodes have it, such as `only on h3, and h3 is down`. */
  readonly whereabouts?: string
  /** Set if no manager answered. */
  readonly isUnknown?: boolean
}

export type HeldImageLists = Pick<NodeDescription, 'loadedImages' | 'imageCopies'>

export interface ImagePeer {
  readonly nodeId: string
  /**
   * Whether a recent connection to this peer failed, for example because a firewall blocks its
   * port. Such a peer is used only if the registry fails.
   */
  readonly isSilent?: boolean
  /**
   * Reads a blob of the image from another node, starting at `offset`. Waits if that node is still
   * downloading the blob. Throws a SwarmError if the node does not have the blob, refuses the
   * request, or makes no progress.
   */
  read(part: ImagePartRequest, signal: AbortSignal): Promise<ImagePartStream>
}

export type ImagePartRequest = {
  /** The image name as written in the task's spec. */
  readonly image: string
  /**
   * The digest of the requested blob. Empty to request the manifest or index that the image's name
   * points to.
   */
  readonly digest: string
  readonly offset: number
  /**
   * Whether the registry rejected the credentials of the node that wants the image. If so, other
   * nodes serve it only public images.
   */
  readonly isRefused: boolean
  /**
   * Whether the node that receives this request is expected to have the image already. If so, the
   * node refuses a request for a missing image immediately. Otherwise the node waits briefly,
   * because it might be about to pull the image.
   */
  readonly isHolder?: boolean
}

export type ImagePartStream = {
  readonly digest: string
  /** The media type if the blob is a manifest or an index, or empty otherwise. */
  readonly mediaType: string
  /** For a manifest or an index: whether the image was built or loaded on some node. */
  readonly isUnpublished?: boolean | undefined
  readonly chunks: AsyncGenerator<Uint8Array, void>
}

/**
 * The events that a node sends in response to a request for an image blob. While the node is still
 * downloading the blob itself, it sends progress updates.
 */
export type ImagePartEvent =
  | { readonly kind: 'waiting'; readonly progress: number }
  | ({ readonly kind: 'found' } & ImagePartStream)

/** Returns the names of those images that a service names. Throws if that is not known. */
export type ListNeeded = (images: readonly ImageName[]) => Promise<readonly string[]>

/** Returns where a name's image is if it was built in the swarm. Throws if that is not known. */
export type FindBuiltName = (name: HubName) => Promise<BuiltName>

/** Offers the images of this node to other nodes. */
export interface ImageSharing {
  /**
   * Sets the other nodes from which this node can download images. `peers` is undefined if this
   * node is not in a swarm.
   */
  connect(peers: ImagePeers | undefined): void
  /**
   * Serves a blob of an image to another node, and reports progress while this node is still
   * downloading it. An image that was pulled with credentials is served only if the other node has
   * credentials for the registry too (`hasCredentials`). Throws SwarmError `not-found` if this node
   * does not have the image or the blob.
   */
  read(
    part: ImagePartRequest,
    options: { readonly hasCredentials: boolean; readonly signal: AbortSignal },
  ): AsyncIterable<ImagePartEvent>
  /** Returns this node's images that were built or loaded in the swarm, the newest first. */
  listHeld(): Promise<HeldImageLists>
  /** Fetches a built or loaded image from other nodes as a second copy. `image` has a digest. */
  keepCopy(image: string, signal: AbortSignal): Promise<void>
  /**
   * Calls `onChange` whenever the list of locally built or loaded images may have changed. A build
   * or load waits for the callback before it finishes. This lets the agent report the image to the
   * managers before the client creates a service that uses it.
   */
  watchLoaded(onChange: () => Promise<void>): void
  /** Sets the question that each clean-up asks about the images that may be in no registry. */
  askBeforeCleanUp(listNeeded: ListNeeded): void
  /** Sets the question that is asked before a name is sent to Docker Hub. */
  askBeforePull(findBuiltName: FindBuiltName): void
}
