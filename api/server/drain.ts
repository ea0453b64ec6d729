/**
 * Drains the body of a rejected request before the error reply is sent. If the server closed the
 * connection while the client was still sending, most clients would report a broken connection
 * instead of the reply. A client that sends too much data is disconnected.
 */
import type { IncomingMessage } from 'node:http'

/**
 * How many bytes of a refused request are read and discarded before the client is disconnected.
 * This is sixteen times the maximum size of a request body.
 */
const DRAIN_BYTES_MAX = 67_108_864
const DRAIN_MS_MAX = 5_000

/** Waits for the rest of the request to arrive, up to a timeout. */
export function drain(request: IncomingMessage): Promise<void> {
  if (request.complete || request.readableEnded || request.destroyed) return Promise.resolve()
  return new Promise((resolve) => {
    let leftBytes = DRAIN_BYTES_MAX
    const onData = (chunk: Buffer): void => {
      leftBytes -= chunk.length
      if (leftBytes < 0) finish()
    }
    const finish = (): void => {
      clearTimeout(timer)
      request.off('data', onData).off('end', finish).off('close', finish)
      resolve()
    }
    const timer = setTimeout(finish, DRAIN_MS_MAX)
    request.on('data', onData).on('end', finish).on('close', finish)
    request.resume()
  })
}
