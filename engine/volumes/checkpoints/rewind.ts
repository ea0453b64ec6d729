/**
 * Makes a block file equal to a checkpoint. The first write replaces the superblock of the file system
 * with a note that names the checkpoint, and the last write brings that sector back. So a file that is
 * half-way cannot be mounted, and the note reaches the mirror like any other write. Whichever node
 * mounts the file next finishes the work from its own checkpoints.
 *
 * A chunk that nobody has written may still be damaged. So both sides compare their whole files while
 * the tasks still run, and the home also writes the chunks that differ only on the mirror.
 */
import { readFile, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { refusal } from '../../../lib/errors.ts'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import { type BlockFile, writeNote } from '../blocks/block-file.ts'
import type { BlockMount } from '../blocks/block-mount.ts'
import { isUnreadable } from '../blocks/catch-up.ts'
import { DirectFile } from '../blocks/direct-file.ts'
import { SECTOR_BYTES } from '../blocks/monitor.ts'
import { openBase, toReader } from './capture.ts'
import { CHUNK_BYTES, chunkAt, countBytes, listBatches, listRuns } from './chunks.ts'
import type { Histories } from './histories.ts'
import { type History, type Image, STALE } from './history.ts'
import { RemoteFile } from './remote-file.ts'

export type Target = {
  readonly history: History
  readonly volumeId: string
  readonly image: Image
  readonly file: BlockFile
  /** The last result of `findStale` for this file. Without it, all chunks are compared. */
  readonly staleBits?: Uint8Array | undefined
}

type Device = Pick<DirectFile, 'write' | 'sync'>
type ChunkTest = (chunk: number) => boolean
type Progress = Pick<JobOptions, 'onProgress'>

const NOTE = /^tsswarm rewinds ([\w-]+) to ([\da-z]{12})\n/

/** Throws if any chunk of the checkpoint is damaged. */
export async function verifyImage(image: Image, { signal, onProgress }: JobOptions): Promise<void> {
  const isFilled = (chunk: number): boolean => image.slots[chunk] !== 0
  const totalBytes = countBytes(image.slots.length, isFilled)
  let bytes = 0
  for (const chunks of listBatches(image.slots.length, isFilled)) {
    signal.throwIfAborted()
    bytes += (await image.read(chunks)).length
    onProgress({ bytes, totalBytes })
  }
}

async function requireFit(image: Image, file: BlockFile): Promise<void> {
  if ((await stat(file.path)).size < image.sizeBytes)
    throw refusal('the volume is smaller than its checkpoint', 'failed-precondition')
}

/**
 * Returns a bit for each chunk, which is set if the file differs from the checkpoint.
 * Writes may go on, because they change both sides alike, and the home knows them.
 */
export async function findStale(
  image: Image,
  file: BlockFile,
  { signal, onProgress }: JobOptions,
): Promise<Uint8Array> {
  await requireFit(image, file)
  await using direct = await DirectFile.open(file.path, 'read')
  const bits = new Uint8Array(Math.ceil(image.slots.length / 8))
  let bytes = 0
  for (const chunks of listBatches(image.slots.length, () => true)) {
    signal.throwIfAborted()
    const data = await readPresent(direct, chunks)
    for (const chunk of data ? await image.listUnlike(chunks, data) : chunks)
      bits[chunk >> 3] = (bits[chunk >> 3] ?? 0) | (1 << (chunk & 7))
    bytes += chunks.length * CHUNK_BYTES
    onProgress({ bytes, totalBytes: image.sizeBytes })
  }
  return bits
}

/** The home's side. Keeps the mirror's result for the rewind. */
export function writeStale(history: History, id: string, bits: Uint8Array): Promise<void> {
  const data = Buffer.concat([Buffer.from(id), bits])
  return writeFile(join(history.folder, STALE), data, { mode: 0o600, flush: true })
}

/** Writes through the front, so the mirror stays complete. Once it writes, it cannot be cancelled. */
export function rewindMounted(
  programs: Programs,
  target: Target,
  mount: BlockMount,
  options: JobOptions,
): Promise<void> {
  return mount.rewrite(async (path, watch) => {
    await using remote = await RemoteFile.open(programs, path, 'write')
    const device: Device = {
      write: (at, data) => watch(remote.write(at, data)),
      sync: () => watch(remote.sync()),
    }
    const mayDiffer = await watch(findCandidates(target, mount))
    const isStale = await readStale(target)
    options.signal.throwIfAborted()
    await writeImage(target, device, { mayDiffer, isStale }, options)
    await rm(join(target.history.folder, STALE), { force: true })
  })
}

/** Finishes an interrupted rewind of a file that is not mounted. */
export async function finishRewind(histories: Histories, file: BlockFile): Promise<void> {
  await using direct = await DirectFile.open(file.path, 'write')
  const head = await direct.read(0, SECTOR_BYTES)
  const [, volumeId, id] = NOTE.exec(head.toString('latin1')) ?? []
  if (volumeId === undefined || id === undefined) return
  const history = histories.of(volumeId)
  await using image = await history.open(id)
  if (image === undefined)
    throw refusal(
      `volume ${file.name} was going back to checkpoint ${id}, which this node lacks: restore it with 'tsswarm volume restore ${file.name} --replace'`,
      'failed-precondition',
    )
  await writeNote(file, 'twin', '')
  const tests = { mayDiffer: () => true, isStale: () => false }
  await writeImage({ history, volumeId, image, file }, direct, tests, {
    onProgress: () => undefined,
  })
}

async function readStale({ history, image }: Target): Promise<ChunkTest> {
  const data = await readFile(join(history.folder, STALE)).catch(ignoreMissing)
  const { length } = image.id
  if (data?.toString('latin1', 0, length) !== image.id) return () => false
  const bits = data.subarray(length)
  return (chunk) => hasBit(bits, chunk)
}

function hasBit(bits: Uint8Array, chunk: number): boolean {
  return ((bits[chunk >> 3] ?? 0) & (1 << (chunk & 7))) !== 0
}

/** Returns a test for the chunks in which the file may differ from the checkpoint. */
async function findCandidates(
  { history, image, staleBits }: Target,
  mount: BlockMount,
): Promise<ChunkTest> {
  const base = await openBase(history, mount, image.slots.length)
  await using present = base.image
  const { isChanged } = base
  if (present === undefined || isChanged === undefined || staleBits === undefined) return () => true
  return (chunk) =>
    hasBit(staleBits, chunk) ||
    isChanged(chunk) ||
    (present.slots[chunk] ?? 0) !== image.slots[chunk]
}

async function writeImage(
  { volumeId, image, file }: Target,
  device: Device,
  { mayDiffer, isStale }: Record<'mayDiffer' | 'isStale', ChunkTest>,
  { onProgress }: Progress,
): Promise<void> {
  const count = image.slots.length
  const first = await image.read([0])
  await using direct = await DirectFile.open(file.path, 'read')
  const note = Buffer.alloc(SECTOR_BYTES)
  note.write(`tsswarm rewinds ${volumeId} to ${image.id}\n`)
  await device.write(0, note)
  await device.sync()
  const written = new Uint8Array(count)
  const isWanted = (chunk: number): boolean => chunk > 0 && (isStale(chunk) || mayDiffer(chunk))
  const totalBytes = countBytes(count, isWanted)
  let bytes = 0
  for (const chunks of listBatches(count, isWanted)) {
    const [wanted, present] = await Promise.all([image.read(chunks), readPresent(direct, chunks)])
    const due = chunks.map((chunk, at) =>
      present === undefined ||
      isStale(chunk) ||
      Buffer.compare(chunkAt(wanted, at), chunkAt(present, at))
        ? chunk
        : Number.NaN,
    )
    for (const run of listRuns(due).filter((each) => each.first > 0)) {
      const data = wanted.subarray(run.at * CHUNK_BYTES, (run.at + run.count) * CHUNK_BYTES)
      await device.write(run.first * CHUNK_BYTES, data)
      written.fill(1, run.first, run.first + run.count)
    }
    bytes += wanted.length
    onProgress({ bytes, totalBytes })
  }
  await device.write(SECTOR_BYTES, first.subarray(SECTOR_BYTES))
  await device.sync()
  // The note stays until this has passed, so that wrong data cannot be mounted.
  for (const chunks of listBatches(count, (chunk) => written[chunk] === 1))
    await requireLike(image, direct, chunks)
  await device.write(0, first.subarray(0, SECTOR_BYTES))
  await device.sync()
  await requireLike(image, direct, [0])
}

async function requireLike(
  image: Image,
  direct: DirectFile,
  chunks: readonly number[],
): Promise<void> {
  const [wrong] = await image.listUnlike(chunks, await toReader(direct)(chunks))
  if (wrong !== undefined)
    throw refusal(
      `the node's disk does not return what was written near byte ${wrong * CHUNK_BYTES} of the volume: check that disk`,
      'data-loss',
    )
}

/** Returns undefined if the disk cannot read these chunks. A write can cure that. */
function readPresent(direct: DirectFile, chunks: readonly number[]): Promise<Buffer | undefined> {
  return toReader(direct)(chunks).catch((error: unknown) => {
    if (isUnreadable(error)) return undefined
    throw error
  })
}
