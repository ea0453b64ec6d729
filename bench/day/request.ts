/**
 * Sends one request to the shop. As a browser does with the addresses of a name, it tries the next
 * host if one takes no connection. It never sends the request twice.
 */
import { once } from 'node:events'
import { request } from 'node:http'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'

const PORT = 8_080
const CONNECT_MS = 250
const ANSWER_MS = 5_000

export async function send(
  hosts: readonly string[],
  method: string,
  path: string,
): Promise<string> {
  const socket = await connectToAny(hosts)
  const signal = AbortSignal.timeout(ANSWER_MS)
  return new Promise((resolve, reject) => {
    request({ method, path, signal, createConnection: () => socket }, (response) =>
      text(response).then(
        (body) => (response.statusCode === 200 ? resolve(body) : reject(new Error(body))),
        reject,
      ),
    )
      .on('error', reject)
      .end()
  })
}

async function connectToAny(hosts: readonly string[]): Promise<Socket> {
  for (const host of [...hosts, ...hosts]) {
    const socket = connect(PORT, host)
    try {
      await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_MS) })
      return socket
    } catch {
      socket.destroy()
    }
  }
  throw new Error('no host takes a connection')
}
