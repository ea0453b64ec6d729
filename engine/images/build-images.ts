/**
 * Stores the result of each `docker build` step as an untagged image. The image's labels hold its
 * build cache key and its parent image. The step's files already exist in a containerd snapshot.
 * That snapshot is reused as the unpacked form of the image's top layer.
 */
import { randomUUID } from 'node:crypto'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { baselineOf, type ImagePlatform } from '../../lib/docker/platform.ts'
import { ignoreNotFound, isCode, SwarmError } from '../../lib/errors.ts'
import { type JsonObject, parseJsonObject, textsAt } from '../../lib/json/json.ts'
import type { Mount } from '../../proto/gen/containerd/types.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { isSharedImage, STEP_LABEL } from '../containerd/labels.ts'
import { removeMountTraces } from '../containerd/mount-traces.ts'
import { findUpperDir, listLowerDirs, type Rootfs } from '../containerd/rootfs.ts'
import { decodeSpec } from '../containerd/spec/oci.ts'
import { DOCUMENT_BYTES_MAX } from '../files/document.ts'
import type { BuildImage, BuildStep, ImageBuild, ImageBuilding } from '../runtime/image-building.ts'
import { UNNAMED } from '../runtime/node-image.ts'
import type { Programs } from '../runtime/programs.ts'
import { sandboxed } from '../runtime/sandbox.ts'
import { compareWithParent } from './commit.ts'
import {
  type Descriptor,
  digestOf,
  listChainIds,
  MEDIA_TYPES,
  newManifest,
} from './format/manifest.ts'
import { toLayer } from './format/overlay-layer.ts'
import { type Images, manifestReferences } from './images.ts'
import { type ImageContext, type NewLayer, writeLayer } from './new-image.ts'
import { findDiskFullError, type ImageLimits, runWithLimitCheck } from './pull/limits.ts'

export type BuildImagesOptions = {
  readonly client: ContainerdClient
  readonly images: Images
  readonly rootfs: Rootfs
  readonly programs: Programs
  readonly lifecycle: { settle(containerId: string): Promise<void> }
  readonly snapshotter: string
  readonly limits: ImageLimits
  /** The scratch folder of builds. None of its files is needed after a restart. */
  readonly directory: string
}

/** The image label that holds the ID of a build step's parent image. */
export const PARENT_LABEL = 'io.tsswarm.build.parent'
/** The exit code that `tar` returns if a file changed while it was being read. */
const TAR_FILE_CHANGED = 1
/** The sysfs folder with the parameters of the overlayfs kernel module. */
const KERNEL_SETTINGS = '/sys/module/overlay/parameters'

type Contents = { readonly document: JsonObject; readonly layers: readonly Descriptor[] }

type Snapshot = {
  readonly key: string
  readonly parent: string
  readonly mounts: readonly Mount[]
  /**
   * Whether the build step's container is kept after the step. If it is not kept, its containerd
   * snapshot is reused as the new image's unpacked layer, which avoids copying the files.
   */
  readonly isKept?: boolean
}

export class BuildImages implements ImageBuilding {
  readonly #options: BuildImagesOptions

  constructor(options: BuildImagesOptions) {
    this.#options = options
  }

  get platform(): ImagePlatform {
    return baselineOf(this.#options.images.platform)
  }

  open(signal: AbortSignal): ImageBuild {
    return new Build(this.#options, signal)
  }
}

class Build implements ImageBuild {
  readonly #options: BuildImagesOptions
  readonly #signal: AbortSignal
  /**
   * The containerd lease that protects the build's new images from garbage collection. It is
   * created with the first new image, so a fully cached build needs none.
   */
  #lease: Promise<string> | undefined
  /** The config and the layer list of each image that the build uses, by image ID. */
  readonly #contents = new Map<string, Promise<Contents>>()

  constructor(options: BuildImagesOptions, signal: AbortSignal) {
    this.#options = options
    this.#signal = signal
  }

  async listSteps(): Promise<ReadonlyMap<string, BuildImage>> {
    const filters = [`labels."${STEP_LABEL}"`]
    const { images } = await this.#options.client.images.list({ filters }, inNamespace())
    return newestSteps(images)
  }

  async find(name: string): Promise<BuildImage | undefined> {
    const found = await this.#options.images.findStored(name)
    return found && { id: found.manifest.config.digest, name }
  }

  keep({ name }: BuildImage): Promise<boolean> {
    return this.#options.images.keep(name)
  }

  async isShared({ name }: BuildImage): Promise<boolean> {
    const { client, images } = this.#options
    const filters = [`target.digest=="${(await images.findTarget(name))?.digest}"`]
    return isSharedImage((await client.images.list({ filters }, inNamespace())).images)
  }

  async read(image: BuildImage): Promise<JsonObject> {
    return (await this.#read(image)).document
  }

  /** Sets the tag even if it is unchanged, because the node that set a tag last wins in a swarm. */
  tag(image: BuildImage, name: string): Promise<void> {
    return this.#options.images.tag(image.name, name)
  }

  async add(step: BuildStep): Promise<BuildImage> {
    const { directory, limits, images } = this.#options
    this.#lease ??= images.openLease(`build-${randomUUID()}`)
    const leaseId = await this.#lease
    await images.makeRoom()
    return runWithLimitCheck(
      () => findDiskFullError('the build', directory, limits),
      this.#signal,
      (signal) => this.#add(step, { leaseId, signal }),
    )
  }

  async withImageRoot<T>(
    image: BuildImage | undefined,
    use: (root: string) => Promise<T>,
  ): Promise<T> {
    const chainId = chainOf(image && (await this.#read(image)))
    if (chainId !== '') return this.#options.rootfs.withImageRoot(chainId, use)
    const empty = await mkdtemp(join(this.#options.directory, 'empty-'))
    return use(empty).finally(() => rm(empty, { recursive: true, force: true }))
  }

  async close(): Promise<void> {
    if (this.#lease !== undefined) await this.#options.images.closeLease(await this.#lease)
  }

  #read({ id, name }: BuildImage): Promise<Contents> {
    return this.#contents.getOrInsertComputed(id, () => this.#readContents(name))
  }

  async #readContents(name: string): Promise<Contents> {
    const { images } = this.#options
    const found = await images.findStored(name)
    const digest = found?.manifest.config.digest ?? ''
    const bytes = await images.content.find(digest, DOCUMENT_BYTES_MAX)
    if (found === undefined || bytes === undefined)
      throw new SwarmError('not-found', `image ${name} was removed during the build`)
    const document = parseJsonObject(bytes, `the config of ${name}`)
    return { document, layers: found.manifest.layers }
  }

  async #add(step: BuildStep, work: ImageContext): Promise<BuildImage> {
    const { images } = this.#options
    const { config, author, createdBy, key } = step
    const parent = step.parent && (await this.#read(step.parent))
    const layer = await this.#newLayer(step, parent, work)
    const created = new Date().toISOString()
    const { os, architecture, variant } = baselineOf(images.platform)
    const { history } = parent?.document ?? {}
    const diffIds = listDiffIds(parent)
    const document = {
      architecture,
      os,
      ...(variant === '' ? {} : { variant }),
      ...parent?.document,
      // Do not inherit these fields from the parent's image config. They describe only how the
      // parent itself was created.
      container: undefined,
      container_config: undefined,
      parent: undefined,
      created,
      config,
      ...(author === '' ? {} : { author }),
      rootfs: { type: 'layers', diff_ids: layer ? [...diffIds, layer.diffId] : diffIds },
      history: [
        ...(Array.isArray(history) ? history : []),
        {
          created,
          created_by: createdBy,
          ...(author === '' ? {} : { author }),
          ...(layer === undefined ? { empty_layer: true } : {}),
        },
      ],
    }
    const below = parent?.layers ?? []
    const layers = layer === undefined ? below : [...below, layer]
    const bytes = new TextEncoder().encode(JSON.stringify(document))
    const descriptor = {
      mediaType: MEDIA_TYPES.ociConfig,
      digest: digestOf(bytes),
      sizeBytes: bytes.length,
    }
    const chainId = listChainIds(document.rootfs.diff_ids).at(-1)
    const { snapshotter } = this.#options
    const manifest = { config: descriptor, layers }
    const { bytes: text, ...target } = newManifest(manifest)
    await Promise.all([
      images.content.writeBytes(descriptor, bytes, {
        ...work,
        labels: new Map(
          chainId === undefined ? [] : [[`containerd.io/gc.ref.snapshot.${snapshotter}`, chainId]],
        ),
      }),
      images.content.writeBytes(target, text, { ...work, labels: manifestReferences(manifest) }),
    ])
    const name = `${UNNAMED}@${target.digest}`
    const labels = new Map([
      [STEP_LABEL, `${key} ${descriptor.digest} ${Date.parse(created)}`],
      ...(step.parent === undefined ? [] : [[PARENT_LABEL, step.parent.id] as const]),
    ])
    // Normally the build container's snapshot is reused as the unpacked new layer. If the container
    // still needs its snapshot, unpack a separate copy of the layer now.
    if (step.files.kind === 'container' && step.files.isKept)
      await images.adopt(name, target, { ...work, labels })
    else await images.addRecord(name, target, labels)
    this.#contents.set(descriptor.digest, Promise.resolve({ document, layers }))
    return { id: descriptor.digest, name }
  }

  async #newLayer(
    { files }: BuildStep,
    parent: Contents | undefined,
    work: ImageContext,
  ): Promise<NewLayer | undefined> {
    const { client, snapshotter, rootfs, lifecycle } = this.#options
    const below = chainOf(parent)
    switch (files.kind) {
      case 'none':
        return undefined
      case 'container': {
        const { id: key } = files
        // Wait until the exited container is cleaned up, because its files stay mounted until then.
        await lifecycle.settle(key)
        const { mounts } = await client.snapshots.mounts({ snapshotter, key }, inNamespace())
        const snapshot = { key, parent: below, mounts }
        await this.#removeTraces(snapshot)
        return this.#pack({ ...snapshot, isKept: files.isKept }, parent, work)
      }
      case 'change': {
        const key = `build-${randomUUID()}`
        const request = { snapshotter, key, parent: below, labels: new Map() }
        const { mounts } = await client.snapshots.prepare(request, inNamespace(work))
        try {
          await rootfs.write(mounts, files.change)
          return await this.#pack({ key, parent: below, mounts }, parent, work)
        } finally {
          // Ignore `not-found`: if the snapshot was committed as a layer, containerd has renamed
          // it, and nothing is left under the old key.
          await client.snapshots.remove({ snapshotter, key }, inNamespace()).catch(ignoreNotFound)
        }
      }
      default:
        return files satisfies never
    }
  }

  async #removeTraces(snapshot: Snapshot): Promise<void> {
    const written = findWrittenFolder(snapshot)
    if (written === undefined) return
    const { client } = this.#options
    const { container } = await client.containers.get({ id: snapshot.key }, inNamespace())
    const { mounts } = decodeSpec(container?.spec?.value ?? new Uint8Array())
    const points = mounts.map(({ destination }) => destination)
    await removeRuntimeFiles(written, listLowerDirs(snapshot.mounts), points)
  }

  /** Stores the snapshot's files as a layer. Returns undefined if no file has changed. */
  async #pack(
    snapshot: Snapshot,
    image: Contents | undefined,
    work: ImageContext,
  ): Promise<NewLayer | undefined> {
    const { client, snapshotter } = this.#options
    const isWhole = snapshot.parent === '' || (await isWholeInUpper())
    const upper = isWhole ? findWrittenFolder(snapshot) : undefined
    const layer =
      upper === undefined
        ? await compareWithParent({ client, snapshotter }, snapshot, work)
        : await this.#packFolder(upper, work)
    if (layer === undefined) return undefined
    if (snapshot.isKept === true) return layer
    const name = listChainIds([...listDiffIds(image), layer.diffId]).at(-1) ?? ''
    const { key } = snapshot
    try {
      await client.snapshots.commit(
        { snapshotter, name, key, labels: new Map() },
        inNamespace(work),
      )
    } catch (error) {
      if (!isCode(error, 'already-exists')) throw error
      const resource = { id: name, type: `snapshots/${snapshotter}` }
      await client.leases.addResource({ id: work.leaseId, resource }, inNamespace())
    }
    return layer
  }

  async #packFolder(folder: string, work: ImageContext): Promise<NewLayer | undefined> {
    if ((await readdir(folder)).length === 0) return undefined
    const { programs, images } = this.#options
    const command = [
      ...['tar', '--create', '--file=-', `--directory=${folder}`, '--format=pax'],
      ...['--pax-option=delete=atime,delete=ctime,delete=mtime', '--numeric-owner', '--xattrs'],
      ...['--xattrs-include=security.capability', '--xattrs-include=trusted.overlay.opaque'],
      ...['--transform=flags=rh;s,^\\./,,', '--sort=name', '--warning=no-file-ignored'],
      ...['--record-size=64K', '.'],
    ]
    const { io, ended } = await programs.start(sandboxed(command, { reads: [folder] }), work)
    try {
      const layer = await writeLayer(images, toLayer(io), work)
      const { code, stderr } = await ended
      if (code > TAR_FILE_CHANGED)
        throw new SwarmError('internal', `the layer could not be packed: ${stderr.trim()}`)
      return layer
    } finally {
      io.destroy()
    }
  }
}

/**
 * Whether the upper directory of overlayfs holds complete copies of all changed files. Only then
 * can that directory become an image layer. With `redirect_dir` or `metacopy` on, overlayfs stores
 * a renamed folder or a chowned file as a pointer to the lower layers.
 */
export async function isWholeInUpper(settings: string = KERNEL_SETTINGS): Promise<boolean> {
  const values = ['redirect_dir', 'metacopy'].map((name) =>
    readFile(join(settings, name), 'utf8').catch(() => 'N'),
  )
  return (await Promise.all(values)).every((value) => value.trim() !== 'Y')
}

/**
 * Returns the latest image for each build cache key. A key has several images if a build ran with
 * the cache turned off.
 */
export function newestSteps(
  images: readonly { readonly name: string; readonly labels: ReadonlyMap<string, string> }[],
): ReadonlyMap<string, BuildImage> {
  const steps = images.map(({ name, labels }) => {
    const [key = '', id = '', createdMs = ''] = (labels.get(STEP_LABEL) ?? '').split(' ')
    return { key, image: { id, name }, createdMs: Number(createdMs) }
  })
  const ordered = steps.toSorted((a, b) => a.createdMs - b.createdMs)
  return new Map(ordered.map(({ key, image }) => [key, image]))
}

/**
 * Removes what the runtime has added to the files of a `RUN` step: the mount points, and the empty
 * `/.dockerenv` that every container gets.
 */
export function removeRuntimeFiles(
  written: string,
  layers: readonly string[],
  mountPoints: readonly string[],
): Promise<void> {
  return removeMountTraces(written, layers, [...mountPoints, '/.dockerenv'])
}

function listDiffIds(image: Contents | undefined): readonly string[] {
  return textsAt(image?.document, 'rootfs', 'diff_ids')
}

/**
 * Returns the name of the containerd snapshot that holds the image's full file system, or an empty
 * string if the image has no files.
 */
function chainOf(image: Contents | undefined): string {
  return listChainIds(listDiffIds(image)).at(-1) ?? ''
}

/**
 * Returns the folder that holds only the files written to a snapshot. This is the overlayfs upper
 * directory, or the whole snapshot if it has no parent. Returns undefined if there is no such
 * folder.
 */
function findWrittenFolder({ mounts, parent }: Snapshot): string | undefined {
  return findUpperDir(mounts) ?? (parent === '' ? mounts[0]?.source : undefined)
}
