/** A WebSocket client for tests. Unlike the one in Node.js, it can connect to a Unix socket. */
import { once } from 'node:events'
import { WebSocket } from 'ws'

export class WebSocketClient {
  /** The text of all messages so far. */
  output = ''
  /** The types of the messages received so far. */
  readonly kinds: Set<'binary' | 'text'> = new Set()
  /** Resolves with the close code. */
  readonly closed: Promise<number>
  readonly #socket: WebSocket

  /** Connects to the API. If the server refuses, the error contains the HTTP status. */
  static async open(socketPath: string, path: string): Promise<WebSocketClient> {
    const client = new WebSocketClient(new WebSocket(`ws+unix:${socketPath}:${path}`))
    await once(client.#socket, 'open')
    return client
  }

  private constructor(socket: WebSocket) {
    this.#socket = socket
    this.closed = new Promise((resolve) => socket.once('close', resolve))
    socket.on('message', (data, isBinary) => {
      this.output += String(data)
      this.kinds.add(isBinary ? 'binary' : 'text')
    })
  }

  send(text: string): void {
    this.#socket.send(text)
  }

  close(): void {
    this.#socket.close()
  }
}
