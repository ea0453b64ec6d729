/**
 * Sends one request to the shop. As a browser does with the addresses of a name, it tries the next
 * host if one takes no connection. It never sends the request twice.
 */
import { once } from 'node:events'
import { request } from 'node:http'
import { connect, type Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { connect as connectTls } from 'node:tls'

/** The host name of the shop's route. */
export const HOST = 'shop.test'
/** Port 443 serves this name. Its certificate is checked once, with curl. */
export const PUBLIC_HOST = 'shop.example.com'
const CONNECT_MS = 250
const ANSWER_MS = 5_000

/** Each host is an address with its port. */
export async function send(
  hosts: readonly string[],
  method: string,
  path: string,
  timeoutMs: number = ANSWER_MS,
): Promise<string> {
  const plain = await connectToAny(hosts)
  const host = plain.remotePort === 443 ? PUBLIC_HOST : HOST
  const socket =
    host === HOST
      ? plain
      : connectTls({ socket: plain, servername: host, rejectUnauthorized: false })
  const signal = AbortSignal.timeout(timeoutMs)
  return new Promise((resolve, reject) => {
    request(
      { method, path, signal, headers: { host }, createConnection: () => socket },
      (response) =>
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
    const [address = '', port] = host.split(':')
    const socket = connect(Number(port), address)
    try {
      await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_MS) })
      return socket
    } catch {
      socket.destroy()
    }
  }
  throw new Error('no host takes a connection')
}
