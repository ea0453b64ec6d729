/**
 * Turns a request into a WebSocket and presents it as a stream of bytes, so that a route treats a
 * browser like any other client with a two-way connection. This is the only file that uses the
 * WebSocket library.
 */
import type { IncomingMessage } from 'node:http'
import { Duplex } from 'node:stream'
import { StringDecoder } from 'node:string_decoder'
import { type WebSocket, WebSocketServer } from 'ws'
import type { Takeover } from '../route.ts'
import { destroyLater } from './destroy-later.ts'

const PROTOCOL = 'tsswarm'
const MESSAGE_BYTES_MAX = 1_048_576
/** The WebSocket close codes for a normal end and for a lost connection. */
const CLOSED = 1_000
const LOST = 1_006
/** How long buffered input stays readable after a WebSocket closes, in milliseconds. */
const LINGER_MS = 2_000

const server = new WebSocketServer({
  noServer: true,
  clientTracking: false,
  maxPayload: MESSAGE_BYTES_MAX,
  handleProtocols: (offered) => offered.has(PROTOCOL) && PROTOCOL,
})

/** Completes the WebSocket handshake and runs the route's handler on the resulting stream. */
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
  const stream = socket === undefined ? new Duplex().destroy() : toStream(socket, takeover)
  await takeover.run(stream)
  stream.end()
}

function toStream(socket: WebSocket, { isText, endsInput }: Takeover): Duplex {
  // A text message must be valid UTF-8, but an output chunk might end mid-character. The decoder
  // buffers that part.
  const decoder = isText === true ? new StringDecoder() : undefined
  const stream = new Duplex({
    read: () => socket.resume(),
    write: (data: Buffer, _encoding, done) => {
      const message = decoder?.write(data) ?? data
      // A failed send needs no handling, because the socket then closes.
      if (message.length > 0 && socket.readyState === socket.OPEN)
        socket.send(message, () => done())
      else done()
    },
    final: (done) => {
      // Read and discard all input, so that the client's closing frame can get through.
      socket.removeAllListeners('message').resume()
      socket.close(CLOSED)
      done()
    },
    destroy: (error, done) => {
      socket.terminate()
      done(error)
    },
  })
  stream.on('error', () => socket.terminate())
  socket.on('message', (data) => {
    if (!stream.push(data)) socket.pause()
  })
  // After an error, the WebSocket library tells the client the reason and closes the socket.
  socket.on('error', () => undefined)
  socket.once('close', (code) => {
    if (endsInput !== true || code === LOST || stream.writableEnded) stream.destroy()
    else {
      stream.push(null)
      destroyLater(stream, LINGER_MS)
    }
  })
  return stream
}
