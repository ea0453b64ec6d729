/**
 * Reads the JSON documents of an image (its manifests and its config) into memory, up to a size
 * limit.
 */
import { SwarmError } from '../../lib/errors.ts'

/** The maximum size of an image's manifest or config, in bytes. */
export const DOCUMENT_BYTES_MAX: number = 4 * 1024 * 1024

/**
 * Reads the whole document. Throws SwarmError `resource-exhausted` if it is too large. `name`
 * describes the document in that error, for example `a manifest`.
 */
export async function readDocument(
  chunks: AsyncIterable<Uint8Array>,
  name: string,
): Promise<Uint8Array> {
  const pieces: Uint8Array[] = []
  let length = 0
  for await (const chunk of chunks) {
    length += chunk.length
    if (length > DOCUMENT_BYTES_MAX)
      throw new SwarmError('resource-exhausted', `${name} is larger than 4 MiB`)
    pieces.push(chunk)
  }
  return Buffer.concat(pieces)
}
