/**
 * Creates an image from a container, for `docker commit`. The new image is the container's base
 * image plus the files that the container wrote, which containerd finds by diffing the two file
 * systems. The container's mounts are not included. The caller may pause the container during the
 * commit.
 */
import { randomUUID } from 'node:crypto'
import { formatFamiliar, parseReference } from '../../lib/docker/image-reference.ts'
import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import { type JsonObject, objectAt, parseJsonObject } from '../../lib/json/json.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { toReadOnly } from '../containerd/rootfs.ts'
import { DOCUMENT_BYTES_MAX } from '../files/document.ts'
import type { CommitRequest } from '../runtime/node-image.ts'
import { applyChanges } from './format/config-changes.ts'
import { type Descriptor, listChainIds, MEDIA_TYPES, parseImageConfig } from './format/manifest.ts'
import type { Images } from './images.ts'
import { type ImageContext, type NewLayer, storeImage } from './new-image.ts'
import { UNCOMPRESSED_LABEL } from './pull/unpack.ts'

type Store = {
  readonly client: ContainerdClient
  readonly images: Images
  readonly snapshotter: string
}

type Base = {
  readonly id: string
  readonly name: string
  /** The image's config document (JSON). */
  readonly document: JsonObject
  readonly diffIds: readonly string[]
  readonly layers: readonly Descriptor[]
}

/**
 * The digest of an empty archive. containerd returns it if the container wrote no files. As in
 * Docker, the image then gets no new layer.
 */
const EMPTY_LAYER = 'sha256:5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef'

/** Creates an image from the container with this ID and returns the ID of the new image. */
export async function commitContainer(
  store: Store,
  containerId: string,
  request: CommitRequest,
  work: ImageContext,
): Promise<string> {
  const { client, images, snapshotter } = store
  const { container } = await client.containers.get({ id: containerId }, inNamespace())
  const key = container?.snapshotKey ?? ''
  const { info } = await client.snapshots.stat({ snapshotter, key }, inNamespace())
  const base = await findBase(store, container?.image ?? '', info?.parent ?? '')
  const layer = await compareWithParent(store, { key, parent: info?.parent ?? '' }, work)
  const { author, comment, changes, config } = request
  const created = new Date().toISOString()
  const { history } = base.document
  const document = {
    ...base.document,
    created,
    comment,
    container: containerId,
    parent: base.id,
    container_config: { Image: formatFamiliar(parseReference(base.name)) },
    ...(author === '' ? {} : { author }),
    config: applyChanges({ ...objectAt(base.document, 'config'), ...config }, changes),
    rootfs: { type: 'layers', diff_ids: layer ? [...base.diffIds, layer.diffId] : base.diffIds },
    history: [
      ...(Array.isArray(history) ? history : []),
      { created, author, comment, ...(layer ? {} : { empty_layer: true }) },
    ],
  }
  const layers = layer ? [...base.layers, layer] : base.layers
  return storeImage(images, { name: request.name, document, layers }, work)
}

/**
 * Finds the container's base image. The image name in the container's record is not enough, because
 * it may now refer to another image.
 */
async function findBase({ client, images }: Store, name: string, chainId: string): Promise<Base> {
  const { images: records } = await client.images.list({ filters: [] }, inNamespace())
  const ordered = records.toSorted((a, b) => Number(b.name === name) - Number(a.name === name))
  for (const { name: each, target } of ordered) {
    const found = target && (await images.findManifest(each, target).catch(() => undefined))
    if (found === undefined) continue
    const { config, layers } = found
    const bytes = await images.content.find(config.digest, DOCUMENT_BYTES_MAX)
    if (bytes === undefined) continue
    const { diffIds } = parseImageConfig(bytes, `the config of ${each}`)
    if ((listChainIds(diffIds).at(-1) ?? '') !== chainId) continue
    const document = parseJsonObject(bytes, `the config of ${each}`)
    return { id: config.digest, name: each, document, diffIds, layers }
  }
  throw new SwarmError(
    'failed-precondition',
    `the image ${name} of this container was removed: pull it again and repeat the commit`,
  )
}

/**
 * Diffs a container or build step against its parent image and stores the result as a layer.
 * Returns undefined if there is no difference.
 */
export async function compareWithParent(
  { client, snapshotter }: Pick<Store, 'client' | 'snapshotter'>,
  { key, parent }: { readonly key: string; readonly parent: string },
  { leaseId, signal }: ImageContext,
): Promise<NewLayer | undefined> {
  const view = `commit-${randomUUID()}`
  const left = await client.snapshots.view(
    { snapshotter, key: view, parent, labels: new Map() },
    inNamespace({ leaseId }),
  )
  try {
    const right = await client.snapshots.mounts({ snapshotter, key }, inNamespace())
    const { diff } = await client.diff.diff(
      {
        left: left.mounts,
        // The container may still be writing to its files, so containerd mounts them read-only for
        // the diff.
        right: right.mounts.map(toReadOnly),
        mediaType: MEDIA_TYPES.ociLayerGzip,
        ref: view,
        labels: new Map(),
      },
      inNamespace({ leaseId, signal, deadlineMs: Infinity }),
    )
    if (diff === undefined) throw new SwarmError('internal', 'containerd returned no layer')
    const { info } = await client.content.info({ digest: diff.digest }, inNamespace())
    const diffId = info?.labels.get(UNCOMPRESSED_LABEL) ?? ''
    if (diffId === EMPTY_LAYER) return undefined
    return { mediaType: diff.mediaType, digest: diff.digest, sizeBytes: diff.size, diffId }
  } finally {
    await client.snapshots.remove({ snapshotter, key: view }, inNamespace()).catch(ignoreNotFound)
  }
}
