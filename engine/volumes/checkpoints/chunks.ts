/** A checkpoint divides its block file into chunks. Work on them goes in batches. */
import type { Extent } from '../blocks/bitmap-reader.ts'

/** This is also the granularity of the dirty bitmaps. */
export const CHUNK_BYTES = 16_384
/** A batch fits into one message between nodes. */
export const BATCH_CHUNKS = 128

/** Returns these chunks in one buffer, which is valid until the next call. */
export type ReadChunks = (chunks: readonly number[]) => Promise<Buffer>

/** The numbers from `first` on stand at the positions from `at` on. */
export type Run = { readonly at: number; readonly first: number; count: number }

const ZEROS = Buffer.alloc(CHUNK_BYTES)

export function chunkAt(data: Uint8Array, at: number): Uint8Array {
  return data.subarray(at * CHUNK_BYTES, (at + 1) * CHUNK_BYTES)
}

export function isZero(chunk: Uint8Array): boolean {
  return ZEROS.equals(chunk)
}

export function listRuns(numbers: readonly number[]): readonly Run[] {
  const runs: Run[] = []
  for (const [at, first] of numbers.entries()) {
    const last = runs.at(-1)
    if (last !== undefined && last.first + last.count === first) last.count++
    else runs.push({ at, first, count: 1 })
  }
  return runs
}

/** Returns a test for the chunks that these parts of the file touch. */
export function toMarks(extents: readonly Extent[], count: number): (chunk: number) => boolean {
  const marks = new Uint8Array(count)
  for (const { start, end } of extents)
    marks.fill(1, Math.floor(start / CHUNK_BYTES), Math.ceil(end / CHUNK_BYTES))
  return (chunk) => marks[chunk] === 1
}

export function* listBatches(
  count: number,
  isWanted: (chunk: number) => boolean,
): Iterable<readonly number[]> {
  let batch: number[] = []
  for (let chunk = 0; chunk < count; chunk++) {
    if (isWanted(chunk)) batch.push(chunk)
    if (batch.length < BATCH_CHUNKS) continue
    yield batch
    batch = []
  }
  if (batch.length > 0) yield batch
}

export function countBytes(count: number, isWanted: (chunk: number) => boolean): number {
  let bytes = 0
  for (let chunk = 0; chunk < count; chunk++) if (isWanted(chunk)) bytes += CHUNK_BYTES
  return bytes
}
