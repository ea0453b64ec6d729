/**
 * Models what the nodes of the test with two tokens have on their disks: images and volumes, with
 * the markers in them. It follows the builds, the tasks and the orders for volumes.
 */
import { createHash } from 'node:crypto'
import { text } from 'node:stream/consumers'
import type { BuildRequest } from '../../../engine/builds/local-builds.ts'
import type { View } from '../../../manager/store/view.ts'
import type { LoadedImage, Task } from '../../../proto/gen/objects.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import { buildOf } from '../../held-images.ts'
import { type Actor, MARKS, ownerOf, ownerOfMark, stackOf } from './owners.ts'

/** A marker that a task can read. `place` is the name of the image or volume. */
export type Marker = {
  readonly kind: 'image' | 'volume'
  readonly place: string
  readonly owner: Actor
}

type Build = { readonly image: LoadedImage; readonly owners: readonly Actor[] }
type Backup = { readonly owners: readonly Actor[]; readonly sources: readonly string[] }
/** The files of one volume on one node. */
type Files = { readonly owners: Set<Actor>; readonly copyOf?: string | undefined; key?: string }

export class Disks {
  /** The newest is first. */
  readonly #builds: Build[] = []
  /** The volumes that tasks get, by node and name. */
  readonly #open = new Map<string, Map<string, Files>>()
  /** All copies, by the volume's ID and their epoch. */
  readonly #copies = new Map<string, Files>()
  /** The last backup of each volume's name in each repository, with the sources that its tags name. */
  readonly #backups = new Map<string, Backup>()

  async build({ context, names, labels, confinement }: BuildRequest): Promise<string> {
    const files =
      context !== undefined && Symbol.asyncIterator in context ? await text(context) : ''
    const stack =
      confinement?.stack ??
      labels.get('tsswarm.built-for') ??
      /LABEL tsswarm\.built-for=([\w-]+)/.exec(files)?.[1] ??
      ''
    const marks = files.match(MARKS) ?? []
    const digest = `sha256:${createHash('sha256').update(`${stack} ${marks}`).digest('hex')}`
    for (const name of names) {
      const image = { ...buildOf(this.#builds.length + 1, { name, stack }), digest }
      this.#builds.unshift({ image, owners: marks.map(ownerOfMark) })
    }
    return digest
  }

  /** An image that has lost its tag has no name. */
  listImages(): readonly LoadedImage[] {
    return this.#builds.map(({ image }) =>
      this.findImage(image.name) === image ? image : { ...image, name: '' },
    )
  }

  findImage(name: string): LoadedImage | undefined {
    const full = `docker.io/library/${name}${name.includes(':') ? '' : ':latest'}`
    return this.#builds.find(({ image }) => [name, full].includes(image.name))?.image
  }

  /** Returns the newest build whose name has this part. */
  searchImage(part: string): LoadedImage | undefined {
    return this.#builds.find(({ image }) => image.name.includes(part))?.image
  }

  /** Returns the sources that the labels of a node's volumes name. */
  listCopySources(nodeId: string): Map<string, string> {
    return new Map(
      [...this.#volumesOf(nodeId)].flatMap(([name, { copyOf }]) =>
        copyOf === undefined ? [] : [[name, copyOf]],
      ),
    )
  }

  /** A task writes the marker of its stack's owner into each of its volumes. */
  start(task: Task): void {
    for (const name of listVolumes(task))
      this.#filesOf(task.nodeId, name).owners.add(ownerOf(stackOf(task.serviceAnnotations)))
  }

  obey(view: View, nodeId: string, order: VolumeOrder): void {
    const { kind, name, volumeId, epoch } = order
    const key = `${volumeId} ${epoch}`
    const open = this.#volumesOf(nodeId)
    const findFiles = (id: string) => this.#copies.get(`${id} ${view.volumes.get(id)?.epoch}`)
    const listOwners = (id: string): readonly Actor[] => [...(findFiles(id)?.owners ?? [])]
    const create = (owners: readonly Actor[], label: string | undefined): void => {
      const copyOf = order.sealedLabels.get('tsswarm.data-from') ?? label
      const files = { owners: new Set(owners), copyOf, key }
      this.#copies.set(key, files)
      open.set(name, files)
    }
    if (kind === 'claim') this.#copies.set(key, Object.assign(this.#filesOf(nodeId, name), { key }))
    if (kind === 'backup')
      this.#backups.set(`${order.access?.repository} ${name}`, {
        owners: listOwners(volumeId),
        sources: order.owner?.copiedFrom ?? [],
      })
    if ((kind === 'copy' && epoch > 0) || kind === 'promote')
      create(listOwners(volumeId), findFiles(volumeId)?.copyOf)
    if (kind === 'open') open.set(name, this.#copies.get(key) ?? { owners: new Set() })
    if (kind === 'restore') {
      const point = order.checkpointVolumeId
      const owners = point === '' ? this.#findBackup(order) : listOwners(point)
      create(owners, order.copiedFrom.join() || undefined)
    }
    const held = open.get(name)?.key
    const isOld = held?.startsWith(`${volumeId} `) && held !== key
    if (kind === 'tidy' && (isOld || order.previewId !== '')) open.delete(name)
  }

  /** Returns the markers in a task's own image and volumes. */
  read(task: Task): readonly Marker[] {
    const place = task.spec?.container?.image ?? ''
    const tagged = this.findImage(place)
    // A node runs the build of another stack only by its digest.
    const isRunnable = ['', stackOf(task.serviceAnnotations)].includes(tagged?.origin?.stack)
    const digest = place.split('@')[1] ?? (isRunnable ? tagged?.digest : undefined)
    const build = this.#builds.find(({ image }) => image.digest === digest)
    return [
      ...(build?.owners ?? []).map((owner): Marker => ({ kind: 'image', place, owner })),
      ...listVolumes(task).flatMap((name) =>
        [...(this.#volumesOf(task.nodeId).get(name)?.owners ?? [])].map(
          (owner): Marker => ({ kind: 'volume', place: name, owner }),
        ),
      ),
    ]
  }

  /** A node restores nothing whose sources the order does not allow. */
  #findBackup({ access, sourceName, terms }: VolumeOrder): readonly Actor[] {
    const { owners = [], sources = [] } =
      this.#backups.get(`${access?.repository} ${sourceName}`) ?? {}
    return sources.every((each) => terms?.allowedSources.includes(each)) ? owners : []
  }

  #volumesOf(nodeId: string): Map<string, Files> {
    return this.#open.getOrInsertComputed(nodeId, () => new Map())
  }

  #filesOf(nodeId: string, name: string): Files {
    return this.#volumesOf(nodeId).getOrInsertComputed(name, () => ({ owners: new Set() }))
  }
}

function listVolumes({ spec }: Task): readonly string[] {
  return (spec?.container?.mounts ?? []).flatMap(({ type, source }) =>
    type === 'volume' && source !== '' ? source : [],
  )
}
