/**
 * Finds all copies of volumes on the node's disk, whichever swarm or version has written them. The
 * list depends only on the disk, so it is complete before the node has any orders.
 */
import { stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { DAY_MS } from '../../../lib/clock.ts'
import { messageOf } from '../../../lib/errors.ts'
import { raceTimeout } from '../../../lib/io/timeout.ts'
import { emptyNodeCopy, type NodeCopy } from '../../../proto/gen/objects.ts'
import { describeSetAside, MEASURE_MS } from '../../../rules/data/leftovers.ts'
import { VOLUME_NAME } from '../../../rules/volume-options.ts'
import { NEWEST_SNAPSHOT } from '../../../rules/volume-settings.ts'
import { measureFiles } from '../../files/measure.ts'
import { isShared } from '../blocks/block-file.ts'
import { listEntries, runCommand, toTakenBytes } from '../commands.ts'
import { type Copies, type CopiesOptions, MIRROR, UNKNOWN } from './copies.ts'
import { findMarker } from './marker.ts'
import { measureLackOf } from './old-copies.ts'
import { exists, type Pool, type Subvolume } from './pools.ts'
import { deleteSnapshots, listSnapshots, type Snapshot } from './snapshots.ts'
import { chooseSnapshot, readCode, readRestoreEpoch } from './standby-snapshots.ts'

export type InventoryOptions = CopiesOptions & { readonly copies: Copies }

type InFolder = {
  readonly kind: 'folder'
  readonly copy: NodeCopy
  readonly folder: string
  readonly subvolume: Subvolume | undefined
  /** The volume's id in the marker. */
  readonly markedId: string | undefined
}
type InSnapshot = {
  readonly kind: 'snapshot'
  readonly copy: NodeCopy
  readonly snapshot: Snapshot
}
export type FoundCopy = InFolder | InSnapshot

/** Describes the origin of a subvolume, as btrfs records it. */
type Origin = Readonly<Record<'parent' | 'received' | 'uuid' | 'path', string>>

/** With the default settings, the copies that the managers delete are gone after this time. */
const EXPIRED_MS = 8 * DAY_MS
const ORIGIN = /parent_uuid (\S+) +received_uuid (\S+) +uuid (\S+) +path (.+)$/gm

export class Inventory {
  readonly #options: InventoryOptions

  constructor(options: InventoryOptions) {
    this.#options = options
  }

  /** With a name, this lists only the copies of that name, and those whose name is not known. */
  async list(name?: string): Promise<readonly FoundCopy[]> {
    const { copies, pools } = this.#options
    const folders = withNames(await copies.withoutRenames(() => this.#readFolders(name)))
    const found: FoundCopy[] = []
    for (const each of folders) {
      const isMeant = name === undefined || [name, ''].includes(each.copy.name)
      if (isMeant && (await this.#hasFiles(each))) found.push(each)
    }
    for (const each of name === undefined ? await pools.listNames() : [name])
      if (VOLUME_NAME.test(each)) found.push(...(await this.#listStandbys(each, folders)))
    return found
  }

  /** The key of the live copy is empty. A key never becomes part of a path. */
  async find(name: string, key: string): Promise<FoundCopy | undefined> {
    return (await this.list(name)).find(({ copy }) => copy.key === key)
  }

  /** Deletes a copy for the volume with this id, which need not be the copy's own. */
  async discard(found: FoundCopy, volumeId: string): Promise<void> {
    const { host, pools, copies } = this.#options
    if (found.kind === 'folder') {
      if (found.subvolume) await this.dropForeignSnapshots(found.subvolume.pool, volumeId)
      return copies.discard(found.folder)
    }
    const { name, volumeId: id, epoch } = found.copy
    for (const pool of await pools.listMounted(name))
      await deleteSnapshots(host, pool, (each) => each.startsWith(`${id}.${epoch}.`))
  }

  /** No job will come for the snapshots of a forgotten volume. Those of a standby must stay. */
  async dropForeignSnapshots(pool: Pool, volumeId: string): Promise<void> {
    const foreign = (await listSnapshots([pool])).filter((each) => each.volumeId !== volumeId)
    if (foreign.length === 0) return
    const standbys = (await this.list(pool.name)).filter(({ kind }) => kind === 'snapshot')
    const spare = foreign.filter(
      (each) => !standbys.some(({ copy }) => copy.volumeId === each.volumeId),
    )
    await deleteSnapshots(this.#options.host, pool, (name) =>
      spare.some((each) => name.startsWith(`${each.volumeId}.`)),
    )
  }

  /** Describes the data that the managers may not be able to show, and the copies that have stayed long. */
  async listWarnings(): Promise<readonly string[]> {
    const wallMs = Date.now()
    const { pools, copies } = this.#options
    const folders = withNames(await copies.withoutRenames(() => this.#readFolders(undefined)))
    const isOld = ({ kind, sinceWallMs }: NodeCopy): boolean =>
      kind === 'kept' && wallMs - sinceWallMs > EXPIRED_MS
    const warnings = await Promise.all(
      folders
        .filter(({ copy }) => copy.volumeId === '' || isOld(copy))
        .map(async ({ folder, copy: { volumeId, name, epoch, sinceWallMs } }) => {
          const measured = this.#measure(folder).catch(() => undefined)
          const facts = describeSetAside(
            await raceTimeout(measured, MEASURE_MS),
            wallMs - sinceWallMs,
          )
          return volumeId === ''
            ? `${folder} holds files that were in the way of a volume (${facts}), and no task uses them: save what you need from its folder _data, and then delete it`
            : `this node keeps copy ${epoch} of volume ${name} (${facts}): if you do not need it, run 'tsswarm volume discard ${name} NODE --copy ${epoch}' with this node's name`
        }),
    )
    for (const name of await pools.listNames())
      for (const pool of await pools.list(name))
        if (await exists(pool.image ?? pool.root))
          await pools.mount(pool).catch((error: unknown) => {
            warnings.push(
              `${pool.folder} holds copies of volume ${name}, and cannot be mounted (${messageOf(error)}): repair its file image with 'btrfs check', or delete the folder if you need nothing in it`,
            )
          })
    return warnings
  }

  async #measure(folder: string): Promise<number> {
    const file = await this.#options.blocks.find(folder)
    if (file !== undefined) return toTakenBytes(await stat(file.path))
    await this.#options.pools.attach(folder)
    return measureFiles(this.#options.host, `${folder}/_data/`)
  }

  async #readFolders(name: string | undefined): Promise<readonly InFolder[]> {
    const { directory, copies } = this.#options
    const named = join(directory, 'named')
    const found: (InFolder | undefined)[] = []
    for (const entry of name === undefined ? await listEntries(named) : [name])
      found.push(await this.#readFolder(join(named, entry), 'live'))
    for (const entry of await listEntries(copies.directory))
      if (!entry.endsWith('.staging'))
        found.push(await this.#readFolder(join(copies.directory, entry), 'kept'))
    return found.filter((each) => each !== undefined)
  }

  async #readFolder(folder: string, kind: 'live' | 'kept'): Promise<InFolder | undefined> {
    const entry = basename(folder)
    const status = await stat(folder).catch(() => undefined)
    if (!VOLUME_NAME.test(entry) || !status?.isDirectory()) return undefined
    const marker = await findMarker(folder)
    if (kind === 'live' && marker === undefined) return undefined
    if (!(await listEntries(folder)).includes('_data')) return undefined
    const subvolume = await this.#options.pools.findSubvolume(folder)
    const blockFile = await this.#options.blocks.find(folder)
    if (blockFile !== undefined && !(await exists(blockFile.path))) return undefined
    const { volumeId = '', epoch = 0, isSetBack = false, restoreEpoch = 0 } = marker ?? {}
    const marked = { ...emptyNodeCopy, epoch, code: marker?.code ?? '' }
    const place = { kind: 'folder', folder, subvolume, markedId: marker?.volumeId } as const
    if (kind === 'live')
      return {
        ...place,
        copy: { ...marked, kind, name: entry, volumeId, isSetBack, restoreEpoch },
      }
    const ordered = `${volumeId}.${epoch}`
    if (entry.endsWith(MIRROR)) {
      if (!marker || !blockFile || (await isShared(blockFile))) return undefined
      return {
        ...place,
        copy: {
          ...marked,
          kind: 'standby',
          name: marker.name,
          volumeId,
          restoreEpoch,
          key: `${ordered}.standby`,
        },
      }
    }
    const former = entry.slice(0, Math.max(0, entry.lastIndexOf(UNKNOWN)))
    const copy = {
      ...marked,
      kind,
      name: marker?.name || subvolume?.pool.name || (former === ordered ? '' : former),
      volumeId: entry === ordered ? volumeId : '',
      key: entry,
      // The rename that set the copy aside was the last change to its folder.
      sinceWallMs: Math.floor(status.ctimeMs),
      lackingBytes: await measureLackOf(this.#options, folder).catch(() => 0),
    }
    return { ...place, copy }
  }

  /** A pool that cannot be mounted now may well hold the files. */
  async #hasFiles({ subvolume }: InFolder): Promise<boolean> {
    if (subvolume === undefined) return true
    const { image, root } = subvolume.pool
    return this.#options.pools.has(subvolume).catch(() => exists(image ?? root))
  }

  async #listStandbys(name: string, folders: readonly InFolder[]): Promise<readonly InSnapshot[]> {
    const { pools } = this.#options
    const received: Snapshot[] = []
    const used: Snapshot[] = []
    for (const pool of await pools.listMounted(name)) {
      const snapshots = await listSnapshots([pool])
      if (snapshots.length === 0) continue
      const own = folders.flatMap(({ subvolume }) =>
        subvolume?.pool.folder === pool.folder ? subvolume : [],
      )
      const origins = await this.#readOrigins(pool)
      const parents = own.map((each) => findOrigin(origins, each)?.parent)
      for (const snapshot of snapshots) {
        const origin = findOrigin(origins, snapshot)
        if (origin === undefined || origin.received === '-') continue
        received.push(snapshot)
        if (parents.includes(origin.uuid)) used.push(snapshot)
      }
    }
    const standbys: InSnapshot[] = []
    for (const [volumeId, all] of Map.groupBy(received, (each) => each.volumeId)) {
      const snapshot = await chooseSnapshot(pools, all, NEWEST_SNAPSHOT)
      if (snapshot === undefined) continue
      const { epoch } = snapshot
      const sources = used.filter((each) => each.volumeId === volumeId && each.epoch === epoch)
      if (sources.some(({ takenMs }) => takenMs >= snapshot.takenMs)) continue
      const key = `${volumeId}.${epoch}.standby`
      const copy = { ...emptyNodeCopy, kind: 'standby', name, volumeId, epoch, key } as const
      const restoreEpoch = await readRestoreEpoch(snapshot)
      const code = await readCode(snapshot.pool)
      standbys.push({ kind: 'snapshot', copy: { ...copy, restoreEpoch, code }, snapshot })
    }
    return standbys.sort((a, b) => (a.copy.key < b.copy.key ? -1 : 1))
  }

  async #readOrigins(pool: Pool): Promise<readonly Origin[]> {
    // btrfs shortens the paths below the subvolume that it is asked about.
    const place = pool.image === undefined ? dirname(pool.folder) : pool.root
    const argv = ['btrfs', 'subvolume', 'list', '-q', '-R', '-u', place]
    const text = await runCommand(this.#options.host, argv)
    return [...text.matchAll(ORIGIN)].map(([, parent = '', received = '', uuid = '', path]) => ({
      parent,
      received,
      uuid,
      path: `/${path}`,
    }))
  }
}

/** btrfs prints paths from the top of its file system, wherever that is mounted. */
function findOrigin(origins: readonly Origin[], { pool, path }: Subvolume): Origin | undefined {
  const start = pool.image === undefined ? pool.folder.lastIndexOf('/') : pool.root.length
  return origins.find((each) => each.path.endsWith(path.slice(start)))
}

/** Older versions record no name, but another copy of the same volume may have one. */
function withNames(folders: readonly InFolder[]): readonly InFolder[] {
  const named = folders.filter(({ copy, markedId }) => copy.name !== '' && markedId !== undefined)
  const names = new Map(named.map(({ copy, markedId }) => [markedId, copy.name]))
  return folders.map((each) => ({
    ...each,
    copy: { ...each.copy, name: each.copy.name || (names.get(each.markedId) ?? '') },
  }))
}
