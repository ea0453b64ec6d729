/**
 * Makes a mirror's file equal to the home's. The mirror sends the hashes of a batch of blocks, and the
 * home answers with the blocks that differ. So it does not matter what a power cut has left behind.
 */
import { hash } from 'node:crypto'
import { constants, open } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { refusal } from '../../../lib/errors.ts'
import type { VolumePart, VolumeRead } from '../../../proto/gen/volume-streams.ts'
import { emptyVolumePart } from '../../../proto/gen/volume-streams.ts'

const BLOCK_BYTES = 65_536
const BATCH_BLOCKS = 128
const HASH_BYTES = 32
const ZEROS = Buffer.alloc(BLOCK_BYTES)

declare const WebAssembly: { Memory: new (pages: { initial: number }) => { buffer: ArrayBuffer } }

export type Home = {
  readonly ask: (hashes: Uint8Array) => void
  readonly next: () => Promise<VolumePart>
}

type Batch = {
  readonly offset: number
  readonly data: Buffer
  /** A block of zeros has a hash of zeros. */
  readonly hashes: Buffer
  readonly save: (from: number, to: number) => Promise<void>
}

/** The home's side. It rests after each batch with data, so that the database keeps half of its disk. */
export async function* sendChanges(
  path: string,
  input: AsyncIterator<VolumeRead>,
  signal: AbortSignal,
): AsyncGenerator<VolumePart, void> {
  let beganMs = performance.now()
  for await (const { data, hashes } of readBatches(path, constants.O_RDONLY)) {
    const next = await input.next()
    signal.throwIfAborted()
    if (next.done === true || next.value.data.length !== hashes.length)
      throw refusal('the mirror has stopped catching up', 'aborted')
    for (let block = 0; block * BLOCK_BYTES < data.length; block++)
      if (
        Buffer.compare(
          slice(hashes, block, HASH_BYTES),
          slice(next.value.data, block, HASH_BYTES),
        ) !== 0
      )
        yield { ...emptyVolumePart, block, data: Buffer.from(slice(data, block, BLOCK_BYTES)) }
    yield emptyVolumePart
    if (hashes.some(Boolean)) await delay(performance.now() - beganMs, undefined, { signal })
    beganMs = performance.now()
  }
}

/** The mirror's side. Returns the number of bytes that have differed. */
export async function receiveChanges(
  path: string,
  home: Home,
  onProgress: (bytes: number) => void,
): Promise<number> {
  let bytes = 0
  for await (const { offset, data, hashes, save } of readBatches(path, constants.O_RDWR)) {
    home.ask(hashes)
    let [from, to] = [data.length, 0]
    for (let part = await home.next(); part.data.length > 0; part = await home.next()) {
      data.set(part.data, part.block * BLOCK_BYTES)
      from = Math.min(from, part.block * BLOCK_BYTES)
      to = Math.max(to, (part.block + 1) * BLOCK_BYTES)
      bytes += part.data.length
    }
    if (from < to) await save(from, to)
    onProgress(offset + data.length)
  }
  return bytes
}

/** The storage daemons bypass the page cache, so it could hold outdated blocks. */
async function* readBatches(path: string, mode: number): AsyncGenerator<Batch, void> {
  await using file = await open(path, mode | constants.O_DIRECT)
  // Direct I/O needs aligned memory, which only WebAssembly offers. Its pages have the size of a block.
  const memory = Buffer.from(new WebAssembly.Memory({ initial: BATCH_BLOCKS }).buffer)
  const { size } = await file.stat()
  for (let offset = 0; offset < size; offset += memory.length) {
    const data = memory.subarray(0, size - offset)
    const { bytesRead } = await file.read(data, 0, data.length, offset)
    if (bytesRead < data.length) throw new Error(`${path} could be read only in part`)
    const hashes = Buffer.alloc((data.length / BLOCK_BYTES) * HASH_BYTES)
    for (let block = 0; block * BLOCK_BYTES < data.length; block++) {
      const bytes = slice(data, block, BLOCK_BYTES)
      if (!ZEROS.equals(bytes)) hashes.set(hash('sha256', bytes, 'buffer'), block * HASH_BYTES)
    }
    const save = async (from: number, to: number): Promise<void> => {
      const { bytesWritten } = await file.write(data, from, to - from, offset + from)
      if (bytesWritten < to - from) throw new Error(`${path} could be written only in part`)
    }
    yield { offset, data, hashes, save }
  }
}

function slice(bytes: Uint8Array, at: number, length: number): Uint8Array {
  return bytes.subarray(at * length, (at + 1) * length)
}
