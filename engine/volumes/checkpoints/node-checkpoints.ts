/** Carries out the orders about checkpoints (`proto/checkpoints.proto`), and serves their readers. */
import { EventEmitter, once } from 'node:events'
import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { messageOf, refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { Turns } from '../../../lib/io/turns.ts'
import {
  type CheckpointOrder,
  type CheckpointReader,
  type CheckpointResult,
  emptyCheckpointResult,
} from '../../../proto/gen/checkpoints.ts'
import type { VolumePart, VolumeWish } from '../../../proto/gen/volume-streams.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import { CHECKPOINT_ID } from '../../../rules/data/checkpoints.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import type { BlockFile } from '../blocks/block-file.ts'
import type { BlockFiles } from '../blocks/block-files.ts'
import { BlockMount, type WatchRequest } from '../blocks/block-mount.ts'
import { type Commands, listEntries } from '../commands.ts'
import type { VolumeStore } from '../volume-store.ts'
import { Capture } from './capture.ts'
import { CHUNK_BYTES } from './chunks.ts'
import { dropScratch, type Extraction, extract } from './extract.ts'
import { Histories, type HistoriesOptions } from './histories.ts'
import type { History, Image } from './history.ts'
import { dropInstant, hasInstant } from './instant.ts'
import type { MenderOptions } from './mend.ts'
import { findStale, finishRewind, rewindMounted, verifyImage, writeStale } from './rewind.ts'
import { type Fetch, fetchCheckpoint, type Source, sendCheckpoint } from './transfer.ts'
import { thaw } from './write-hold.ts'

export type NodeCheckpointsOptions = HistoriesOptions & {
  readonly host: Commands
  readonly store: VolumeStore
  readonly blocks: BlockFiles
  /** How long a reader waits for this node to get its orders too. */
  readonly readerWaitMs?: number
  /** Mounts the copy that the order names, and returns its file. */
  readonly openFile: (order: VolumeOrder) => Promise<BlockFile>
  /** Tells the home where this node's mirror differs from the checkpoint, if it has a complete one. */
  readonly verifyMirror: (volumeId: string, image: Image, options: VerifyOptions) => Promise<void>
  /** Throws if a running container uses the volume. */
  readonly refuseWriters: (name: string) => Promise<void>
  readonly connect: (
    order: VolumeOrder,
    wish: Parameters<Fetch['connect']>[0],
    signal: AbortSignal,
  ) => Source
}

/** `isRead` says that this rewind has had an earlier check on this node. */
export type VerifyOptions = JobOptions & { readonly isRead: boolean }

type Verified = {
  readonly id: string
  readonly epoch: number
  readonly isEarly: boolean
  staleBits?: Uint8Array | undefined
}
type Begun = { readonly capture: Capture; readonly abort: AbortController; timer?: NodeJS.Timeout }

/** A checkpoint whose next step does not come in this time is given up. */
const STEP_MS = 45_000
const READER_WAIT_MS = 10_000
/** Each save or fetch has up to 30 MB of buffers, and all volumes of a stack are due at once. */
const AT_ONCE = 2
const TURN_MS = 5_000
const IDLE_POLL_MS = 200

export class NodeCheckpoints {
  readonly #options: NodeCheckpointsOptions
  readonly #histories: Histories
  /** The checkpoints that are being made, by the volume's id. */
  readonly #begun = new Map<string, Begun>()
  /** The removals of what the last daemon has left, by the volume's name. */
  readonly #cleanings = new Map<string, Promise<void>>()
  /** The last check for each volume's rewind, by the volume's id. */
  readonly #verified = new Map<string, Verified>()
  readonly #lock = new KeyedLock()
  readonly #saves = new Turns(AT_ONCE, TURN_MS)
  readonly #fetches = new Turns(AT_ONCE, TURN_MS)
  readonly #changes = new EventEmitter().setMaxListeners(0)
  #readers: readonly CheckpointReader[] = []

  constructor(options: NodeCheckpointsOptions) {
    this.#options = options
    this.#histories = new Histories(options)
  }

  setReaders(readers: readonly CheckpointReader[]): void {
    this.#readers = readers
    this.#changes.emit('readers')
  }

  /** A failure is part of the result, because the managers need the list in that case too. */
  run(order: VolumeOrder, options: JobOptions): Promise<CheckpointResult> {
    return this.#lock.run(order.volumeId, async () => {
      const history = this.#histories.of(order.volumeId)
      const result = await this.#run(order, options).catch(async (error: unknown) => {
        await this.#end(order.volumeId)
        return { error: messageOf(error) }
      })
      // Writes wait for this report.
      if (order.checkpoint?.step !== 'hold') await this.#tidy(history, order.checkpoint?.keptIds)
      const [storedBytes, held] = [await history.measure(), await history.list()]
      return { ...emptyCheckpointResult, ...result, held, storedBytes, isListed: true }
    })
  }

  async *serve(
    nodeId: string,
    wish: VolumeWish,
    signal: AbortSignal,
  ): AsyncGenerator<VolumePart, void> {
    const isNamed = (): boolean =>
      this.#readers.some(
        (each) =>
          each.nodeId === nodeId && each.jobId === wish.jobId && each.volumeId === wish.volumeId,
      )
    const late = AbortSignal.any([
      signal,
      AbortSignal.timeout(this.#options.readerWaitMs ?? READER_WAIT_MS),
    ])
    while (!isNamed() && !late.aborted)
      await once(this.#changes, 'readers', { signal: late }).catch(() => undefined)
    if (!isNamed())
      throw refusal(
        `this node has no order to send a checkpoint to node ${nodeId}`,
        'permission-denied',
      )
    yield* sendCheckpoint(this.#histories.of(wish.volumeId), wish, signal)
  }

  /** Copies the files for a `restore` job that names a checkpoint. Returns their size. */
  async extract(
    { checkpointVolumeId, snapshot, volumeId, name }: VolumeOrder,
    provideFolder: Extraction['provideFolder'],
    options: JobOptions,
  ): Promise<number> {
    await using image = await this.#open(checkpointVolumeId, snapshot)
    const scratch = join(this.#options.directory, 'extracts', volumeId)
    return await extract({ ...this.#options, image, name, scratch, provideFolder }, options)
  }

  finishRewind(file: BlockFile): Promise<void> {
    return finishRewind(this.#histories, file)
  }

  /** Keeps the chunks in which the mirror differs from a checkpoint, for the rewind to it. */
  async noteStale(volumeId: string, id: string, bits: Uint8Array): Promise<void> {
    await using _image = await this.#open(volumeId, id)
    await writeStale(this.#histories.of(volumeId), id, bits)
  }

  /** Returns what it takes to judge and repair the blocks of a mounted file. */
  async prepareRepairs(
    volumeId: string,
    file: BlockFile,
    watch: WatchRequest,
  ): Promise<MenderOptions> {
    const { programs, host, log } = this.#options
    return {
      programs,
      file,
      watch,
      history: this.#histories.of(volumeId),
      mount: new BlockMount(host, file),
      count: (await stat(file.path)).size / CHUNK_BYTES,
      whenIdle: (work) => this.#whenIdle(volumeId, work),
      onMended: (offset) =>
        log.warn({ volume: file.name, offset }, 'repaired a damaged block from a checkpoint'),
    }
  }

  /** Gives up the checkpoint that is being made, because its file is about to grow. */
  async interrupt(volumeId: string): Promise<void> {
    const begun = this.#begun.get(volumeId)
    if (begun === undefined) return
    begun.abort.abort(refusal('the volume had to grow', 'aborted'))
    await this.#lock.run(volumeId, () => this.#end(volumeId))
  }

  /** Removes what the last daemon has left. */
  async clean(): Promise<void> {
    const { host, blocks, directory } = this.#options
    for (const name of await blocks.listNames())
      for (const file of await blocks.list(name)) {
        if (!(await hasInstant(file))) continue
        // These may wait for the end of a link, which needs this daemon.
        const cleaning = thaw(host, file)
          .then(() => dropInstant(host, file, new BlockMount(host, file).front))
          .catch((error: unknown) => this.#warn(error))
        this.#cleanings.set(name, cleaning)
      }
    for (const entry of await listEntries(join(directory, 'extracts')))
      await dropScratch(host, join(directory, 'extracts', entry))
    await this.#histories.update()
  }

  close(): void {
    this.#histories.close()
    for (const volumeId of this.#begun.keys()) void this.interrupt(volumeId)
  }

  async #run(order: VolumeOrder, options: JobOptions): Promise<Partial<CheckpointResult>> {
    const { volumeId, checkpoint } = order
    if (
      checkpoint === undefined ||
      (checkpoint.step !== 'tidy' && !CHECKPOINT_ID.test(checkpoint.checkpointId))
    )
      throw refusal('the order names no checkpoint')
    const { step, checkpointId: id, dropIds, pinnedIds, isAlone } = checkpoint
    const history = this.#histories.of(volumeId)
    if (step === 'hold') {
      await this.#getBegun(volumeId, id).capture.hold(isAlone)
      return {}
    }
    if (step === 'save') {
      const { capture, abort, timer } = this.#getBegun(volumeId, id)
      clearTimeout(timer)
      const wasHeld = await capture.release()
      const signal = AbortSignal.any([options.signal, abort.signal])
      await this.#saves.run(signal, () => capture.save({ ...options, signal }))
      await this.#end(volumeId)
      if (dropIds.length > 0) await history.drop(dropIds)
      return { isApart: !wasHeld && !isAlone }
    }
    await this.#cleanings.get(order.name)
    await this.#end(volumeId)
    await history.writeList('pinned', pinnedIds)
    // The node may have lost the volume during these waits, and the step would put its old copy back.
    options.signal.throwIfAborted()
    await this.#runAlone(order, checkpoint, options)
    if (dropIds.length > 0) await history.drop(dropIds)
    return {}
  }

  /** Carries out a step that needs nothing from an earlier one. */
  async #runAlone(
    order: VolumeOrder,
    { step, checkpointId: id, pinnedIds, keptIds = [], isEarly = false }: CheckpointOrder,
    options: JobOptions,
  ): Promise<void> {
    const { host, programs, store, openFile, refuseWriters, connect } = this.#options
    const { volumeId, name, epoch } = order
    const histories = this.#histories
    const history = histories.of(volumeId)
    const [isUrgent, isKept] = [pinnedIds.length > 0, keptIds.includes(id)]
    const common = { histories, history, id, isUrgent, isKept }
    if (step === 'tidy') return
    if (step === 'fetch')
      return this.#fetches.run(options.signal, () =>
        fetchCheckpoint(
          { ...common, connect: (wish) => connect(order, wish, options.signal) },
          options,
        ),
      )
    if (step === 'prepare')
      return this.#begin(
        volumeId,
        new Capture({ ...common, host, programs, file: await openFile(order) }),
      )
    await using image = await this.#open(volumeId, id)
    if (step === 'verify') return await this.#verify(order, image, isEarly, options)
    if (epoch === 0) return
    const file = await openFile(order)
    const verified = this.#verified.get(volumeId)
    this.#verified.delete(volumeId)
    const staleBits =
      verified?.id === id && verified.epoch === epoch ? verified.staleBits : undefined
    const [target, mount] = [
      { history, volumeId, image, file, staleBits },
      new BlockMount(host, file),
    ]
    await store.withLock(name, async (volume) => {
      await refuseWriters(name)
      options.signal.throwIfAborted()
      await rewindMounted(programs, target, mount, options)
      volume.changed()
    })
  }

  /** The stopped tasks need not wait for a second reading. */
  async #verify(
    order: VolumeOrder,
    image: Image,
    isEarly: boolean,
    options: JobOptions,
  ): Promise<void> {
    const { openFile, refuseWriters, verifyMirror, log } = this.#options
    const { volumeId, name, epoch } = order
    const last = this.#verified.get(volumeId)
    this.#verified.delete(volumeId)
    const isRead =
      !isEarly && last?.isEarly === true && last.id === image.id && last.epoch === epoch
    if (!isRead) await verifyImage(image, options)
    const verified: Verified = { id: image.id, epoch, isEarly }
    try {
      if (epoch === 0) await verifyMirror(volumeId, image, { ...options, isRead })
      else {
        const file = await openFile(order)
        if (!isEarly) await refuseWriters(name)
        verified.staleBits = (isRead && last.staleBits) || (await findStale(image, file, options))
      }
    } catch (error) {
      // A rewind that makes a new copy needs no file. One in place checks again.
      if (!isEarly) throw error
      log.debug({ volume: name, error }, 'could not compare a volume with its checkpoint')
    }
    this.#verified.set(volumeId, verified)
  }

  async #tidy(history: History, keptIds: readonly string[] = []): Promise<void> {
    const held = (await history.list()).map(({ id }) => id)
    const kept = keptIds.filter((id) => held.includes(id))
    await history
      .writeList('kept', kept)
      .catch((error: unknown) =>
        this.#options.log.warn({ error }, 'could not note which checkpoints give way last'),
      )
    await this.#histories.tidy(history)
  }

  async #whenIdle<T>(volumeId: string, work: () => Promise<T>): Promise<T> {
    for (; ; await delay(IDLE_POLL_MS)) {
      const done = await this.#lock.run(volumeId, async () =>
        this.#begun.has(volumeId) ? undefined : { result: await work() },
      )
      if (done !== undefined) return done.result
    }
  }

  async #begin(volumeId: string, capture: Capture): Promise<void> {
    const begun: Begun = { capture, abort: new AbortController() }
    this.#begun.set(volumeId, begun)
    await capture.prepare()
    begun.timer = setTimeout(() => void this.interrupt(volumeId), STEP_MS).unref()
  }

  #getBegun(volumeId: string, id: string): Begun {
    const begun = this.#begun.get(volumeId)
    if (begun?.capture.id === id) return begun
    throw refusal('the checkpoint was interrupted', 'aborted')
  }

  async #end(volumeId: string): Promise<void> {
    const begun = this.#begun.get(volumeId)
    clearTimeout(begun?.timer)
    this.#begun.delete(volumeId)
    await begun?.capture.end().catch((error: unknown) => this.#warn(error))
  }

  async #open(volumeId: string, id: string): Promise<Image> {
    const image = await this.#histories.of(volumeId).open(id)
    if (image !== undefined) return image
    throw refusal(
      `checkpoint ${id} is gone, probably for lack of room: choose another point`,
      'not-found',
    )
  }

  #warn(error: unknown): void {
    this.#options.log.warn({ error }, 'could not remove the instant of a checkpoint')
  }
}
