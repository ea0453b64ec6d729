/**
 * The checkpoints of one volume on this node (docs/contributing/checkpoints.md). The file `chunks` has
 * slots, `sums` has a checksum for each, and every checkpoint is a manifest. Checkpoints share the
 * slots of unchanged chunks, but none depends on another one or on the block file.
 *
 * A slot is written only while no manifest names it, so a crash can damage no checkpoint.
 */
import {
  constants,
  type FileHandle,
  mkdir,
  open,
  readFile,
  rename,
  rm,
  stat,
  writeFile,
} from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { MIB } from '../../../lib/amount.ts'
import { refusal } from '../../../lib/errors.ts'
import { KeyedLock } from '../../../lib/io/keyed-lock.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { HeldCheckpoint } from '../../../proto/gen/checkpoints.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { Extent } from '../blocks/bitmap-reader.ts'
import { listEntries, syncFolders } from '../commands.ts'
import { CHUNK_BYTES, chunkAt, isZero, listRuns, type ReadChunks } from './chunks.ts'
import type { Share } from './eviction.ts'
import { readManifest, writeManifest } from './manifest.ts'
import { punchHoles } from './remote-file.ts'

/** An open checkpoint stays readable even if it is deleted. */
export type Image = AsyncDisposable & {
  readonly id: string
  readonly sizeBytes: number
  /** Two checkpoints have the same chunk wherever they have the same slot. */
  readonly slots: Uint32Array
  /** Throws `data-loss` if a chunk is damaged. */
  readonly read: ReadChunks
  readonly readUnchecked: ReadChunks
  /** Returns the chunks in `data` that do not have the checksum of the checkpoint's. */
  readonly listUnlike: (chunks: readonly number[], data: Uint8Array) => Promise<readonly number[]>
}

export type Writer = AsyncDisposable & {
  put(chunks: readonly number[], data: Uint8Array): Promise<void>
  commit(): Promise<void>
}

/** `pinned` checkpoints never give way to other files, and `kept` ones do so last. */
type List = 'pinned' | 'kept'

type Files = AsyncDisposable & Record<'chunks' | 'sums', FileHandle>

const MANIFEST = /^([\da-z]{12})\.(\d+)$/
/** This file names the chunks in which the mirror differs from a checkpoint (`rewind.ts`). */
export const STALE = 'stale'
const SUM_BYTES = 4
const STAT_BLOCK_BYTES = 512
/** Unsynced data would make the disk slow for the volume's own flushes. */
const UNSYNCED_BYTES_MAX = 32 * MIB

export class History {
  readonly folder: string
  readonly #programs: Programs
  /** Slots are neither taken nor freed by two parties at once. */
  readonly #lock = new KeyedLock()
  /** The slots of the open checkpoints, and of the one that is being written. */
  readonly #inUse = new Set<Uint32Array>()
  readonly #onLost: (ids: readonly string[]) => void
  #shares: { readonly key: string; readonly shares: readonly Share[] } | undefined

  /** `onLost` gets the checkpoints that are deleted without an order. */
  constructor(programs: Programs, folder: string, onLost: (ids: readonly string[]) => void) {
    this.#onLost = onLost
    this.#programs = programs
    this.folder = folder
  }

  /** Returns the checkpoints, oldest first. */
  async list(): Promise<readonly HeldCheckpoint[]> {
    return (await listEntries(this.folder)).toSorted().flatMap((entry) => {
      const [, id, size] = MANIFEST.exec(entry) ?? []
      return id === undefined ? [] : [{ id, sizeBytes: Number(size) }]
    })
  }

  async measure(): Promise<number> {
    const found = await stat(join(this.folder, 'chunks')).catch(ignoreMissing)
    return (found?.blocks ?? 0) * STAT_BLOCK_BYTES
  }

  async readList(list: List): Promise<readonly string[]> {
    const text = await readFile(join(this.folder, list), 'utf8').catch(ignoreMissing)
    return text?.split(' ') ?? []
  }

  /** The lists are on the disk, because they count before a new daemon has any order. */
  async writeList(list: List, ids: readonly string[]): Promise<void> {
    const path = join(this.folder, list)
    if (String(await this.readList(list)) === String(ids)) return
    if (ids.length === 0) return rm(path, { force: true })
    await mkdir(this.folder, { recursive: true, mode: 0o700 })
    // A full disk must not leave an empty list.
    await writeFile(`${path}.new`, ids.join(' '), { flush: true })
    await rename(`${path}.new`, path)
    await syncFolders(this.folder)
  }

  /** Returns undefined if the node lacks this checkpoint. */
  open(id: string): Promise<Image | undefined> {
    return this.#lock.run('slots', async () => {
      const held = (await this.list()).find((each) => each.id === id)
      const runs = held && (await this.#readRuns(held))
      if (held === undefined || runs === undefined) return undefined
      const slots = new Uint32Array(held.sizeBytes / CHUNK_BYTES)
      for (const { chunk, slot, count } of runs)
        for (let at = 0; at < count; at++) slots[chunk + at] = slot + at
      const files = await this.#openFiles()
      this.#inUse.add(slots)
      return {
        ...held,
        slots,
        read: (chunks) => this.#read(files, slots, chunks, true),
        readUnchecked: (chunks) => this.#read(files, slots, chunks, false),
        listUnlike: (chunks, data) => listUnlike(files, slots, chunks, data),
        [Symbol.asyncDispose]: async () => {
          this.#inUse.delete(slots)
          await files[Symbol.asyncDispose]()
        },
      }
    })
  }

  /** Begins a checkpoint that equals `base`, or is empty. Only one may be written at a time. */
  async write(held: HeldCheckpoint, base: Image | undefined): Promise<Writer> {
    const slots = new Uint32Array(held.sizeBytes / CHUNK_BYTES)
    slots.set(base?.slots.subarray(0, slots.length) ?? [])
    const [files, used] = await this.#lock.run('slots', async () => {
      await mkdir(this.folder, { recursive: true, mode: 0o700 })
      const found = [await this.#openFiles(), await this.#markUsed()] as const
      this.#inUse.add(slots)
      return found
    })
    let [next, unsyncedBytes, isCommitted] = [1, 0, false]
    const takeSlot = (): number => {
      while (used[next] === 1) next++
      return next++
    }
    const put = async (chunks: readonly number[], data: Uint8Array): Promise<void> => {
      if (
        data.length !== chunks.length * CHUNK_BYTES ||
        chunks.some((each) => each >= slots.length)
      )
        throw refusal('the chunks of a checkpoint do not match its size')
      const parts = chunks.map((chunk, at) => ({ chunk, data: chunkAt(data, at) }))
      const filled = parts.filter((part) => !isZero(part.data))
      for (const { chunk } of parts) slots[chunk] = 0
      for (const { chunk } of filled) slots[chunk] = takeSlot()
      for (const { at, first, count } of listRuns(filled.map(({ chunk }) => slots[chunk] ?? 0))) {
        const run = filled.slice(at, at + count).map((part) => part.data)
        const sums = Buffer.alloc(count * SUM_BYTES)
        for (const [index, each] of run.entries())
          sums.writeUInt32LE(crc32(each), index * SUM_BYTES)
        await Promise.all([
          writeWhole(files.chunks, run, first * CHUNK_BYTES),
          writeWhole(files.sums, [sums], first * SUM_BYTES),
        ])
      }
      unsyncedBytes += filled.length * CHUNK_BYTES
    }
    return {
      put: async (chunks, data) => {
        await this.#lock.run('slots', () => put(chunks, data))
        if (unsyncedBytes < UNSYNCED_BYTES_MAX) return
        unsyncedBytes = 0
        await files.chunks.datasync()
      },
      commit: async () => {
        await Promise.all([files.chunks.datasync(), files.sums.datasync()])
        await writeManifest(this.#pathOf(held), slots)
        isCommitted = true
      },
      [Symbol.asyncDispose]: () =>
        this.#lock.run('slots', async () => {
          this.#inUse.delete(slots)
          await files[Symbol.asyncDispose]()
          if (!isCommitted) await this.#free()
        }),
    }
  }

  /** Deletes these checkpoints, and gives the disk all slots back that nothing needs. */
  drop(ids: readonly string[]): Promise<void> {
    return this.#lock.run('slots', async () => {
      const doomed = (await this.list()).filter(({ id }) => ids.includes(id))
      for (const held of doomed) await rm(this.#pathOf(held))
      if (doomed.length > 0) await syncFolders(this.folder)
      await this.#free()
    })
  }

  /** Like `drop`, but the managers have not ordered it. */
  async lose(ids: readonly string[]): Promise<void> {
    try {
      await this.drop(ids)
    } finally {
      if (ids.length > 0) this.#onLost(ids)
    }
  }

  /** Says which checkpoints share how much room. A disk that stays short asks for this each second. */
  listShares(): Promise<{ readonly ids: readonly string[]; readonly shares: readonly Share[] }> {
    return this.#lock.run('slots', async () => {
      const held = await this.list()
      const ids = held.map(({ id }) => id)
      const key = `${ids} ${await this.measure()}`
      if (this.#shares?.key !== key) this.#shares = { key, shares: await this.#countShares(held) }
      return { ids, shares: this.#shares.shares }
    })
  }

  /** Each manifest splits the groups of slots into those that it names and the rest. */
  async #countShares(held: readonly HeldCheckpoint[]): Promise<readonly Share[]> {
    const groupOf = new Uint32Array(await this.#countSlots())
    const owners = [0n]
    for (const [at, each] of held.entries()) {
      const splits: number[] = []
      for (const { slot: first, count } of (await this.#readRuns(each)) ?? [])
        for (let slot = first; slot < first + count; slot++) {
          const group = groupOf[slot] ?? 0
          splits[group] ??= owners.push((owners[group] ?? 0n) | (1n << BigInt(at))) - 1
          groupOf[slot] = splits[group]
        }
    }
    const counts = new Uint32Array(owners.length)
    for (const group of groupOf) counts[group] = (counts[group] ?? 0) + 1
    return owners
      .map((each, group) => ({ owners: each, bytes: (counts[group] ?? 0) * CHUNK_BYTES }))
      .filter((share) => share.owners !== 0n && share.bytes > 0)
  }

  async #countSlots(): Promise<number> {
    const { size = 0 } = (await stat(join(this.folder, 'chunks')).catch(ignoreMissing)) ?? {}
    return Math.ceil(size / CHUNK_BYTES)
  }

  async #free(): Promise<void> {
    const path = join(this.folder, 'chunks')
    const used = await this.#markUsed()
    if (this.#inUse.size === 0 && (await this.list()).length === 0) {
      for (const name of ['chunks', 'sums', STALE])
        await rm(join(this.folder, name), { force: true })
      return
    }
    const holes: Extent[] = []
    for (let start = used.indexOf(0); start >= 0;) {
      const end = used.indexOf(1, start)
      holes.push({ start: start * CHUNK_BYTES, end: (end < 0 ? used.length : end) * CHUNK_BYTES })
      start = end < 0 ? -1 : used.indexOf(0, end)
    }
    if (holes.length === 0) return
    await punchHoles(this.#programs, path, holes)
  }

  /** Returns 1 for each slot that a checkpoint needs. */
  async #markUsed(): Promise<Uint8Array> {
    const used = new Uint8Array(await this.#countSlots()).fill(1, 0, 1)
    for (const held of await this.list())
      for (const { slot, count } of (await this.#readRuns(held)) ?? [])
        used.fill(1, slot, slot + count)
    for (const slots of this.#inUse) for (const slot of slots) used[slot] = 1
    return used
  }

  /** A damaged manifest is deleted. The managers then fetch the checkpoint from the other node. */
  async #readRuns(held: HeldCheckpoint): ReturnType<typeof readManifest> {
    const runs = await readManifest(this.#pathOf(held))
    if (runs !== undefined) return runs
    await rm(this.#pathOf(held))
    this.#onLost([held.id])
    return undefined
  }

  async #read(
    files: Files,
    slots: Uint32Array,
    chunks: readonly number[],
    isChecked: boolean,
  ): Promise<Buffer> {
    const data = Buffer.alloc(chunks.length * CHUNK_BYTES)
    const wanted = chunks.map((chunk) => slots[chunk] || Number.NaN)
    for (const { at, first, count } of listRuns(wanted).filter(({ first }) => first > 0)) {
      const sums = Buffer.alloc(count * SUM_BYTES)
      await Promise.all([
        files.chunks.read(data, at * CHUNK_BYTES, count * CHUNK_BYTES, first * CHUNK_BYTES),
        isChecked && files.sums.read(sums, 0, sums.length, first * SUM_BYTES),
      ])
      for (let index = 0; isChecked && index < count; index++)
        if (crc32(chunkAt(data, at + index)) !== sums.readUInt32LE(index * SUM_BYTES))
          await this.#giveUp(first + index)
    }
    return data
  }

  /** Deletes the checkpoints that need a damaged slot, so that they are fetched again. */
  async #giveUp(damaged: number): Promise<never> {
    const ids: string[] = []
    for (const held of await this.list())
      for (const { slot, count } of (await readManifest(this.#pathOf(held))) ?? [])
        if (slot <= damaged && damaged < slot + count) ids.push(held.id)
    await this.lose(ids)
    throw refusal(
      "the checkpoint is damaged on this node's disk: try again in a minute, when it has come from the other node",
      'data-loss',
    )
  }

  async #openFiles(): Promise<Files> {
    const openFile = (name: string): Promise<FileHandle> =>
      open(join(this.folder, name), constants.O_RDWR | constants.O_CREAT, 0o600)
    const [chunks, sums] = [await openFile('chunks'), await openFile('sums')]
    const close = async (): Promise<void> =>
      void (await Promise.all([chunks.close(), sums.close()]))
    return { chunks, sums, [Symbol.asyncDispose]: close }
  }

  #pathOf({ id, sizeBytes }: HeldCheckpoint): string {
    return join(this.folder, `${id}.${sizeBytes}`)
  }
}

async function listUnlike(
  files: Files,
  slots: Uint32Array,
  chunks: readonly number[],
  data: Uint8Array,
): Promise<readonly number[]> {
  const sums = Buffer.alloc(chunks.length * SUM_BYTES)
  const runs = listRuns(chunks.map((chunk) => slots[chunk] || Number.NaN))
  for (const { at, first, count } of runs.filter(({ first }) => first > 0))
    await files.sums.read(sums, at * SUM_BYTES, count * SUM_BYTES, first * SUM_BYTES)
  return chunks.filter((chunk, at) =>
    slots[chunk]
      ? crc32(chunkAt(data, at)) !== sums.readUInt32LE(at * SUM_BYTES)
      : !isZero(chunkAt(data, at)),
  )
}

async function writeWhole(
  file: FileHandle,
  parts: readonly Uint8Array[],
  at: number,
): Promise<void> {
  const { bytesWritten } = await file.writev(parts, at)
  if (bytesWritten < parts.reduce((sum, { length }) => sum + length, 0))
    throw refusal("the node's disk is full", 'resource-exhausted')
}
