/**
 * Sends a reply as a stream: first the headers, and then the data as fast as the client reads. When
 * the client disconnects, an abort signal stops the source of the data.
 */
import { once } from 'node:events'
import type { OutgoingHttpHeaders, ServerResponse } from 'node:http'

export async function sendStream(
  response: ServerResponse,
  headers: OutgoingHttpHeaders,
  open: (signal: AbortSignal) => AsyncIterable<Uint8Array>,
): Promise<void> {
  const gone = new AbortController()
  response.once('close', () => gone.abort())
  // If the client has already disconnected, the event `close` does not occur any more. So this case
  // is checked separately.
  if (response.closed) gone.abort()
  response.writeHead(200, headers)
  response.flushHeaders()
  try {
    for await (const chunk of open(gone.signal)) {
      if (!response.write(chunk)) await once(response, 'drain', { signal: gone.signal })
    }
    response.end()
  } catch (error) {
    const isGone = gone.signal.aborted
    // The connection is closed without the usual end of the reply, so that the client notices that
    // the data is incomplete.
    response.destroy()
    if (!isGone) throw error
  }
}
