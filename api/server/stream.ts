/**
 * Streams a reply: the headers first, then the data as fast as the client reads it. When the client
 * disconnects, an abort signal stops the data source.
 */
import { once } from 'node:events'
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http'
import type { Take } from './budgets.ts'

export async function sendStream(
  response: ServerResponse,
  headers: OutgoingHttpHeaders,
  open: (signal: AbortSignal) => AsyncIterable<Uint8Array>,
  take?: Take,
): Promise<void> {
  const gone = new AbortController()
  response.once('close', () => gone.abort())
  // The `close` event does not fire again if the client has already disconnected, so check for that
  // explicitly.
  if (response.closed || response.destroyed) gone.abort()
  response.writeHead(200, headers)
  response.flushHeaders()
  try {
    for await (const chunk of open(gone.signal)) {
      if (response.write(chunk)) continue
      // The chunk stays in memory until the client has read it.
      const giveBack = take?.('bytes', chunk.length)
      await once(response, 'drain', { signal: gone.signal }).finally(giveBack)
    }
    response.end()
  } catch (error) {
    const isGone = gone.signal.aborted
    // Abort the connection without finishing the reply, so that the client can tell that the data
    // is incomplete.
    response.destroy()
    if (!isGone) throw error
  }
}
