/**
 * Knows which blocks of a mounted file have changed since a resync point (docs/contributing/mirrors.md).
 * Each point is a dirty bitmap of the front, so a crash of the home forgets them all.
 *
 * A mirror must prove that it has a point. The home writes the point's random name into the volume
 * after a flush, so a file that shows the name has every write from before the point. That holds
 * whatever a power cut or a host's snapshot has done to the mirror.
 */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { MIB } from '../../../lib/amount.ts'
import { refusal } from '../../../lib/errors.ts'
import { integerAt, listAt, textAt } from '../../../lib/json/json.ts'
import { type Commands, runCommand } from '../commands.ts'
import { type Extent, readBitmap } from './bitmap-reader.ts'
import { type BlockFile, DATA } from './block-file.ts'
import { DirectFile } from './direct-file.ts'
import { type Monitor, SECTOR_BYTES } from './monitor.ts'
import { type StorageDaemon, TOP } from './storage-daemon.ts'

/** A bitmap takes 8 KiB of memory for each GiB of the volume. */
const GRANULARITY = 16_384
/** An idle volume gets no new points, and so no writes. */
const CHANGED_BYTES_MIN = 4 * MIB
/** The file lies beside the volume's data, where no container sees it. */
const POINT_FILE = 'resync-point'
const POINT = /^point-[\da-f]{32}/
/** The name of a bitmap's copy, and of its node and export. */
const FROZEN = 'frozen'
const SCRUB = 'scrub'
/** The bitmap of a checkpoint has this prefix before its id. */
const CHECKPOINT = 'checkpoint-'
/** The test fails once the file system is unmounted. */
const WRITE_POINT = `set -e
cd "$1"
test -d ${DATA}
sync "$2"
printf %s "$3" | dd of=${POINT_FILE} bs=${SECTOR_BYTES} conv=sync,notrunc,fsync status=none`

/** `bytes` have changed, of the `size` that the front sees. */
type Bitmap = { readonly name: string; readonly bytes: number; readonly size: number }

export class Changes {
  readonly #host: Commands
  readonly #file: BlockFile
  readonly #front: StorageDaemon

  constructor(host: Commands, file: BlockFile, front: StorageDaemon) {
    this.#host = host
    this.#file = file
    this.#front = front
  }

  /** Counts the changes from now on. */
  async begin(name: string): Promise<void> {
    using monitor = await this.#front.connect()
    await addBitmap(monitor, { node: TOP, name })
  }

  /**
   * Sets a new point, unless little has changed. The earlier ones go if `isMirrored` confirms that
   * the mirror has got the new one. This waits for as long as the link does.
   */
  async advance(fuse: string, isMirrored: () => Promise<boolean>): Promise<void> {
    const earlier = (await this.#list()).filter(
      ({ name }) => name !== SCRUB && !name.startsWith(CHECKPOINT),
    )
    const [only, other] = earlier
    if (only && !other && POINT.test(only.name) && only.bytes < CHANGED_BYTES_MIN) return
    const name = `point-${randomBytes(16).toString('hex')}`
    await this.begin(name)
    const argv = ['sh', '-c', WRITE_POINT, 'point', this.#file.root, fuse, name]
    const isWritten = (await this.#host.run(argv)).exitCode === 0
    const spent = isWritten && (await isMirrored()) ? earlier.map((each) => each.name) : []
    using monitor = await this.#front.connect()
    for (const each of isWritten ? spent : [name])
      await monitor.call('block-dirty-bitmap-remove', { node: TOP, name: each })
  }

  /** Returns a function that lists all writes that have been issued from now on. */
  async watch(fuse: string): Promise<() => Promise<readonly Extent[]>> {
    using monitor = await this.#front.connect()
    const bitmap = { node: TOP, name: SCRUB }
    await monitor.call('block-dirty-bitmap-clear', bitmap).catch(() => addBitmap(monitor, bitmap))
    return async () => {
      // A write counts once it has ended, and the flush queues behind it.
      await runCommand(this.#host, ['sync', fuse])
      const extents = await this.listSince([SCRUB])
      if (extents === undefined) throw refusal('the volume was mounted again', 'aborted')
      return extents
    }
  }

  beginCheckpoint(id: string): Promise<void> {
    return this.begin(CHECKPOINT + id)
  }

  /** Returns the ids of the checkpoints since which all writes are known. */
  async listCheckpoints(): Promise<readonly string[]> {
    const names = (await this.#list()).map(({ name }) => name)
    return names
      .filter((name) => name.startsWith(CHECKPOINT))
      .map((name) => name.slice(CHECKPOINT.length))
  }

  /** Forgets the writes since all other checkpoints. */
  async keepCheckpoints(ids: readonly string[]): Promise<void> {
    const spent = (await this.listCheckpoints()).filter((id) => !ids.includes(id))
    using monitor = await this.#front.connect()
    for (const id of spent)
      await monitor.call('block-dirty-bitmap-remove', { node: TOP, name: CHECKPOINT + id })
  }

  /** Lists all writes that have been issued since a checkpoint, or undefined if they are not known. */
  async listSinceCheckpoint(fuse: string, id: string): Promise<readonly Extent[] | undefined> {
    // A write counts once it has ended, and the flush queues behind it.
    await runCommand(this.#host, ['sync', fuse])
    return this.listSince([CHECKPOINT + id])
  }

  /** Returns where the name of the last point lies in the block file, or 0 if there is none. */
  async locatePoint(): Promise<number> {
    const argv = ['filefrag', '-e', `-b${SECTOR_BYTES}`, join(this.#file.root, POINT_FILE)]
    const text = await runCommand(this.#host, argv).catch(() => '')
    return Number(/^ *0: +0\.\. *0: +(\d+)\.\./m.exec(text)?.[1] ?? 0) * SECTOR_BYTES
  }

  /** Returns what has changed since one of these points, or undefined if none of them is known. */
  async listSince(points: readonly string[]): Promise<readonly Extent[] | undefined> {
    const found = (await this.#list()).find((each) => points.includes(each.name))
    if (found === undefined) return undefined
    const { name, size } = found
    const path = `${this.#front.path}.nbd`
    using monitor = await this.#front.connect()
    await thaw(monitor)
    try {
      // QEMU exports only a bitmap that no longer changes, of a node that cannot grow.
      await monitor.call('blockdev-add', { driver: 'null-co', 'node-name': FROZEN, size })
      await addBitmap(monitor, { node: FROZEN, name: FROZEN })
      const bitmaps = [{ node: TOP, name }]
      await monitor.call('block-dirty-bitmap-merge', { node: FROZEN, target: FROZEN, bitmaps })
      await monitor.call('block-dirty-bitmap-disable', { node: FROZEN, name: FROZEN })
      await monitor.call('nbd-server-start', { addr: { type: 'unix', data: { path } } })
      const named = { id: FROZEN, name: FROZEN, 'node-name': FROZEN, bitmaps: [FROZEN] }
      await monitor.call('block-export-add', { type: 'nbd', ...named })
      return await readBitmap(path, FROZEN)
    } finally {
      await thaw(monitor)
    }
  }

  async #list(): Promise<readonly Bitmap[]> {
    using monitor = await this.#front.connect()
    const nodes = listAt(await monitor.call('query-named-block-nodes', { flat: true }))
    const top = nodes.find((node) => textAt(node, 'node-name') === TOP)
    const size = integerAt(top, 'image', 'virtual-size')
    return listAt(top, 'dirty-bitmaps')
      .map((bitmap) => ({ name: textAt(bitmap, 'name'), bytes: integerAt(bitmap, 'count'), size }))
      .filter(({ name }) => name !== '')
  }
}

/** The mirror's side. Returns the point whose name its file shows at this offset, if any. */
export async function findPoint(file: BlockFile, offset: number): Promise<string | undefined> {
  await using image = await DirectFile.open(file.path, 'read')
  const sector = await image.read(offset, SECTOR_BYTES).catch(() => undefined)
  return POINT.exec(sector?.toString('latin1') ?? '')?.[0]
}

function addBitmap(monitor: Monitor, bitmap: Record<'node' | 'name', string>): Promise<unknown> {
  return monitor.call('block-dirty-bitmap-add', { ...bitmap, granularity: GRANULARITY })
}

/** Removes as much of an export as there is. A daemon that crashed may have left one. */
async function thaw(monitor: Monitor): Promise<void> {
  await monitor.call('nbd-server-stop').catch(() => undefined)
  await monitor.call('blockdev-del', { 'node-name': FROZEN }).catch(() => undefined)
}
