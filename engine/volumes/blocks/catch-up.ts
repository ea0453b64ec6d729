/**
 * Sends a mirror the blocks that it lacks. If the home knows what has changed (`changes.ts`), it sends
 * just that. Otherwise the mirror sends the hashes of each batch of blocks, and the home answers with
 * those that differ. Then it does not matter what a power cut has left behind.
 */
import { hash } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import { MIB } from '../../../lib/amount.ts'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'
import type { VolumePart, VolumeRead } from '../../../proto/gen/volume-streams.ts'
import { emptyVolumePart } from '../../../proto/gen/volume-streams.ts'
import type { Extent } from './bitmap-reader.ts'
import { DirectFile } from './direct-file.ts'
import type { Repairs } from './repairs.ts'

export const BLOCK_BYTES = 65_536
/** A scrub saves and repairs at most this many blocks. */
export const DAMAGED_BLOCKS_MAX = 1_024
const BATCH_BYTES = 128 * BLOCK_BYTES
const HASH_BYTES = 32
const ZEROS = Buffer.alloc(BLOCK_BYTES)
const PART_BYTES_MAX = MIB

/** A block of the home that differs from the mirror's. */
export type Block = {
  readonly offset: number
  readonly data: Buffer
  readonly mirrorHash: Uint8Array
  /** The home's own version, if `data` leaves the mirror some of its sectors. */
  readonly doubtful?: Buffer
}

export type Home = {
  readonly ask: (hashes: Uint8Array) => void
  readonly next: () => Promise<VolumePart>
  /** Is called with the offset that was reached. */
  readonly onProgress: (bytes: number) => void
}

/**
 * The home's side. It rests after each batch with data, so that the database keeps half of its disk.
 * `review` gets the blocks of a batch that differ, and returns what is to be sent.
 */
export async function* sendDifferences(
  path: string,
  input: AsyncIterator<VolumeRead>,
  signal: AbortSignal,
  review: (blocks: readonly Block[]) => Promise<readonly Block[]>,
): AsyncGenerator<VolumePart, void> {
  await using file = await DirectFile.open(path, 'read')
  for (let offset = 0; offset < file.size; offset += BATCH_BYTES) {
    const beganMs = performance.now()
    const data = await readAtHome(file, offset, Math.min(BATCH_BYTES, file.size - offset))
    const hashes = hashBlocks(data)
    const next = await input.next()
    signal.throwIfAborted()
    if (next.done === true || next.value.data.length !== hashes.length)
      throw refusal('the mirror has stopped catching up', 'aborted')
    const blocks: Block[] = []
    for (let block = 0; block * BLOCK_BYTES < data.length; block++) {
      const mirrorHash = slice(next.value.data, block, HASH_BYTES)
      if (Buffer.compare(slice(hashes, block, HASH_BYTES), mirrorHash) === 0) continue
      const own = Buffer.from(slice(data, block, BLOCK_BYTES))
      blocks.push({ offset: offset + block * BLOCK_BYTES, data: own, mirrorHash })
    }
    for (const { offset: at, data: own, doubtful } of blocks.length > 0
      ? await review(blocks)
      : []) {
      if (doubtful) yield { ...emptyVolumePart, isDoubtful: true, offset: at, data: doubtful }
      yield { ...emptyVolumePart, block: (at - offset) / BLOCK_BYTES, data: own }
    }
    yield emptyVolumePart
    if (hashes.some(Boolean)) await delay(performance.now() - beganMs, undefined, { signal })
  }
}

/** The mirror's side. Returns the number of bytes that have differed. */
export async function receiveDifferences(
  path: string,
  home: Home,
  repairs: Pick<Repairs, 'write'>,
): Promise<number> {
  await using file = await DirectFile.open(path, 'read')
  let bytes = 0
  for (let offset = 0; offset < file.size; offset += BATCH_BYTES) {
    const length = Math.min(BATCH_BYTES, file.size - offset)
    home.ask(await hashAtMirror(file, offset, length))
    let [start, run]: [number, Uint8Array[]] = [0, []]
    for (let isOpen = true; isOpen;) {
      const { block, data } = await home.next()
      isOpen = data.length > 0
      // Neighbours are written together.
      if (!isOpen || block !== start + run.length) {
        if (run.length > 0) await repairs.write(offset + start * BLOCK_BYTES, Buffer.concat(run))
        start = block
        run = []
      }
      run.push(data)
      bytes += data.length
    }
    home.onProgress(offset + length)
  }
  return bytes
}

/** The home's side, if it knows the changes. */
export async function* sendChanges(
  path: string,
  changes: readonly Extent[],
  signal: AbortSignal,
): AsyncGenerator<VolumePart, void> {
  await using file = await DirectFile.open(path, 'read')
  for (const { start, end } of changes)
    for (let offset = start; offset < end; offset += PART_BYTES_MAX) {
      signal.throwIfAborted()
      const data = await readAtHome(file, offset, Math.min(PART_BYTES_MAX, end - offset))
      yield { ...emptyVolumePart, offset, data: Buffer.from(data) }
    }
  yield emptyVolumePart
}

/** The mirror's side. Returns the number of bytes that have changed. */
export async function receiveChanges(home: Home, repairs: Repairs): Promise<number> {
  let bytes = 0
  for (let part = await home.next(); part.data.length > 0; part = await home.next()) {
    await repairs.write(part.offset, part.data)
    bytes += part.data.length
    home.onProgress(part.offset + part.data.length)
  }
  return bytes
}

/** Nothing says whether the mirror's old block is the right one, so the catch-up must fail. */
function readAtHome(file: DirectFile, offset: number, length: number): Promise<Buffer> {
  return file.read(offset, length).catch((error: unknown) => {
    if (!isUnreadable(error)) throw error
    throw new SwarmError(
      'failed-precondition',
      `the home's disk cannot read the volume near byte ${offset}: copy its files out, or go back to the mirror's older copy with 'tsswarm volume promote --force'`,
      { facts: { isUnreadable: true } },
    )
  })
}

/** A block that cannot be read gets a hash that no block has, so the home sends it. */
async function hashAtMirror(file: DirectFile, offset: number, length: number): Promise<Buffer> {
  try {
    return hashBlocks(await file.read(offset, length))
  } catch (error) {
    if (!isUnreadable(error)) throw error
    if (length === BLOCK_BYTES) return Buffer.alloc(HASH_BYTES, 0xff)
    const hashes: Buffer[] = []
    for (let at = offset; at < offset + length; at += BLOCK_BYTES)
      hashes.push(await hashAtMirror(file, at, BLOCK_BYTES))
    return Buffer.concat(hashes)
  }
}

/** A block of zeros has a hash of zeros. */
export function hashBlocks(data: Uint8Array): Buffer {
  const hashes = Buffer.alloc((data.length / BLOCK_BYTES) * HASH_BYTES)
  for (let block = 0; block * BLOCK_BYTES < data.length; block++) {
    const bytes = slice(data, block, BLOCK_BYTES)
    if (!ZEROS.equals(bytes)) hashes.set(hash('sha256', bytes, 'buffer'), block * HASH_BYTES)
  }
  return hashes
}

export function isUnreadable(error: unknown): boolean {
  return systemCodeOf(error) === 'EIO'
}

function slice(bytes: Uint8Array, at: number, length: number): Uint8Array {
  return bytes.subarray(at * length, (at + 1) * length)
}
