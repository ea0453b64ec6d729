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
import { findShownRecord, newBlankRecord } from '../volume-record.ts'
import type { VolumeStore } from '../volume-store.ts'
import { type Commands, measureDiskUse, newFailure, readSpace, syncFileSystem } from './commands.ts'
import { type LiveCopies, type LiveCopy, refuseWriters } from './live-copies.ts'
import type { Pool, Pools } from './pools.ts'
import { deleteSnapshots, listSnapshots, type Snapshot, takeSnapshot } from './snapshots.ts'
import { btrfsSender, feed, isRsyncDone, rsyncSender } from './transfer-programs.ts'

export type SenderOptions = {
  readonly host: Commands
  readonly programs: Programs
  readonly store: VolumeStore
  readonly pools: Pools
  readonly live: LiveCopies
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
}

type Plan = { readonly argv: readonly string[]; readonly offer: Partial<VolumeOffer> }

const READER_WAIT_MS = 10_000
/** With less free room than this, the snapshots that no transfer has used lately are deleted. */
const LOW_RATIO = 0.1
const IDLE_MS = 2 * MINUTE_MS
/** With less than this, all snapshots that no transfer uses now are deleted. */
const CRITICAL_RATIO = 0.03

export class Sender {
  readonly #options: SenderOptions
  readonly #transfers = new Set<Transfer>()
  readonly #changes = new EventEmitter().setMaxListeners(0)
  /** When each snapshot was last sent, or first seen. */
  readonly #usedMs = new Map<string, number>()
  #homes: readonly VolumeHome[] = []

  constructor(options: SenderOptions) {
    this.#options = options
  }

  setHomes(homes: readonly VolumeHome[]): void {
    this.#homes = homes
    for (const transfer of this.#transfers)
      if (this.#findHome(transfer) === undefined) transfer.abort.abort()
    const kept = homes.flatMap(({ keepSnapshots }) => keepSnapshots)
    for (const jobId of this.#usedMs.keys()) if (!kept.includes(jobId)) this.#usedMs.delete(jobId)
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
    const transfer: Transfer = { nodeId, wish, abort: new AbortController(), snapshots: [] }
    const home = await this.#awaitHome(transfer, signal)
    // A reader that has restarted may have left a transfer behind.
    for (const other of this.#transfers) if (other.wish.jobId === wish.jobId) other.abort.abort()
    this.#transfers.add(transfer)
    try {
      yield* this.#send(home, transfer, input, AbortSignal.any([signal, transfer.abort.signal]))
    } finally {
      this.#transfers.delete(transfer)
      if (wish.wantsSnapshot) this.#usedMs.set(wish.jobId, performance.now())
    }
  }

  /**
   * Deletes snapshots if the volume runs out of room. A snapshot holds on to deleted data, so a
   * standby that is away would fill its source. That standby gets a full copy when it returns.
   */
  async relieve({ id, name }: VolumeHome): Promise<void> {
    const { pools, store, log } = this.#options
    const pool = (await pools.findSubvolume(store.folderOf(name)))?.pool
    const snapshots = pool === undefined ? [] : await listSnapshots([pool], id)
    if (pool === undefined || snapshots.length === 0) return
    const { freeBytes, totalBytes } = await readSpace(pool.root)
    const nowMs = performance.now()
    const dropped = snapshots.filter(({ jobId }) => {
      const usedMs = this.#usedMs.get(jobId) ?? nowMs
      this.#usedMs.set(jobId, usedMs)
      return freeBytes < totalBytes * (nowMs - usedMs > IDLE_MS ? LOW_RATIO : CRITICAL_RATIO)
    })
    if (await this.#drop(pool, dropped))
      log.warn({ volume: name, freeBytes }, 'deleted snapshots, because the volume is nearly full')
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
    const { argv, offer } = wantsSnapshot
      ? await this.#planSnapshot(home, live, transfer)
      : await this.#planFiles(live, transfer.wish)
    const record = (await findShownRecord(live.folder)) ?? newBlankRecord()
    const { labels, createdMs: createdWallMs, awaitsLabels = false } = record
    const whole = { ...emptyVolumeOffer, ...offer, labels, createdWallMs, awaitsLabels }
    yield { ...emptyVolumePart, offer: whole }
    const program = await programs.start(argv, { signal })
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
        throw newFailure(`${argv[0]} at the volume's home`, exit.code, exit.stderr)
      signal.throwIfAborted()
    } finally {
      transfer.abort.abort()
      await program.ended
    }
    // Somebody may have started a container during the copy.
    if (isFinal) await refuseWriters(store, home.name)
    yield { ...emptyVolumePart, isLast: true }
  }

  async #planFiles({ data }: LiveCopy, { isFinal, wantsTotal }: VolumeWish): Promise<Plan> {
    const totalBytes = wantsTotal ? await measureDiskUse(this.#options.host, data) : 0
    return { argv: rsyncSender(data, isFinal), offer: { totalBytes } }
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
    const all = await listSnapshots([pool], home.id)
    // The list is read after the snapshots, so it knows every job that has taken one of them.
    const kept = this.#findHome(transfer)?.keepSnapshots
    const isKept = ({ jobId }: Snapshot): boolean => kept?.includes(jobId) ?? true
    const parent = all.find((each) => isKept(each) && wish.snapshots.includes(each.name))
    const name = `${home.id}.${home.epoch}.${Date.now()}.${wish.jobId}`
    transfer.snapshots.push(name, parent?.name ?? '')
    if (wish.isFinal) await syncFileSystem(host, subvolume.path)
    else
      await this.#drop(
        pool,
        all.filter((each) => !isKept(each)),
      )
    const path = await takeSnapshot(host, subvolume, name)
    const offer = {
      snapshot: name,
      parent: parent?.name ?? '',
      totalBytes: parent === undefined ? await measureDiskUse(host, path) : 0,
      capacityBytes: pool.image === undefined ? 0 : (await stat(pool.image)).size,
    }
    return { argv: btrfsSender(path, parent?.path), offer }
  }

  /** Deletes the snapshots that no transfer uses. Returns whether there were any. */
  async #drop(pool: Pool, snapshots: readonly Snapshot[]): Promise<boolean> {
    const used = [...this.#transfers].flatMap((transfer) => transfer.snapshots)
    const names = snapshots.map(({ name }) => name).filter((name) => !used.includes(name))
    await deleteSnapshots(this.#options.host, pool, (name) => names.includes(name))
    return names.length > 0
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

async function forward(input: AsyncIterator<VolumeRead>, { io }: Program): Promise<void> {
  for (let next = await input.next(); next.done !== true; next = await input.next())
    await feed(io, next.value.data)
  io.end()
}
