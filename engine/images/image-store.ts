/**
 * Lets users list, tag, remove, save, load and push this node's images, which containerd stores.
 * Each call rereads the data, because the agent pulls and removes images concurrently. Images that
 * are being removed are left out. `engine/runtime/node-image.ts` looks up images by user-supplied
 * name.
 */

import { randomUUID } from 'node:crypto'
import { createWriteStream } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { parseReference } from '../../lib/docker/image-reference.ts'
import type { ImagePlatform } from '../../lib/docker/platform.ts'
import { parseRegistryAuth } from '../../lib/docker/registry-auth.ts'
import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { listRecords } from '../containerd/container-records.ts'
import { AIRGAP_LABEL, EXIT_LABEL, STARTED_LABEL } from '../containerd/labels.ts'
import { listMountedImages } from '../containerd/mounted-images.ts'
import { findUpperDir } from '../containerd/rootfs.ts'
import { DOCUMENT_BYTES_MAX } from '../files/document.ts'
import { measureFiles } from '../files/measure.ts'
import type { Host } from '../runtime/host.ts'
import {
  type CommitRequest,
  type FoundImage,
  getNodeImage,
  type ImageContainer,
  type ImageDetails,
  type ImageLayer,
  type ImageName,
  type ImportRequest,
  listImagesToSave,
  type NodeImage,
  type OwnImage,
  type PullEvent,
  type PullRequest,
  type PushEvent,
  type RemovedImages,
  type ResolvedImage,
  type SearchRequest,
} from '../runtime/node-image.ts'
import type { ImageRemoval, LocalImages } from '../runtime/node-stores.ts'
import { type ImportOptions, importArchive } from './archive.ts'
import { PARENT_LABEL } from './build-images.ts'
import { commitContainer } from './commit.ts'
import { DeclaredVolumes } from './declared-volumes.ts'
import { type ExportedImage, exportImages } from './export.ts'
import { parseImageDetails } from './format/details.ts'
import { listChainIds } from './format/manifest.ts'
import { listUnneededSteps, planRemoval } from './image-removal.ts'
import type { Images } from './images.ts'
import { type ImageContext, importRoot } from './new-image.ts'
import type { Pruner } from './pruner.ts'
import { findDiskFullError, type ImageLimits, runWithLimitCheck } from './pull/limits.ts'
import { PROGRESS_MS, pushImage } from './push-image.ts'
import { downloadFile } from './registry/download.ts'
import type { Fetch, Registry } from './registry/registry.ts'
import { searchImages } from './registry/search.ts'
import { type StoredVariant, selectVariants } from './stored-variants.ts'

/**
 * How many images are inspected concurrently. The limit bounds memory use, because an image's
 * manifest and config can take 4 MiB.
 */
const READ_AT_ONCE = 8
const LOGIN_TIMEOUT_MS = 15_000

type Target = { readonly digest: string; readonly mediaType: string }
type ImageRecord = {
  readonly name: string
  readonly target: Target
  /** The ID of the parent image if a build step produced this image. Empty for all other images. */
  readonly parentId: string
}

export type ImageStoreOptions = {
  readonly pruner: Pruner
  readonly registry: Registry
  readonly snapshotter: string
  readonly limits: ImageLimits
  readonly host: Pick<Host, 'run'>
  /**
   * The scratch folder for archives that are being loaded. Leftover files can be removed after a
   * restart.
   */
  readonly directory: string
}

/**
 * A container that uses an image. `imageName` is the image name that the container was created
 * with.
 */
type KnownUser = ImageContainer & { readonly imageName: string }

/**
 * Data that is loaded once per listing and shared by all listed images. `sizes` holds the layer
 * sizes, and `users` holds the containers that use the images.
 */
type ListingContext = {
  readonly sizes: Map<string, Promise<number>>
  readonly users: ReadonlyMap<string, readonly KnownUser[]>
  /** The names of the images that `docker image prune` must keep. */
  readonly kept: ReadonlySet<string>
}

export class ContainerdImageStore implements LocalImages {
  readonly #client: ContainerdClient
  readonly #images: Images
  readonly #options: ImageStoreOptions
  readonly #volumes: DeclaredVolumes
  /**
   * A cache of layer sizes from the last listing of images, by layer ID. Layers never change, so
   * their sizes stay valid.
   */
  #sizes: ReadonlyMap<string, Promise<number>> = new Map()

  constructor(client: ContainerdClient, images: Images, options: ImageStoreOptions) {
    this.#client = client
    this.#images = images
    this.#options = options
    this.#volumes = new DeclaredVolumes(images, options.registry)
  }

  async list(): Promise<readonly NodeImage[]> {
    const [records, users, kept] = await Promise.all([
      this.#listRecords(),
      this.#listUsers(),
      this.#options.pruner.listKept(),
    ])
    const sizes = new Map<string, Promise<number>>()
    const found = new Map<string, NodeImage>()
    const byTarget = Map.groupBy(records, ({ target }) => target.digest)
    const groups = [...byTarget.values()]
    for (let at = 0; at < groups.length; at += READ_AT_ONCE) {
      const read = groups
        .slice(at, at + READ_AT_ONCE)
        .map((same) => this.#read(same, { sizes, users, kept }))
      for (const image of await Promise.all(read))
        if (image !== undefined) found.set(image.id, merge(found.get(image.id), image))
    }
    this.#sizes = sizes
    return withOwnUsers([...found.values()], users)
  }

  async count(): Promise<number> {
    return new Set((await this.#listRecords()).map(({ target }) => target.digest)).size
  }

  async get(
    reference: string,
    platform?: ImagePlatform,
  ): Promise<{
    readonly image: NodeImage
    readonly details: ImageDetails
  }> {
    const image = getNodeImage(await this.list(), reference)
    const [{ id } = image] = platform
      ? selectVariants(reference, await this.listVariants(image), [platform])
      : []
    const bytes = await this.#images.content.find(id, DOCUMENT_BYTES_MAX)
    // The image may have been removed since it was listed above. Report that with the usual error
    // for an unknown image.
    if (bytes === undefined) throw new SwarmError('not-found', `No such image: ${reference}`)
    const details = parseImageDetails(bytes, `the config of ${reference}`)
    if (id === image.id) return { image, details }
    const { createdMs, labels, diffIds } = details
    const layers = await this.#measure(listChainIds(diffIds), new Map())
    return { image: { ...image, createdMs, labels, layers }, details }
  }

  async listVariants({ names }: NodeImage): Promise<readonly StoredVariant[]> {
    const variants = new Map<string, StoredVariant>()
    for (const name of new Map(names.map((each) => [each.digest, each.name])).values())
      for (const variant of await this.#images.listVariants(name))
        if (!variants.has(variant.id)) variants.set(variant.id, variant)
    return [...variants.values()]
  }

  async tag(reference: string, name: string): Promise<void> {
    const [first] = getNodeImage(await this.list(), reference).names
    if (first !== undefined) await this.#images.tag(first.name, name)
  }

  async remove(reference: string, options: ImageRemoval): Promise<RemovedImages> {
    const { pruner } = this.#options
    const images = await this.list()
    const image = getNodeImage(images, reference)
    const names = planRemoval(image, reference, options)
    const unused = options.keepsSteps === true ? [] : listUnneededSteps(images, image)
    const namesOf = (each: NodeImage): readonly string[] => each.names.map(({ name }) => name)
    const needed = await pruner.listNeeded(
      [...(options.isCleanUp ? [image] : []), ...unused].flatMap(namesOf),
    )
    const isNeeded = (each: NodeImage): boolean => namesOf(each).some((name) => needed.has(name))
    if (isNeeded(image))
      throw new SwarmError('already-exists', `conflict: a service may need image ${reference}`)
    for (const { name } of names) await pruner.remove(name)
    await this.#images.tagsChanged()
    if (names.length < image.names.length) return { names, ids: [] }
    const steps = unused.filter((step) => !isNeeded(step))
    for (const { name } of steps.flatMap((step) => step.names)) await pruner.remove(name)
    return { names, ids: [image, ...steps].map(({ id }) => id) }
  }

  async save(
    references: readonly string[],
    signal: AbortSignal,
    platforms: readonly ImagePlatform[] = [],
  ): Promise<AsyncIterable<Uint8Array>> {
    const images = await this.list()
    const wanted = references.flatMap((reference) => listImagesToSave(images, reference))
    const exported = await Promise.all(
      wanted.map(async ({ image, names }): Promise<ExportedImage> => {
        const [name = image.id] = names
        const variants = await this.listVariants(image)
        // The image was removed after it was listed, so the client gets the same error as for an
        // unknown image.
        if (variants.length === 0) throw new SwarmError('not-found', `No such image: ${name}`)
        return { names, variants: selectVariants(name, variants, platforms) }
      }),
    )
    return exportImages(this.#images.content, exported, signal)
  }

  /**
   * Loads the images in an archive. The archive is first saved to a file, because its parts can
   * come in any order.
   */
  async load(
    archive: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
    options: Partial<Pick<ImportOptions, 'name' | 'labels' | 'platforms' | 'builtNames'>> = {},
  ): Promise<readonly string[]> {
    const { limits, directory, host } = this.#options
    const baseName = `loaded-${randomUUID().slice(0, 8)}`
    const path = join(directory, `${baseName}.tar`)
    const leaseId = await this.#images.openLease(baseName)
    try {
      const refuse = (): Promise<SwarmError | undefined> =>
        findDiskFullError('the archive', directory, limits)
      return await runWithLimitCheck(refuse, signal, async (watched) => {
        await pipeline(archive, createWriteStream(path, { mode: 0o600 }), { signal: watched })
        const labels = options.labels ?? new Map([[AIRGAP_LABEL, baseName]])
        return importArchive(this.#images, path, {
          leaseId,
          labels,
          directory,
          host,
          signal: watched,
          name: options.name,
          platforms: options.platforms,
          builtNames: options.builtNames,
        })
      })
    } finally {
      await rm(path, { force: true })
      await this.#images.closeLease(leaseId)
    }
  }

  async *pull(request: PullRequest, signal: AbortSignal): AsyncGenerator<PullEvent, void> {
    const left = new AbortController()
    const pulling = this.#images.pull(request, AbortSignal.any([signal, left.signal]))
    // Prevent an unhandled rejection in case the pull fails after the client has disconnected. A
    // client that is still connected gets the error as usual.
    pulling.catch(() => undefined)
    try {
      for (;;) {
        const pulled = await Promise.race([pulling, delay(PROGRESS_MS, undefined)])
        if (pulled !== undefined) {
          yield { kind: 'done', ...pulled }
          return
        }
        const layers = this.#images.findProgress(request.image)
        if (layers !== undefined) yield { kind: 'layers', layers }
      }
    } finally {
      left.abort()
    }
  }

  push(request: PullRequest, signal: AbortSignal): AsyncGenerator<PushEvent, void> {
    const { registry } = this.#options
    return pushImage({ client: this.#client, images: this.#images, registry }, request, signal)
  }

  async import(
    source: AsyncIterable<Uint8Array> | URL,
    request: ImportRequest,
    signal: AbortSignal,
  ): Promise<string> {
    return this.#create('the archive', signal, (work) => {
      const archive = source instanceof URL ? downloadFile(source, work.signal) : source
      const { host, directory } = this.#options
      return importRoot(this.#images, archive, request, { ...work, host, directory })
    })
  }

  commit(containerId: string, request: CommitRequest, signal: AbortSignal): Promise<string> {
    const { snapshotter } = this.#options
    const store = { client: this.#client, images: this.#images, snapshotter }
    return this.#create(`container ${containerId}`, signal, (work) =>
      commitContainer(store, containerId, request, work),
    )
  }

  /**
   * Creates an image. A lease protects its data from containerd's garbage collector until the image
   * is complete. The work stops if the disk becomes too full.
   */
  async #create(
    what: string,
    signal: AbortSignal,
    create: (work: ImageContext) => Promise<string>,
  ): Promise<string> {
    const { limits, directory } = this.#options
    const leaseId = await this.#images.openLease(`new-${randomUUID()}`)
    try {
      return await runWithLimitCheck(
        () => findDiskFullError(what, directory, limits),
        signal,
        (watched) => create({ leaseId, signal: watched }),
      )
    } finally {
      await this.#images.closeLease(leaseId)
    }
  }

  search(request: SearchRequest): Promise<readonly FoundImage[]> {
    return searchImages(this.#options.registry, request)
  }

  async listTags(
    { image, registryAuth }: PullRequest,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    const reference = parseReference(image)
    const credentials = parseRegistryAuth(registryAuth)
    await this.#images.hub.check(reference, { allTags: true })
    return this.#options.registry.listTags({ reference, credentials, signal })
  }

  async pollDigest(request: PullRequest, signal: AbortSignal): Promise<string> {
    return this.#options.registry.fetchDigest(await this.#toPoll(request, signal, false))
  }

  async pollTags(request: PullRequest, signal: AbortSignal): Promise<readonly string[]> {
    return this.#options.registry.listTags(await this.#toPoll(request, signal, true))
  }

  async #toPoll(request: PullRequest, signal: AbortSignal, allTags: boolean): Promise<Fetch> {
    const reference = parseReference(request.image)
    await this.#images.hub.check(reference, { allTags })
    return { reference, credentials: parseRegistryAuth(request.registryAuth), signal, isPoll: true }
  }

  resolveOwn(image: string): Promise<OwnImage | undefined> {
    return this.#images.resolveOwn(image)
  }

  async resolve(request: PullRequest): Promise<ResolvedImage> {
    const resolved = await this.#images.resolve(request)
    this.#volumes.noteResolved(request, resolved.digest)
    return resolved
  }

  findVolumes(image: string): Promise<readonly string[] | undefined> {
    return this.#volumes.find(image)
  }

  async login(registry: string, registryAuth: string): Promise<void> {
    const credentials = parseRegistryAuth(registryAuth)
    if (credentials === undefined) throw new SwarmError('invalid-argument', 'no credentials given')
    await this.#options.registry.login(registry, credentials, AbortSignal.timeout(LOGIN_TIMEOUT_MS))
  }

  async measure(taskId: string): Promise<number> {
    const request = { snapshotter: this.#options.snapshotter, key: taskId }
    const found = await this.#client.snapshots.mounts(request, inNamespace()).catch(ignoreNotFound)
    const written = findUpperDir(found?.mounts ?? [])
    // Without overlayfs, the container's own files cannot be told from the image's, so the
    // container's size includes both.
    return written === undefined ? this.#sizeOf(taskId) : measureFiles(this.#options.host, written)
  }

  async #listRecords(): Promise<readonly ImageRecord[]> {
    const { images } = await this.#client.images.list({ filters: [] }, inNamespace())
    return images.flatMap(({ name, target, labels }) =>
      target === undefined ? [] : [{ name, target, parentId: labels.get(PARENT_LABEL) ?? '' }],
    )
  }

  /**
   * Returns the containers that use each image. An existing container is matched by its layers,
   * because its image name may now refer to a different image. A container that is still being
   * created has no layers yet, so it is matched by image name.
   */
  async #listUsers(): Promise<ReadonlyMap<string, readonly KnownUser[]>> {
    // List the containers that are being created before listing the existing ones. If a container's
    // creation finishes between the two calls, it then appears in both lists. In the opposite
    // order, it would appear in neither.
    const claims = [...this.#options.pruner.listClaims()]
    const containers = await listRecords(this.#client)
    const known = new Set(containers.map(({ id }) => id))
    const users = await Promise.all(
      containers.map(async ({ id: taskId, labels, snapshotKey, image: imageName }) => {
        const isRunning = labels.has(STARTED_LABEL) && !labels.has(EXIT_LABEL)
        const user = { taskId, imageName, isRunning }
        return (await this.#listPlaces(snapshotKey)).map((place) => ({ place, user }))
      }),
    )
    const expected = claims
      .filter(([taskId]) => !known.has(taskId))
      .map(([taskId, place]) => ({
        place,
        user: { taskId, imageName: place, isRunning: false },
      }))
    const groups = Map.groupBy([...users.flat(), ...expected], ({ place }) => place)
    return new Map([...groups].map(([place, all]) => [place, all.map(({ user }) => user)]))
  }

  /** Returns the top layer of a container's image, and the IDs of the images that it mounts. */
  async #listPlaces(key: string): Promise<readonly string[]> {
    const request = { snapshotter: this.#options.snapshotter, key }
    const found = await this.#client.snapshots.stat(request, inNamespace()).catch(ignoreNotFound)
    return [found?.info?.parent ?? '', ...listMountedImages(found?.info?.labels ?? new Map())]
  }

  /**
   * Reads an image's description. Returns undefined if some of its blobs are missing from the
   * store.
   */
  async #read(
    records: readonly ImageRecord[],
    { sizes, users, kept }: ListingContext,
  ): Promise<NodeImage | undefined> {
    const [first] = records
    if (first === undefined) return undefined
    const manifest = await this.#images.findManifest(first.name, first.target)
    if (manifest === undefined) return undefined
    const id = manifest.config.digest
    const config = await this.#images.content.find(id, DOCUMENT_BYTES_MAX)
    if (config === undefined) return undefined
    const what = `the config of ${first.name}`
    const { createdMs, labels, diffIds } = parseImageDetails(config, what)
    const names = records.map(({ name, target }): ImageName => ({ name, digest: target.digest }))
    const chainIds = listChainIds(diffIds)
    const places = [chainIds.at(-1) ?? '', ...names.map(({ name }) => name)]
    return {
      id,
      names,
      createdMs,
      labels,
      layers: await this.#measure(chainIds, sizes),
      users: places.flatMap((place) => users.get(place) ?? []),
      isKept: names.some(({ name }) => kept.has(name)),
      parentId: records.find(({ parentId }) => parentId !== '')?.parentId ?? '',
    }
  }

  #measure(
    chainIds: readonly string[],
    sizes: Map<string, Promise<number>>,
  ): Promise<readonly ImageLayer[]> {
    const layers = chainIds.map(async (chainId) => {
      const size = sizes.getOrInsertComputed(
        chainId,
        () => this.#sizes.get(chainId) ?? this.#sizeOf(chainId),
      )
      const sizeBytes = await size
      // Do not cache a size of 0, because it may only mean that the layer is not unpacked yet.
      if (sizeBytes === 0) sizes.delete(chainId)
      return { chainId, sizeBytes }
    })
    return Promise.all(layers)
  }

  /**
   * Returns the disk usage of a snapshot (the files of a layer or container), or 0 if it does not
   * exist. The call is slower for a container than for a layer, because containerd has to scan the
   * container's files.
   */
  async #sizeOf(key: string): Promise<number> {
    const request = { snapshotter: this.#options.snapshotter, key }
    const call = inNamespace({ deadlineMs: Infinity })
    return (await this.#client.snapshots.usage(request, call).catch(ignoreNotFound))?.size ?? 0
  }
}

/**
 * Corrects each image's list of containers. In the input, a container is listed under every image
 * that has the same layers. In the result, it is listed only under the image whose name it was
 * created from. If none of those images has that name, the container stays in all their lists.
 */
function withOwnUsers(
  images: readonly NodeImage[],
  users: ReadonlyMap<string, readonly KnownUser[]>,
): readonly NodeImage[] {
  const owners = new Map<string, string>()
  for (const { taskId, imageName } of [...users.values()].flat())
    for (const { id, names, users: own } of images)
      if (
        names.some(({ name }) => name === imageName) &&
        own.some((user) => user.taskId === taskId)
      )
        owners.set(taskId, id)
  return images.map((image) => {
    const own = image.users.filter(({ taskId }) => (owners.get(taskId) ?? image.id) === image.id)
    const mounting = (users.get(image.id) ?? []).filter(({ taskId }) =>
      own.every((user) => user.taskId !== taskId),
    )
    const all = [...own, ...mounting].map(({ taskId, isRunning }) => ({ taskId, isRunning }))
    return { ...image, users: all }
  })
}

/**
 * Merges two images with the same config and files into one entry of the image list. Such
 * duplicates occur when the manifests differ, for example because the layers were recompressed.
 */
function merge(left: NodeImage | undefined, right: NodeImage): NodeImage {
  if (left === undefined) return right
  return {
    ...left,
    names: [...left.names, ...right.names],
    users: [
      ...new Map([...left.users, ...right.users].map((user) => [user.taskId, user])).values(),
    ],
    isKept: left.isKept || right.isKept,
    parentId: left.parentId || right.parentId,
  }
}
