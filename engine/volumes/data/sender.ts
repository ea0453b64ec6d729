/**
 * The home's side of a copy. It serves only the readers that the managers have named, and keeps the
 * snapshots on which their next copies build. `receiver.ts` is the other side.
 */
import { EventEmitter, once } from 'node:events'
import { stat } from 'node:fs/promises'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { refusal } from '../../../lib/errors.ts'
import type { Log } from '../../../lib/log.ts'
import {
  emptyVolumeOffer,
  emptyVolumePart,
  type VolumeOffer,
  type VolumePart,
  type VolumeRead,
  type VolumeWish,
} from '../../../proto/gen/volume-streams.ts'
import type { VolumeHome } from '../../../proto/gen/volumes.ts'
import type { Program, Programs } from '../../runtime/programs.ts'
import { type BlockFile, writeNote } from '../blocks/block-file.ts'
import { BlockMount } from '../blocks/block-mount.ts'
import { spendKey } from '../blocks/mirror-server.ts'
import { CHUNK_BYTES } from '../checkpoints/chunks.ts'
import type { NodeCheckpoints } from '../checkpoints/node-checkpoints.ts'
import { countFiles, measureDiskUse, newFailure, readSpace, syncFileSystem } from '../commands.ts'
import { findShownRecord, newBlankRecord } from '../volume-record.ts'
import type { HomeLinks } from './home-links.ts'
import type { Inventory } from './inventory.ts'
import { type LiveCopy, refuseWriters } from './live-copies.ts'
import type { Marker } from './marker.ts'
import type { MirrorCopies } from './mirror-copies.ts'
import { Moments, type MomentsOptions, newLostMoment } from './moments.ts'
import { exists, type Pool, type Pools, readReserve } from './pools.ts'
import { newNoRoom, RoomWatch, readRoom } from './room.ts'
import {
  chooseTakenMs,
  deleteSnapshots,
  findSnapshotNamed,
  getSnapshotPath,
  listSnapshots,
  nameSnapshot,
  type Snapshot,
  takeSnapshot,
} from './snapshots.ts'
import { btrfsSender, feed, isRsyncDone, rsyncSender } from './transfer-programs.ts'

export type SenderOptions = MomentsOptions & {
  readonly programs: Programs
  readonly pools: Pools
  readonly inventory: Inventory
  readonly links: HomeLinks
  readonly mirrors: MirrorCopies
  readonly checkpoints: NodeCheckpoints
  readonly log: Log
  /** How long a reader waits for this node to get its orders too. */
  readonly readerWaitMs?: number
}

type Transfer = {
  readonly nodeId: string
  readonly wish: VolumeWish
  readonly abort: AbortController
  /** The names of the snapshots that the transfer needs. */
  readonly snapshots: string[]
  /** Why the home has ended the transfer. */
  failure?: Error
}

type Plan = {
  readonly argv: readonly string[]
  readonly offer: Partial<VolumeOffer>
  readonly takenMs?: number
}

const READER_WAIT_MS = 10_000
/** A snapshot is idle if no transfer has used it for this long. */
const IDLE_MS = 2 * MINUTE_MS

export class Sender {
  readonly #options: SenderOptions
  readonly #transfers = new Set<Transfer>()
  readonly #changes = new EventEmitter().setMaxListeners(0)
  /** When each snapshot was last sent, or first seen. */
  readonly #usedMs = new Map<string, number>()
  readonly #moments: Moments
  readonly #rooms = new Map<string, RoomWatch>()
  #homes: readonly VolumeHome[] = []

  constructor(options: SenderOptions) {
    this.#options = options
    this.#moments = new Moments(options)
  }

  setHomes(homes: readonly VolumeHome[]): void {
    this.#homes = homes
    for (const transfer of this.#transfers)
      if (this.#findHome(transfer) === undefined) transfer.abort.abort()
    const kept = homes.flatMap(({ keepSnapshots }) => keepSnapshots)
    for (const jobId of this.#usedMs.keys()) if (!kept.includes(jobId)) this.#usedMs.delete(jobId)
    for (const id of this.#rooms.keys())
      if (!homes.some((home) => home.id === id)) this.#rooms.delete(id)
    for (const jobId of kept)
      if (!this.#usedMs.has(jobId)) this.#usedMs.set(jobId, performance.now())
    this.#changes.emit('homes')
  }

  async *serve(
    nodeId: string,
    messages: AsyncIterable<VolumeRead>,
    signal: AbortSignal,
  ): AsyncGenerator<VolumePart, void> {
    const input = messages[Symbol.asyncIterator]()
    const first = await input.next()
    const wish = first.done === true ? undefined : first.value.wish
    if (wish === undefined) throw refusal('the first message must name the volume')
    yield emptyVolumePart
    if (wish.checkpointId !== '')
      return yield* this.#options.checkpoints.serve(nodeId, wish, signal)
    const transfer: Transfer = { nodeId, wish, abort: new AbortController(), snapshots: [] }
    const home = await this.#awaitHome(transfer, signal)
    // A reader that has restarted may have left a transfer behind.
    for (const other of this.#transfers) if (other.wish.jobId === wish.jobId) other.abort.abort()
    this.#transfers.add(transfer)
    try {
      const either = AbortSignal.any([signal, transfer.abort.signal])
      yield* wish.linkId === ''
        ? this.#send(home, transfer, input, either)
        : this.#sendToMirror(home, transfer, input, either)
    } catch (error) {
      throw transfer.failure ?? error
    } finally {
      this.#transfers.delete(transfer)
      if (wish.wantsSnapshot) this.#usedMs.set(wish.jobId, performance.now())
    }
  }

  /**
   * Deletes snapshots if the volume runs out of room. A snapshot holds on to deleted data, so a
   * standby that is away would fill its source. That standby gets a full copy when it returns.
   */
  async relieve(home: VolumeHome): Promise<void> {
    const { host, pools, store, log, inventory } = this.#options
    const { id, name, epoch } = home
    const pool = (await pools.findSubvolume(store.folderOf(name)))?.pool
    if (pool === undefined) return
    const room = this.#rooms.getOrInsertComputed(id, () => new RoomWatch())
    const space = await readRoom(host, pool)
    const nowMs = performance.now()
    const shortage = room.judge(space, nowMs)
    if (shortage === 'none') return
    const due = (await listSnapshots([pool], id)).filter(
      ({ jobId }) => shortage !== 'idle' || nowMs - (this.#usedMs.get(jobId) ?? 0) > IDLE_MS,
    )
    if (due.length === 0) return
    if (shortage === 'all') {
      // The room of the snapshots that were deleted last shows only after another commit.
      await syncFileSystem(host, pool.root)
      if (room.judge(await readSpace(pool.root), nowMs) !== 'all') return
      this.#endTransfers(home)
    }
    // The snapshots that this node has received as a standby may exist nowhere else.
    const found = due.some((each) => each.epoch !== epoch) ? await inventory.list(name) : []
    const spared = found.map((each) => each.kind === 'snapshot' && each.snapshot.name)
    if (
      await this.#drop(
        pool,
        due.filter((each) => !spared.includes(each.name)),
      )
    )
      log.warn({ volume: name, ...space }, 'deleted snapshots, because the volume is nearly full')
  }

  /** Deletes the snapshots of these jobs, on which no copy builds any more. */
  async release({ id, name, epoch }: VolumeHome, jobIds: readonly string[]): Promise<void> {
    const { pools, store } = this.#options
    const pool = (await pools.findSubvolume(store.folderOf(name)))?.pool
    if (pool === undefined) return
    const all = await listSnapshots([pool], id)
    await this.#drop(
      pool,
      all.filter((each) => each.epoch === epoch && jobIds.includes(each.jobId)),
    )
  }

  /** btrfs cannot delete a snapshot that is being sent. The next check finds it unused. */
  #endTransfers({ id, name }: VolumeHome): void {
    for (const transfer of this.#transfers) {
      const { volumeId, wantsSnapshot, isFinal } = transfer.wish
      if (volumeId !== id || !wantsSnapshot || isFinal) continue
      transfer.failure = newNoRoom(name)
      transfer.abort.abort()
    }
  }

  async *#send(
    home: VolumeHome,
    transfer: Transfer,
    input: AsyncIterator<VolumeRead>,
    signal: AbortSignal,
  ): AsyncGenerator<VolumePart, void> {
    const { programs, store } = this.#options
    const { isFinal, wantsSnapshot } = transfer.wish
    if (isFinal) await refuseWriters(store, home.name)
    await using live = await this.#options.live.read(home)
    const { argv, offer, takenMs } = wantsSnapshot
      ? await this.#planSnapshot(home, live, transfer)
      : await this.#planFiles(live, transfer.wish)
    yield await this.#offer(home, live, offer, takenMs)
    const program = await programs.start(argv, { signal })
    // A reader that has stalled must not keep the snapshots of a program that has ended.
    void program.ended.then(() => transfer.snapshots.splice(0))
    try {
      // A broken stream also aborts the signal, and that ends the program.
      forward(input, program).catch(() => undefined)
      try {
        for await (const data of program.io) yield { ...emptyVolumePart, data }
      } catch {
        // A program that fails can reset its connection. Its exit code tells more.
        transfer.abort.abort()
      }
      const exit = await program.ended
      if (!(wantsSnapshot ? exit.code === 0 : isRsyncDone(exit, isFinal)))
        throw newFailure(
          `${wantsSnapshot ? 'btrfs' : 'rsync'} at the volume's home`,
          exit.code,
          exit.stderr,
        )
      signal.throwIfAborted()
    } finally {
      transfer.abort.abort()
      await program.ended
    }
    // Somebody may have started a container during the copy.
    if (isFinal) await refuseWriters(store, home.name)
    yield { ...emptyVolumePart, isLast: true }
  }

  async *#sendToMirror(
    home: VolumeHome,
    { wish, nodeId }: Transfer,
    input: AsyncIterator<VolumeRead>,
    signal: AbortSignal,
  ): AsyncGenerator<VolumePart, void> {
    const { host, links, store } = this.#options
    const { isFinal, isGrowth, isScrub, linkId, jobId } = wish
    if (isFinal) await refuseWriters(store, home.name)
    await using live = await this.#options.live.read(home)
    const { blockFile: file } = live
    if (file === undefined || linkId !== home.link?.id || (!isFinal && linkId !== jobId))
      throw refusal(
        `node ${nodeId} is not the mirror of volume ${home.name}`,
        'failed-precondition',
      )
    const { size: capacityBytes } = await stat(file.path)
    const isCatchUp = !isFinal && !isGrowth && !isScrub
    const pointOffset = isCatchUp ? await new BlockMount(host, file).changes.locatePoint() : 0
    yield await this.#offer(home, live, { capacityBytes, pointOffset, isUnderstood: true })
    if (isFinal) return yield* this.#switchSides(home, { live, file, wish }, input)
    if (isGrowth) await links.renew(file, { linkId, sizeBytes: capacityBytes }, input)
    else if (isScrub && wish.rewindId !== '') await this.#takeStale(wish, capacityBytes, input)
    else if (isScrub) yield* links.scrub(file, wish, input, signal)
    else yield* links.feed(file, wish, input, signal)
    yield { ...emptyVolumePart, isLast: true }
  }

  async #takeStale(
    { volumeId, rewindId }: VolumeWish,
    capacityBytes: number,
    input: AsyncIterator<VolumeRead>,
  ): Promise<void> {
    for (let bits = Buffer.alloc(0); 8 * (bits.length - 1) * CHUNK_BYTES < capacityBytes;) {
      const next = await input.next()
      if (next.done === true) break
      if (next.value.staleChunks.length === 0)
        return this.#options.checkpoints.noteStale(volumeId, rewindId, bits)
      bits = Buffer.concat([bits, next.value.staleChunks])
    }
    throw refusal('the mirror has not named the chunks in which it differs', 'aborted')
  }

  /** The file becomes the next home's mirror at once if it can, and catches up later if not. */
  async *#switchSides(
    home: VolumeHome,
    {
      live,
      file,
      wish,
    }: { readonly live: LiveCopy; readonly file: BlockFile; readonly wish: VolumeWish },
    input: AsyncIterator<VolumeRead>,
  ): AsyncGenerator<VolumePart, void> {
    const { links, mirrors, store, log } = this.#options
    const isTwin = await links.release(file, wish.linkId)
    await refuseWriters(store, home.name)
    const warn = (error: unknown): undefined =>
      void log.warn({ volume: home.name, error }, 'could not become the mirror at once')
    const swap = isTwin ? wish.swap : undefined
    const former = { folder: live.folder, file, linkId: wish.jobId }
    const next = swap && (await mirrors.takeTurn(home, former, swap).catch(warn))
    if (next !== undefined) {
      yield { ...emptyVolumePart, isTwin, access: next.access }
      await input.next()
      await spendKey(next.file)
    } else if (isTwin) await writeNote(file, 'twin', wish.jobId)
    yield { ...emptyVolumePart, isTwin, isLast: true }
  }

  async #offer(
    home: VolumeHome,
    live: LiveCopy,
    offer: Partial<VolumeOffer>,
    takenMs?: number,
  ): Promise<VolumePart> {
    const stampWallMs = await this.#options.live.stamp(home, takenMs)
    const record = (await findShownRecord(live.folder)) ?? newBlankRecord()
    const { labels, createdMs: createdWallMs, awaitsLabels = false } = record
    const whole = {
      ...emptyVolumeOffer,
      ...offer,
      labels,
      createdWallMs,
      awaitsLabels,
      stampWallMs,
    }
    return { ...emptyVolumePart, offer: whole }
  }

  async #planFiles(
    { data }: LiveCopy,
    { isFinal, wantsTotal, wantsFileCount }: VolumeWish,
  ): Promise<Plan> {
    const totalBytes = wantsTotal ? await measureDiskUse(this.#options.host, data) : 0
    const totalFiles = wantsFileCount ? await countFiles(this.#options.host, data) : 0
    return { argv: rsyncSender(data, isFinal), offer: { totalBytes, totalFiles } }
  }

  async #planSnapshot(
    home: VolumeHome,
    { subvolume }: LiveCopy,
    transfer: Transfer,
  ): Promise<Plan> {
    const { host } = this.#options
    const { wish } = transfer
    if (subvolume === undefined)
      throw refusal(`volume ${home.name} has no snapshots at its home`, 'failed-precondition')
    const { pool } = subvolume
    const own = await listSnapshots([pool], home.id)
    const offered = wish.snapshots.flatMap((name) => findSnapshotNamed(pool, name) ?? [])
    await this.#options.live.open(home, (marker) => isReaderAhead(marker, own, offered))
    const reader = home.readers.find(({ jobId }) => jobId === wish.jobId)
    const partners = new Map(
      reader && (await this.#moments.provide(() => this.#homes, reader, wish.round)),
    )
    const ofMoment = partners.get(home.name)
    partners.delete(home.name)
    const all = (await listSnapshots([pool], home.id)).filter(({ epoch }) => epoch <= home.epoch)
    // The list is read after the snapshots, so it knows every job that has taken one of them.
    const kept = this.#findHome(transfer)?.keepSnapshots
    const isKept = ({ jobId }: Snapshot): boolean => kept?.includes(jobId) ?? true
    const parent = all.find((each) => isKept(each) && wish.snapshots.includes(each.name))
    const name = ofMoment ?? nameSnapshot(home, chooseTakenMs(all), wish.jobId)
    transfer.snapshots.push(name, parent?.name ?? '')
    if (wish.isFinal) await syncFileSystem(host, subvolume.path)
    else
      await this.#drop(
        pool,
        all.filter((each) => !isKept(each) || each.jobId === wish.jobId),
      )
    const path = getSnapshotPath(pool, name)
    if (ofMoment === undefined) await takeSnapshot(host, subvolume, name)
    else if (!(await exists(path))) throw newLostMoment()
    const offer = {
      partners,
      snapshot: name,
      parent: parent?.name ?? '',
      totalBytes: parent === undefined ? await measureDiskUse(host, path) : 0,
      capacityBytes:
        pool.image === undefined ? 0 : (await stat(pool.image)).size - (await readReserve(pool)),
    }
    return {
      argv: btrfsSender(pool.root, path, parent?.path),
      offer,
      takenMs: findSnapshotNamed(pool, name)?.takenMs ?? 0,
    }
  }

  /** Deletes the snapshots that no transfer uses. Returns whether there were any. */
  #drop(pool: Pool, snapshots: readonly Snapshot[]): Promise<boolean> {
    const isUsed = (name: string): boolean =>
      [...this.#transfers].some((transfer) => transfer.snapshots.includes(name))
    return deleteSnapshots(
      this.#options.host,
      pool,
      (name) => snapshots.some((each) => each.name === name) && !isUsed(name),
    )
  }

  #findHome({ nodeId, wish }: Transfer): VolumeHome | undefined {
    return this.#homes.find(
      ({ id, epoch, isClaimed, readers }) =>
        id === wish.volumeId &&
        epoch === wish.epoch &&
        isClaimed &&
        readers.some(
          (reader) =>
            reader.nodeId === nodeId &&
            reader.jobId === wish.jobId &&
            reader.isFinal === wish.isFinal,
        ),
    )
  }

  async #awaitHome(transfer: Transfer, signal: AbortSignal): Promise<VolumeHome> {
    const late = AbortSignal.timeout(this.#options.readerWaitMs ?? READER_WAIT_MS)
    for (;;) {
      const home = this.#findHome(transfer)
      if (home !== undefined) return home
      if (late.aborted || signal.aborted)
        throw refusal(
          `the volume's home has no order to send it to node ${transfer.nodeId}: check that the home can reach the managers`,
          'permission-denied',
        )
      const options = { signal: AbortSignal.any([signal, late]) }
      await once(this.#changes, 'homes', options).catch(() => undefined)
    }
  }
}

/**
 * Returns whether the reader has a snapshot of this copy from after the last one that this disk has
 * sent. The managers know nothing of copies that were made without a leader. A full disk can fail to
 * record a snapshot, so the recorded one must still be here, and the reader's one must not.
 */
function isReaderAhead(
  { volumeId, epoch, sentWallMs }: Marker,
  own: readonly Snapshot[],
  offered: readonly Snapshot[],
): boolean {
  const isOfCopy = (each: Snapshot): boolean => each.volumeId === volumeId && each.epoch === epoch
  return (
    own.some((each) => isOfCopy(each) && each.takenMs === sentWallMs) &&
    offered.some(
      (each) =>
        isOfCopy(each) && each.takenMs > sentWallMs && own.every(({ name }) => name !== each.name),
    )
  )
}

async function forward(input: AsyncIterator<VolumeRead>, { io }: Program): Promise<void> {
  for (let next = await input.next(); next.done !== true; next = await input.next())
    await feed(io, next.value.data)
  io.end()
}
