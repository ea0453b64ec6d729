/** Reads a file while another program writes it, so that the two work at the same time. */
import type { FileHandle } from 'node:fs/promises'
import { raceTimeout } from './timeout.ts'

const CHUNK_BYTES: number = 512 * 1024
const POLL_MS = 10

/** The file is complete when `writing` settles. The caller checks whether the writer succeeded. */
export async function* readGrowingFile(
  file: FileHandle,
  writing: Promise<unknown>,
): AsyncGenerator<Uint8Array, void> {
  let isComplete = false
  const complete = Promise.allSettled([writing]).then(() => {
    isComplete = true
  })
  for (let position = 0; ; ) {
    const wasComplete = isComplete
    const chunk = Buffer.allocUnsafe(CHUNK_BYTES)
    const { bytesRead } = await file.read(chunk, 0, CHUNK_BYTES, position)
    position += bytesRead
    if (bytesRead > 0) yield chunk.subarray(0, bytesRead)
    else if (wasComplete) return
    else await raceTimeout(complete, POLL_MS)
  }
}
