/**
 * A manifest says which slot holds each chunk of one checkpoint. Slot 0 stands for zeros. The file has
 * a checksum, and then three numbers for each run: its first chunk, its first slot and its length.
 */
import { readFile, rename, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { crc32 } from 'node:zlib'
import { syncFolders } from '../commands.ts'

export type SlotRun = { readonly chunk: number; readonly slot: number; readonly count: number }

const RUN_BYTES = 12

/** Returns undefined if the file is damaged. */
export async function readManifest(path: string): Promise<Iterable<SlotRun> | undefined> {
  const data = await readFile(path)
  const isWhole = data.length % RUN_BYTES === 4 && data.readUInt32LE(0) === crc32(data.subarray(4))
  return isWhole ? parseRuns(data) : undefined
}

export async function writeManifest(path: string, slots: Uint32Array): Promise<void> {
  const numbers = [0]
  for (let chunk = 0; chunk < slots.length;) {
    const [first, slot = 0] = [chunk, slots[chunk++]]
    if (slot === 0) continue
    while (slots[chunk] === slot + chunk - first) chunk++
    numbers.push(first, slot, chunk - first)
  }
  const data = Buffer.alloc(4 * numbers.length)
  for (const [at, number] of numbers.entries()) data.writeUInt32LE(number, 4 * at)
  data.writeUInt32LE(crc32(data.subarray(4)), 0)
  await writeFile(`${path}.new`, data, { mode: 0o600, flush: true })
  await rename(`${path}.new`, path)
  await syncFolders(dirname(path), dirname(dirname(path)))
}

function* parseRuns(data: Buffer): Iterable<SlotRun> {
  for (let at = 4; at < data.length; at += RUN_BYTES)
    yield {
      chunk: data.readUInt32LE(at),
      slot: data.readUInt32LE(at + 4),
      count: data.readUInt32LE(at + 8),
    }
}
