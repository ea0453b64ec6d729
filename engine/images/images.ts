/**
 * Makes images available on this node: pulls an image, unpacks it and returns its config.
 * Concurrent requests for an image share one pull. If the registry fails, a stored image is used as
 * a fallback. The registry is not contacted in two cases:
 * - The image is requested by digest and is already stored.
 * - The image was imported from the airgap folder (offline archives).
 *
 * `pull/sources.ts` downloads the blobs, and `pull/content.ts` stores them.
 */

import { hash } from 'node:crypto'
import { formatReference, parseReference } from '../../lib/docker/image-reference.ts'
import {
  baselineOf,
  formatPlatform,
  type ImagePlatform,
  runsOn,
} from '../../lib/docker/platform.ts'
import { parseRegistryAuth } from '../../lib/docker/registry-auth.ts'
import { ignoreNotFound, isCode, SwarmError } from '../../lib/errors.ts'
import { SingleFlight } from '../../lib/io/single-flight.ts'
import type { Log } from '../../lib/log.ts'
import { type Image as ContainerdImage, emptyImage } from '../../proto/gen/containerd/images.ts'
import { emptyDescriptor } from '../../proto/gen/containerd/types.ts'
import { newFacts } from '../../rules/reasons/codes.ts'
import { type ContainerdClient, ignoreExisting, inNamespace } from '../containerd/client.ts'
import {
  AIRGAP_LABEL,
  BUILT_LABEL,
  isLoadedImage,
  isOwnImage,
  isPublicImage,
  isUnpublishedImage,
  NO_LABELS,
  PUBLIC_LABEL,
  PUSHED_LABEL,
  UNPUBLISHED_LABEL,
} from '../containerd/labels.ts'
import { DOCUMENT_BYTES_MAX, readDocument } from '../files/document.ts'
import type { ImagePeers, ListNeeded } from '../runtime/image-sharing.ts'
import {
  type ImageConfig,
  type LayerProgress,
  type OwnImage,
  type PullRequest,
  type ResolvedImage,
  UNNAMED,
} from '../runtime/node-image.ts'
import type { PullProgress } from '../runtime/runtime.ts'
import {
  type Descriptor,
  digestOf,
  findManifest,
  type ImageDocument,
  isIndexType,
  listChainIds,
  listImageEntries,
  type Manifest,
  matchesDigest,
  parseImageConfig,
  parseIndex,
  parseManifest,
} from './format/manifest.ts'
import { changedMsOf } from './held-images.ts'
import type { Pruner } from './pruner.ts'
import { Content } from './pull/content.ts'
import { type Download, Downloads } from './pull/downloads.ts'
import { HubGuard } from './pull/hub-guard.ts'
import { findDiskFullError, type ImageLimits, runWithLimitCheck } from './pull/limits.ts'
import type { RunningBlob } from './pull/running-blob.ts'
import { type RunningPull, RunningPulls } from './pull/running-pulls.ts'
import { ImageSources, PeerReader, type SharedFetch } from './pull/sources.ts'
import type { Unpacker, UnpackOptions } from './pull/unpack.ts'
import type { Fetch, Registry } from './registry/registry.ts'
import { listVariants, readManifests, type StoredVariant } from './stored-variants.ts'

export type Image = {
  /**
   * The name of the image's record in containerd. For a named image, this is the full image
   * reference.
   */
  readonly name: string
  readonly config: ImageConfig
  /**
   * The ID of the containerd snapshot that holds the image's full file system. Empty for an image
   * without layers.
   */
  readonly chainId: string
}

export type ImageRequest = {
  readonly image: string
  readonly registryAuth: string
  readonly serviceId: string
  /** Whether the image must already be on this node. If so, no registry is contacted. */
  readonly isStored?: boolean
  /** The stack of the task, or empty if it has none. Undefined if any image may run. */
  readonly stack?: string | undefined
  readonly onPull?: ((progress: PullProgress) => void) | undefined
}

export type PulledImage = {
  readonly digest: string
  /**
   * Whether the image name is new on this node, or points to a different image than it did before
   * the pull.
   */
  readonly isNew: boolean
}

export type ImagesOptions = {
  readonly snapshotter: string
  readonly platform: ImagePlatform
  readonly unpacker: Unpacker
  readonly pruner: Pruner
  readonly limits: ImageLimits
  /**
   * The folder that is used to measure free disk space. It must be on the same disk as the
   * downloaded images.
   */
  readonly directory: string
  /** Imports a missing image from a Docker Engine on this host, and returns whether it did. */
  readonly takeFromEngine?: (name: string, signal: AbortSignal) => Promise<boolean>
  readonly log: Log
}

/**
 * Timeouts for resolving a tag to a digest, in milliseconds. They are short because `docker service
 * create` waits for the result. The connect timeout (`dialMs`) detects an unreachable registry
 * quickly. The per-request timeout (`stepMs`) is longer, to give a slow registry time to answer.
 */
const RESOLVE_LIMITS = { dialMs: 3_000, stepMs: 10_000 }
const RESOLVE_TIMEOUT_MS = 30_000
/** How long `docker service create` waits for an image to be copied from a Docker Engine. */
const ENGINE_TIMEOUT_MS: number = 30 * 60_000
/** How often a task's image pull progress is reported, in milliseconds. */
const PROGRESS_MS = 2_000
const LEASE_LIFE_MS: number = 24 * 3_600_000

/**
 * The label that marks an image as pulled without credentials. The label's value is arbitrary, but
 * containerd would drop a label with an empty value.
 */
const PUBLIC: ReadonlyMap<string, string> = new Map([[PUBLIC_LABEL, 'yes']])

/**
 * The result of finding or pulling an image. If the pull failed and a locally stored image is used
 * instead, `failure` holds the pull's error.
 */
type Ensured = { readonly image: Image; readonly failure?: unknown }
type ImageRecord = {
  readonly target: Descriptor
  readonly changedMs: number
  readonly isAirgap: boolean
  readonly isPublic: boolean
  readonly labels: ReadonlyMap<string, string>
}
type Target = Pick<Descriptor, 'digest' | 'mediaType'>
type ImageFetch = SharedFetch & Pick<PullRequest, 'platform'>
type PullOptions = {
  readonly leaseId: string
  /** The image that the name referred to before the pull. Undefined if the name did not exist. */
  readonly known: ImageRecord | undefined
  readonly pull: RunningPull
}
type Pulled = { readonly manifest: Manifest; readonly config: ImageConfig }

export class Images {
  readonly hub: HubGuard = new HubGuard()
  readonly #client: ContainerdClient
  readonly #registry: Registry
  readonly #options: ImagesOptions
  readonly content: Content
  readonly #ensures = new SingleFlight<Ensured>()
  readonly #lookups = new SingleFlight<Image | undefined>()
  readonly #sources: ImageSources
  readonly #downloads: Downloads
  readonly #pulls = new RunningPulls()
  /** The other nodes that may have a task's image. Undefined if nodes do not share images. */
  #peers: ImagePeers | undefined
  #onTagged: () => Promise<void> = () => Promise.resolve()

  constructor(client: ContainerdClient, registry: Registry, options: ImagesOptions) {
    this.#client = client
    this.#registry = registry
    this.#options = options
    this.content = new Content(client)
    this.#sources = new ImageSources(registry)
    this.#downloads = new Downloads(client, this.#sources, this.content)
    options.pruner.afterCleanUp(() => void this.tagsChanged())
  }

  /**
   * Sets the peers, which are other nodes that can supply task images. Without peers, images come
   * only from registries.
   */
  connect(peers: ImagePeers | undefined): void {
    this.#peers = peers
  }

  /** Registers a callback for changes of tags and of copies. It must not fail. */
  watchTags(onChange: () => Promise<void>): void {
    this.#onTagged = onChange
  }

  askBeforeCleanUp(listNeeded: ListNeeded): void {
    this.#options.pruner.askBeforeCleanUp(listNeeded)
  }

  /** Removes unused images if the disk is too full. */
  makeRoom(): Promise<void> {
    return this.#options.pruner.pruneIfDiskLow()
  }

  tagsChanged(): Promise<void> {
    return this.#onTagged()
  }

  /** Pulls and unpacks the image if necessary, and protects it from removal for a while. */
  async ensure(request: ImageRequest, signal: AbortSignal): Promise<Image> {
    const image = await this.#provide(request, signal)
    // The managers have checked a digest. A tag may have come to mean this build only since then.
    if (request.stack === undefined || request.image.includes('@')) return image
    const { stack = request.stack } = image.config
    if (stack === request.stack || !(await this.#findRecord(image.name))?.labels.has(BUILT_LABEL))
      return image
    throw new SwarmError(
      'permission-denied',
      `image ${request.image} was built for another stack, so its tag is not enough: deploy it with its digest`,
    )
  }

  async #provide(request: ImageRequest, signal: AbortSignal): Promise<Image> {
    const reference = parseReference(request.image)
    const credentials = parseRegistryAuth(request.registryAuth)
    const { pruner, log } = this.#options
    const peers = this.#peers && new PeerReader(this.#peers, request.image, log)
    const fetch = { reference, credentials, signal, peers }
    const name = formatReference(reference)
    await pruner.markUsed(name, request.serviceId)
    if (request.isStored) return this.#getStored(name, request.image)
    await this.#options.takeFromEngine?.(name, signal)
    const settled = await this.#findCached(fetch)
    if (settled !== undefined) {
      if (runsOn(settled.config.platform, this.platform)) return settled
      // A digest may name an index, and another source may have the variant for this node.
      if (reference.digest === undefined) this.#requirePlatform(name, settled.config)
    }
    const digest = reference.digest === undefined && (await peers?.locate(signal))?.digest
    if (digest) return this.#provide({ ...request, image: `${request.image}@${digest}` }, signal)
    const telling = setInterval(() => {
      const layers = this.findProgress(request.image)
      if (layers !== undefined) request.onPull?.(sumProgress(layers))
    }, PROGRESS_MS)
    try {
      const { image } = await this.#ensureOnce(fetch)
      this.#requirePlatform(name, image.config)
      // Update the image's last-used time again. After a long pull, the time recorded at the start
      // could be old enough for the image to be pruned.
      await pruner.markUsed(name, request.serviceId)
      return image
    } finally {
      clearInterval(telling)
    }
  }

  /** Fetches an image from other nodes, and marks it so that clean-ups ask the managers about it. */
  async keepCopy(image: string, signal: AbortSignal): Promise<void> {
    const reference = parseReference(image)
    if (reference.digest === undefined)
      throw new SwarmError('invalid-argument', `image ${image} needs a digest to be copied`)
    const name = formatReference(reference)
    const { pruner, log } = this.#options
    const peers = this.#peers && new PeerReader(this.#peers, image, log)
    const fetch = { reference, credentials: undefined, signal, peers, isCopy: true }
    await pruner.markUsed(name, undefined)
    if ((await this.#findCached(fetch)) === undefined) await this.#ensureOnce(fetch)
    await this.#mark(name, [UNPUBLISHED_LABEL])
    await this.tagsChanged()
  }

  /**
   * Pulls the image from its registry and unpacks it. Tasks that need the same image at the same
   * time share this pull. `findProgress` reports progress once the image's layers are known.
   */
  async pull(
    { image, registryAuth, platform }: PullRequest,
    signal: AbortSignal,
  ): Promise<PulledImage> {
    if (platform !== undefined && !runsOn(platform, this.platform))
      throw new SwarmError(
        'unimplemented',
        `platform: "${formatPlatform(platform)}" does not match the platform of this node, ${formatPlatform(this.platform)}: pull the image on a node that can run it`,
      )
    const reference = parseReference(image)
    const credentials = parseRegistryAuth(registryAuth)
    const name = formatReference(reference)
    await this.#options.pruner.markUsed(name, undefined)
    const before = await this.#findRecord(name)
    const isTaken = before === undefined && (await this.#options.takeFromEngine?.(name, signal))
    if (isTaken !== true) {
      const fetch = { reference, credentials, signal, platform }
      const { failure } = await this.#ensureOnce(fetch)
      if (failure !== undefined) throw failure
    }
    const after = await this.#findRecord(name)
    if (after === undefined)
      throw new SwarmError('not-found', `image ${name} was removed right after it was pulled`)
    const { digest } = after.target
    return { digest, isNew: digest !== before?.target.digest }
  }

  /**
   * Resolves the name of an image that was built or loaded on this node and never pushed. Returns
   * undefined for any other name.
   *
   * If image sharing is off, other nodes could not fetch the image by its digest. The method then
   * throws SwarmError `already-exists`, which here means that the image exists only locally.
   */
  async resolveOwn(image: string): Promise<OwnImage | undefined> {
    const name = formatReference(parseReference(image))
    await this.#options.takeFromEngine?.(name, AbortSignal.timeout(ENGINE_TIMEOUT_MS))
    const record = await this.#findRecord(name)
    if (record?.isAirgap !== true || record.labels.has(PUSHED_LABEL)) return undefined
    if (this.#peers === undefined)
      throw new SwarmError(
        'already-exists',
        `image ${image} was loaded on this node, so it is not looked up in a registry`,
      )
    const platforms = (await listVariants(this, name, record.target)).map(
      ({ platform }) => platform,
    )
    if (platforms.length === 0) return undefined
    const built = record.labels.has(BUILT_LABEL)
      ? await this.#findPulled(record.target, name)
      : undefined
    return { ...record.target, platforms, taggedMs: record.changedMs, stack: built?.config.stack }
  }

  /** Resolves an image name to its digest and platforms in the registry. */
  async resolve({ image, registryAuth }: PullRequest): Promise<ResolvedImage> {
    const reference = parseReference(image)
    const name = formatReference(reference)
    await this.hub.check(reference)
    const signal = AbortSignal.timeout(RESOLVE_TIMEOUT_MS)
    const credentials = parseRegistryAuth(registryAuth)
    const fetch = { reference, credentials, signal, limits: RESOLVE_LIMITS }
    try {
      const { mediaType, digest, bytes } = await this.#registry.fetchManifest(fetch)
      const platforms = isIndexType(mediaType)
        ? parseIndex(bytes, `the index of ${name}`).flatMap(({ platform }) => platform ?? [])
        : [await this.#fetchPlatform(parseManifest(bytes, `the manifest of ${name}`), fetch)]
      return { mediaType, digest, sizeBytes: bytes.length, platforms }
    } catch (cause) {
      if (!signal.aborted) throw cause
      const message = `the registry of ${image} did not answer within ${RESOLVE_TIMEOUT_MS / 1_000} s`
      throw new SwarmError('unavailable', message, { cause, retriable: true })
    }
  }

  async #fetchPlatform({ config }: Manifest, fetch: Fetch): Promise<ImagePlatform> {
    const { chunks } = await this.#registry.openBlob(fetch, config.digest, 0)
    const bytes = await readDocument(chunks, 'the config of an image')
    if (!matchesDigest(bytes, config.digest))
      throw new SwarmError('data-loss', `config ${config.digest} does not match its digest`)
    return parseImageConfig(bytes, 'the config of an image').platform
  }

  findProgress(image: string): readonly LayerProgress[] | undefined {
    const [pull] = this.listPulls(formatReference(parseReference(image)), undefined)
    return pull?.findProgress?.()
  }

  findRunningBlob(digest: string): RunningBlob | undefined {
    return this.#downloads.findRunning(digest)
  }

  listPulls(name: string, digest: string | undefined): readonly RunningPull[] {
    return this.#pulls.list(name, digest)
  }

  /**
   * Protects the image from removal while the task's container is being created. The protection
   * lasts until `release` is called.
   */
  claim(taskId: string, image: string): void {
    this.#options.pruner.claim(taskId, formatReference(parseReference(image)))
  }

  release(taskId: string): void {
    this.#options.pruner.release(taskId)
  }

  #ensureOnce(fetch: ImageFetch): Promise<Ensured> {
    const key = newKey(fetch)
    return this.#ensures.join(key, fetch.signal, async (shared) => {
      const leaseId = await this.openLease(key)
      try {
        const found = await this.#pullOrFind({ ...fetch, signal: shared }, leaseId)
        await this.closeLease(leaseId)
        return found
      } catch (error) {
        // Discard the partial download if the disk is too full or the data is corrupt. Otherwise
        // keep it, so that the next attempt can resume.
        const isLost = isCode(error, 'data-loss') && !error.retriable
        if (isLost || isCode(error, 'resource-exhausted')) await this.#discard(leaseId)
        throw error
      }
    })
  }

  /**
   * Returns the ID of a containerd lease that protects an image's data from garbage collection
   * during an operation such as a pull. If the operation fails, the lease is kept, so that a retry
   * with the same `key` can reuse the data. The lease expires within a day.
   */
  async openLease(key: string): Promise<string> {
    // Calls with the same `key` share a containerd lease, which expires after 24 hours. Start a new
    // lease every 12 hours, so that no caller gets a nearly expired one.
    const period = Math.floor(Date.now() / (LEASE_LIFE_MS / 2))
    const id = `tsswarm-${key}-${period}`
    const expires = new Date(Date.now() + LEASE_LIFE_MS).toISOString()
    const labels = new Map([['containerd.io/gc.expire', expires]])
    await this.#client.leases.create({ id, labels }, inNamespace()).catch(ignoreExisting)
    return id
  }

  async closeLease(leaseId: string): Promise<void> {
    await this.#client.leases
      .delete({ id: leaseId, sync: false }, inNamespace())
      .catch(ignoreNotFound)
  }

  /** Removes a containerd lease. Any data protected only by this lease is deleted immediately. */
  async #discard(leaseId: string): Promise<void> {
    await this.#client.leases
      .delete({ id: leaseId, sync: true }, inNamespace({ deadlineMs: Infinity }))
      .catch(ignoreNotFound)
  }

  /**
   * Creates an image with this name and unpacks it. The image's manifest or index must already be
   * in the store.
   */
  async adopt(
    name: string,
    target: Descriptor,
    options: {
      readonly leaseId: string
      readonly labels: ReadonlyMap<string, string>
      readonly signal: AbortSignal
    },
  ): Promise<Image> {
    const pulled = await this.#findPulled(target, name)
    if (pulled === undefined) {
      throw new SwarmError('data-loss', `image ${name} is incomplete: parts of it are missing`)
    }
    const image = await this.#unpack(name, pulled, options)
    await this.addRecord(name, target, options.labels)
    return image
  }

  /**
   * Adds another name to a stored image. If the image is exempt from automatic pruning, the
   * exemption applies to the new name too.
   */
  async tag(from: string, to: string): Promise<void> {
    const name = formatReference(parseReference(to))
    // Mark the new tag as in use, so that it is not pruned. If an old image with this tag is being
    // pruned right now, wait until it is gone.
    await this.#options.pruner.markUsed(name, undefined)
    const record = await this.#findRecord(from)
    if (record === undefined) throw new SwarmError('not-found', `No such image: ${from}`)
    const labels = new Map<string, string>(record.isPublic ? PUBLIC : NO_LABELS)
    // Check whether the image was built or loaded on this node. containerd stores labels separately
    // for each name of an image. Some names, such as references by digest, lack the label that
    // records the origin. So check all of the names.
    const same = await this.#listByDigest(record.target.digest)
    if (same.some((each) => isOwnImage(each) || each.labels.has(BUILT_LABEL))) {
      labels.set(AIRGAP_LABEL, to)
      if (!same.some(isLoadedImage)) labels.set(BUILT_LABEL, 'yes')
    }
    await this.addRecord(name, record.target, labels)
  }

  /**
   * Records that the image was pushed to a registry under this name. From then on, services that
   * use the name are pinned to the image's digest in the registry, not to its local digest. The two
   * digests differ if the push compressed any layers.
   */
  async notePushed(image: string): Promise<void> {
    await this.#mark(formatReference(parseReference(image)), [PUSHED_LABEL])
    await this.tagsChanged()
  }

  /** Adds labels to an image's record, if that exists. */
  async #mark(name: string, labels: readonly string[]): Promise<void> {
    const record = { ...emptyImage, name, labels: new Map(labels.map((label) => [label, 'yes'])) }
    const updateMask = { paths: labels.map((label) => `labels.${label}`) }
    await this.#client.images
      .update({ image: record, updateMask }, inNamespace())
      .catch(ignoreNotFound)
  }

  async #listByDigest(digest: string): Promise<readonly ContainerdImage[]> {
    const filters = [`target.digest=="${digest}"`]
    return (await this.#client.images.list({ filters }, inNamespace())).images
  }

  /** Returns the manifest or index to which exactly this name points, without reading it. */
  async findTarget(name: string): Promise<Descriptor | undefined> {
    return (await this.#findRecord(name))?.target
  }

  /**
   * Returns the manifest of the stored image with exactly this name, or undefined if there is none.
   * The returned `target` is the descriptor that the name points to. It describes either the
   * manifest or an index that lists the manifest.
   */
  async findStored(
    name: string,
  ): Promise<{ readonly target: Descriptor; readonly manifest: Manifest } | undefined> {
    const record = await this.#findRecord(name)
    const manifest = record && (await this.findManifest(name, record.target))
    return record && manifest && { target: record.target, manifest }
  }

  /**
   * Marks an image as just used, which protects it from pruning for the grace period (`settledMs`).
   * `name` must be the full name under which containerd stores the image. Returns false if there is
   * no such image.
   */
  async keep(name: string): Promise<boolean> {
    await this.#options.pruner.markUsed(name, undefined)
    return (await this.#findRecord(name)) !== undefined
  }

  get platform(): ImagePlatform {
    return this.#options.platform
  }

  async #getStored(name: string, image: string): Promise<Image> {
    const record = await this.#findRecord(name)
    const found = record && (await this.#findUnpacked(name, record.target))
    if (found !== undefined) return found
    throw new SwarmError('not-found', `No such image: ${image}`, {
      facts: { image, ...newFacts('no-image') },
    })
  }

  /**
   * Returns the image if it is already unpacked on this node and can be used without asking the
   * registry. Otherwise returns undefined.
   */
  async #findCached(fetch: SharedFetch): Promise<Image | undefined> {
    const { reference, signal } = fetch
    const name = formatReference(reference)
    const { digest } = reference
    // The check takes seven or more calls to containerd, so tasks that start together share one.
    if (digest !== undefined)
      return this.#lookups.join(name, signal, () => this.#findPinned(name, digest))
    // Each task reads a tag's record itself, because the tag may just have moved.
    const record = await this.#findRecord(name)
    if (record?.isAirgap !== true) return undefined
    const key = `${name} ${record.target.digest}`
    return this.#lookups.join(key, signal, () => this.#findUnpacked(name, record.target))
  }

  async #findPinned(name: string, digest: string): Promise<Image | undefined> {
    const record = await this.#findRecord(name)
    if (record === undefined) return this.#findByDigest(name, digest)
    return this.#findUnpacked(name, record.target)
  }

  /**
   * Finds a stored image by digest, and adds `name` to its names. The image then survives even if
   * its other names are pruned.
   */
  async #findByDigest(name: string, digest: string): Promise<Image | undefined> {
    const images = await this.#listByDigest(digest)
    const isPublic = images.every(isPublicImage)
    const target = images.find((image) => image.target?.digest === digest)?.target
    if (target === undefined) return undefined
    const { mediaType, size: sizeBytes } = target
    const stored = { mediaType, digest, sizeBytes }
    const image = await this.#findUnpacked(name, stored)
    // An image that is not unpacked gets the name too, so that a failed pull can fall back to it.
    if (image === undefined && (await this.#findPulled(stored, name)) === undefined)
      return undefined
    const labels = labelsOfCopy({
      isPublic,
      isUnpublished: images.some(isUnpublishedImage),
      isBuilt:
        images.some((each) => each.labels.has(BUILT_LABEL)) &&
        !images.some((each) => each.labels.has(PUSHED_LABEL)),
    })
    await this.addRecord(name, stored, labels)
    return image
  }

  async #pullOrFind(fetch: ImageFetch, leaseId: string): Promise<Ensured> {
    const name = formatReference(fetch.reference)
    const record = await this.#findRecord(name)
    try {
      if (fetch.peers === undefined) await this.hub.check(fetch.reference)
      const image = await this.#pulls.run(name, fetch.credentials !== undefined, (pull) =>
        this.#pull(name, fetch, { leaseId, known: record, pull }),
      )
      return { image }
    } catch (error) {
      if (record === undefined || fetch.signal.aborted) throw error
      const pulled = await this.#findPulled(record.target, name)
      if (pulled === undefined) throw error
      this.#options.log.warn(
        { image: name, error },
        'image could not be pulled, using the local copy',
      )
      const image = await this.#unpack(name, pulled, { leaseId, signal: fetch.signal })
      return { image, failure: error }
    }
  }

  async #pull(
    name: string,
    fetch: ImageFetch,
    { leaseId, known, pull }: PullOptions,
  ): Promise<Image> {
    const { signal } = fetch
    const bytes = known && (await this.content.find(known.target.digest, DOCUMENT_BYTES_MAX))
    const top = await this.#sources.fetchManifest({
      ...fetch,
      known: known && bytes && { ...known.target, bytes },
    })
    const target = { mediaType: top.mediaType, digest: top.digest, sizeBytes: top.bytes.length }
    const entry = isIndexType(top.mediaType) ? this.#choose(name, top.bytes, fetch) : target
    const unchanged =
      known?.target.digest === top.digest ? await this.#findUnpacked(name, entry) : undefined
    if (unchanged !== undefined) {
      this.#requirePlatform(name, unchanged.config, fetch.platform)
      // The registry did not require credentials for this image, but the local copy is not labeled
      // as public. Add the label, so that other nodes can fetch the image without credentials too.
      if (fetch.credentials === undefined && known?.isPublic === false)
        await this.addRecord(name, known.target, PUBLIC)
      return unchanged
    }
    pull.documents.push(top)
    const chosen =
      entry === target ? { ...target, bytes: top.bytes } : await this.#fetchEntry(entry, fetch)
    if (chosen.digest !== target.digest) pull.documents.push(chosen)
    const manifest = parseManifest(chosen.bytes, `the manifest of ${name}`)
    pull.expect(manifest)
    requireSize(name, manifest, this.#options.limits)
    await this.#downloads.fetchBlob(manifest.config, { fetch, leaseId })
    const config = await this.#readConfig(manifest.config, name)
    if (!fetch.isCopy) this.#requirePlatform(name, config, fetch.platform)
    await this.makeRoom()
    const image = await runWithLimitCheck(
      () => findDiskFullError(name, this.#options.directory, this.#options.limits),
      signal,
      (watched) => {
        const download = { fetch: { ...fetch, signal: watched }, leaseId }
        return this.#fetchAndUnpack(name, { manifest, config }, { ...download, pull })
      },
    )
    await this.content.writeBytes(chosen, chosen.bytes, {
      leaseId,
      signal,
      labels: manifestReferences(manifest),
    })
    if (chosen.digest !== target.digest) {
      const labels = indexReferences([chosen])
      await this.content.writeBytes(target, top.bytes, { leaseId, signal, labels })
    }
    const isUnpublished = top.isUnpublished === true
    const isBuilt = isUnpublished && (await fetch.peers?.locate(signal))?.isPrivate === true
    // No registry guards an image that was built in the swarm, whatever credentials the task has.
    const isPublic = isBuilt || fetch.credentials === undefined
    await this.addRecord(name, target, labelsOfCopy({ isPublic, isUnpublished, isBuilt }))
    this.#options.log.info({ image: name, digest: target.digest }, 'image pulled')
    return image
  }

  async #fetchEntry(entry: Descriptor, fetch: SharedFetch): Promise<ImageDocument> {
    const { bytes } = await this.#sources.fetchManifest(fetch, entry.digest)
    return { ...entry, sizeBytes: bytes.length, bytes }
  }

  #choose(
    name: string,
    index: Uint8Array,
    { platform = this.platform, isCopy }: ImageFetch,
  ): Descriptor {
    const entries = parseIndex(index, `the index of ${name}`)
    const entry = isCopy ? listImageEntries(entries, platform)[0] : findManifest(entries, platform)
    if (entry !== undefined) return entry
    const message = `no matching manifest for ${formatPlatform(platform)} in the manifest list entries`
    throw new SwarmError('not-found', `${message} of ${name}`, { facts: { image: name } })
  }

  /** Throws unless the image is for the `wanted` architecture, or by default runs on this node. */
  #requirePlatform(name: string, { platform }: ImageConfig, wanted?: ImagePlatform): void {
    if (wanted ? runsOn(baselineOf(platform), wanted) : runsOn(platform, this.platform)) return
    const other = wanted
      ? `not for ${formatPlatform(wanted)}`
      : `but this node is ${formatPlatform(this.platform)}`
    const message = `image ${name} is for ${formatPlatform(platform)}, ${other}`
    throw new SwarmError('failed-precondition', message, { facts: { image: name } })
  }

  /**
   * Downloads and unpacks an image's layers. Each layer is unpacked as soon as it arrives, while
   * the layers above it are still downloading.
   */
  async #fetchAndUnpack(
    name: string,
    pulled: Pulled,
    { fetch, leaseId, pull }: Download & { readonly pull: RunningPull },
  ): Promise<Image> {
    const failed = new AbortController()
    const signal = AbortSignal.any([fetch.signal, failed.signal])
    const download = { fetch: { ...fetch, signal }, leaseId }
    const { fetched, progress } = this.#downloads.fetchLayers(pulled.manifest.layers, download)
    const asked: string[] = []
    pull.findProgress = () => {
      // The unpacker requests a layer only after it has finished the previous one. So all requested
      // layers except the last are already unpacked.
      const unpacked = new Set(asked.slice(0, -1))
      return progress().map((layer) => ({ ...layer, isUnpacked: unpacked.has(layer.digest) }))
    }
    const whenHere = async ({ digest }: Descriptor): Promise<void> => {
      asked.push(digest)
      await fetched.get(digest)
    }
    const unpacked = this.#unpack(name, pulled, { leaseId, signal, whenHere })
    const all = [unpacked, ...fetched.values()]
    try {
      await Promise.all(all)
      return await unpacked
    } finally {
      // After an error, cancel the remaining layer downloads. A download continues if another image
      // needs it.
      failed.abort()
      await Promise.allSettled(all)
    }
  }

  async #unpack(name: string, pulled: Pulled, options: UnpackOptions): Promise<Image> {
    const { manifest, config } = pulled
    if (![this.platform.os, ''].includes(config.platform.os)) {
      const message = `image ${name} is for ${config.platform.os}, and that operating system is not supported`
      throw new SwarmError('failed-precondition', message, { facts: { image: name } })
    }
    if (config.diffIds.length !== manifest.layers.length) {
      throw new SwarmError('data-loss', `image ${name} has layers that its config does not list`)
    }
    const chainIds = listChainIds(config.diffIds)
    await this.#options.unpacker.unpack(
      name,
      { layers: manifest.layers, config, chainIds },
      options,
    )
    const chainId = chainIds.at(-1) ?? ''
    const key = `containerd.io/gc.ref.snapshot.${this.#options.snapshotter}`
    if (chainId !== '') await this.content.label(manifest.config.digest, new Map([[key, chainId]]))
    return { name, config, chainId }
  }

  async #findUnpacked(name: string, target: Descriptor): Promise<Image | undefined> {
    const pulled = await this.#findPulled(target, name)
    if (pulled === undefined) return undefined
    const chainId = listChainIds(pulled.config.diffIds).at(-1) ?? ''
    const isUnpacked = chainId === '' || (await this.#options.unpacker.has(chainId))
    return isUnpacked ? { name, config: pulled.config, chainId } : undefined
  }

  /** Returns the image's best manifest for this node, or undefined if none is in the store. */
  async findManifest(name: string, target: Target): Promise<Manifest | undefined> {
    for await (const { manifest } of readManifests(this, name, target)) return manifest
    return undefined
  }

  /** Returns the variants of the image with exactly this name, or none if there is no such image. */
  async listVariants(name: string): Promise<readonly StoredVariant[]> {
    const record = await this.#findRecord(name)
    return record === undefined ? [] : listVariants(this, name, record.target)
  }

  /** Returns the digests of the blobs of the image's stored variants. */
  async findParts(name: string, target: Target): Promise<ReadonlySet<string>> {
    const parts: Descriptor[] = []
    for await (const each of readManifests(this, name, target))
      parts.push(each, each.manifest.config, ...each.manifest.layers)
    return new Set(parts.map(({ digest }) => digest))
  }

  /**
   * Returns an image's manifest and config, or undefined if one of its blobs is missing from the
   * store.
   */
  async #findPulled(target: Descriptor, name: string): Promise<Pulled | undefined> {
    const manifest = await this.findManifest(name, target)
    if (manifest === undefined) return undefined
    const whole = await Promise.all(
      [manifest.config, ...manifest.layers].map(({ digest }) => this.content.has(digest)),
    )
    if (whole.includes(false)) return undefined
    return { manifest, config: await this.#readConfig(manifest.config, name) }
  }

  async #readConfig(config: Descriptor, name: string): Promise<ImageConfig> {
    const bytes = await this.content.find(config.digest, DOCUMENT_BYTES_MAX)
    if (bytes !== undefined) return parseImageConfig(bytes, `the config of ${name}`)
    throw new SwarmError('data-loss', `the config of ${name} is missing or larger than 4 MiB`)
  }

  async #findRecord(name: string): Promise<ImageRecord | undefined> {
    const found = await this.#client.images.get({ name }, inNamespace()).catch(ignoreNotFound)
    const image = found?.image
    if (image?.target === undefined) return undefined
    const { mediaType, digest, size } = image.target
    return {
      target: { mediaType, digest, sizeBytes: size },
      changedMs: changedMsOf(image),
      isAirgap: image.labels.has(AIRGAP_LABEL),
      isPublic: isPublicImage(image),
      labels: image.labels,
    }
  }

  /**
   * Keeps the old image when a tag is moved to a new image. As in Docker, the old image becomes
   * untagged, and is later pruned like any other unused image.
   */
  async #keepPrevious(name: string, digest: string): Promise<void> {
    const previous = await this.#findRecord(name)
    if (previous === undefined || previous.target.digest === digest) return
    const { registry, repository } = parseReference(name)
    const { target, isAirgap, isPublic } = previous
    // The tag is moving to a new image, so keep the old image as `repository@digest`. If the old
    // image did not come from a registry, `UNNAMED` replaces the repository part.
    const repositoryOf = isAirgap ? UNNAMED : `${registry}/${repository}`
    const kept = `${repositoryOf}@${target.digest}`
    if ((await this.#listByDigest(target.digest)).length <= 1) {
      await this.addRecord(kept, target, isPublic ? PUBLIC : NO_LABELS)
      await this.#options.pruner.markUnused(kept)
    }
    // A service may still be pinned to the old image, so the node goes on reporting it.
    const origin = [BUILT_LABEL, PUSHED_LABEL].filter((label) => previous.labels.has(label))
    if (isAirgap) await this.#mark(kept, [UNPUBLISHED_LABEL, ...origin])
  }

  /**
   * Creates an image record in containerd that points this name at a stored manifest. Nothing is
   * validated.
   */
  async addRecord(
    name: string,
    descriptor: Descriptor,
    labels: ReadonlyMap<string, string>,
  ): Promise<void> {
    const { mediaType, digest, sizeBytes: size } = descriptor
    const image = {
      ...emptyImage,
      name,
      labels,
      target: { ...emptyDescriptor, mediaType, digest, size },
    }
    try {
      await this.#client.images.create({ image }, inNamespace())
    } catch (error) {
      if (!isCode(error, 'already-exists')) throw error
      await this.#keepPrevious(name, digest)
      await this.#client.images.update({ image, updateMask: undefined }, inNamespace())
    }
    if (!name.includes('@')) await this.tagsChanged()
    // A task does not wait until its copy is reported.
    else if (labels.has(UNPUBLISHED_LABEL)) void this.tagsChanged()
  }
}

/** Returns the labels for an image that has come from another node. */
export function labelsOfCopy(copy: {
  readonly isPublic: boolean
  readonly isUnpublished: boolean
  readonly isBuilt: boolean
}): ReadonlyMap<string, string> {
  const labels = new Map(copy.isPublic ? PUBLIC : NO_LABELS)
  if (copy.isUnpublished) labels.set(UNPUBLISHED_LABEL, 'yes')
  if (copy.isBuilt) labels.set(BUILT_LABEL, 'yes')
  return labels
}

/**
 * Returns the deduplication key for concurrent pulls. The key includes the credentials, so that a
 * user without access cannot get an image through another user's pull.
 */
function newKey({ reference, credentials, platform, isCopy }: ImageFetch): string {
  return hash('sha256', JSON.stringify([formatReference(reference), credentials, platform, isCopy]))
}

function sumProgress(layers: readonly LayerProgress[]): PullProgress {
  return layers.reduce(
    ({ bytes, totalBytes }, layer) => ({
      bytes: bytes + layer.bytes,
      totalBytes: totalBytes + layer.totalBytes,
    }),
    { bytes: 0, totalBytes: 0 },
  )
}

/**
 * Throws if the image's compressed size already exceeds the limit for unpacked images. Unpacking
 * almost always makes an image larger, so it can be rejected before the download.
 */
function requireSize(name: string, { layers }: Manifest, { unpackedBytesMax }: ImageLimits): void {
  const bytes = layers.reduce((sum, layer) => sum + layer.sizeBytes, 0)
  if (bytes <= unpackedBytesMax) return
  const message = `image ${name} is larger than ${unpackedBytesMax} bytes`
  throw new SwarmError('resource-exhausted', message, { facts: { image: name } })
}

/** Returns labels that protect the manifest's blobs from containerd's garbage collector. */
export function manifestReferences(manifest: Manifest): ReadonlyMap<string, string> {
  return new Map([
    ['containerd.io/gc.ref.content.config', manifest.config.digest],
    ...manifest.layers.map((layer, at): [string, string] => [
      `containerd.io/gc.ref.content.l.${at}`,
      layer.digest,
    ]),
  ])
}

/**
 * Returns labels that protect an index's manifests from containerd's garbage collector. Each key
 * contains the digest, so that storing another variant later replaces no label.
 */
export function indexReferences(manifests: readonly Descriptor[]): ReadonlyMap<string, string> {
  return new Map(
    manifests.map(({ digest }) => [`containerd.io/gc.ref.content.m.${digest}`, digest]),
  )
}

/**
 * Returns the containerd lease key for importing the archive file named `text`. A retry gets the
 * same lease, so it can reuse the earlier attempt's data.
 */
export function leaseKey(text: string): string {
  return digestOf(new TextEncoder().encode(text)).replace(':', '-')
}
