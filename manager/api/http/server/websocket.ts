/**
 * Turns a request into a WebSocket and presents it as a stream of bytes, so that a route treats a
 * browser like any other client with a two-way connection. This is the only file that uses the
 * WebSocket library.
 */
import type { IncomingMessage } from 'node:http'
import { Duplex } from 'node:stream'
import { createWebSocketStream, type WebSocket, WebSocketServer } from 'ws'
import type { Takeover } from '../route.ts'

const PROTOCOL = 'tsswarm'
const MESSAGE_BYTES_MAX = 1_048_576

const server = new WebSocketServer({
  noServer: true,
  clientTracking: false,
  maxPayload: MESSAGE_BYTES_MAX,
  handleProtocols: (offered) => offered.has(PROTOCOL) && PROTOCOL,
})

/**
 * Completes the WebSocket handshake and runs the route's handler on the resulting stream. The
 * WebSocket library refuses an invalid handshake.
 */
export async function runOverWebSocket(
  takeover: Takeover,
  { request, connection }: { readonly request: IncomingMessage; readonly connection: Duplex },
): Promise<void> {
  // WebSockets do not support half-close.
  connection.allowHalfOpen = false
  const socket = await new Promise<WebSocket | undefined>((resolve) => {
    if (connection.destroyed) resolve(undefined)
    connection.once('close', () => resolve(undefined))
    server.handleUpgrade(request, connection, Buffer.alloc(0), resolve)
  })
  const stream = socket === undefined ? new Duplex().destroy() : createWebSocketStream(socket)
  stream.on('error', () => connection.destroy())
  socket?.once('close', () => stream.destroy())
  await takeover.run(stream)
  stream.end()
}
