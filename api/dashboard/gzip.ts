/** Compresses replies for clients that accept gzip, such as browsers. */
import { pipeline } from 'node:stream'
import { constants, createGzip } from 'node:zlib'
import type { ApiRequest } from '../request.ts'

export function acceptsGzip({ headers }: ApiRequest): boolean {
  return String(headers['accept-encoding'] ?? '')
    .split(',')
    .some((coding) => {
      const [name, weight = 'q=1'] = coding.split(';').map((part) => part.trim())
      return name === 'gzip' && Number(weight.slice('q='.length)) > 0
    })
}

/**
 * Compresses a stream and flushes after each chunk, so that the client can decompress the chunk
 * immediately.
 */
export function gzipLive(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Uint8Array> {
  const gzip = createGzip({ level: constants.Z_BEST_SPEED, flush: constants.Z_SYNC_FLUSH })
  // The callback can ignore errors: `pipeline` also destroys the gzip stream with the error, so the
  // reader sees it.
  return pipeline(chunks, gzip, () => undefined)
}
