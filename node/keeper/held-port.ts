/**
 * Reserves one published port on this host. The port is bound on all addresses of the host or on
 * certain ones, so that no other program can use it. This class also forwards the traffic that the
 * kernel's rules do not redirect: connections and datagrams to 127.0.0.1, to ::1 and over IPv6.
 * SCTP ports are neither reserved nor forwarded, because Node.js does not support SCTP.
 */
import { createSocket, type Socket as UdpSocket } from 'node:dgram'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { SwarmError } from '../../lib/errors.ts'
import { passDatagrams } from './datagram-proxy.ts'
import type { HostPort } from './protocol.ts'

/**
 * The maximum number of concurrent forwarded connections of a published port, per listening
 * address. Further connections are closed immediately.
 */
const CONNECTIONS_MAX = 1_024
/**
 * This IPv6 address stands for all addresses of the host. A socket on it also receives IPv4
 * traffic.
 */
const EVERYWHERE = '::'

type Listener = { readonly publishedPort: number; readonly close: () => void }

export class HeldPort {
  #port: HostPort
  #backends: readonly string[] = []
  /** Counts the forwarded connections, to pick backends in round-robin order. */
  #count = 0
  readonly #listeners: Map<string, Listener> = new Map()

  /** Creating the object does not open the port. The method `set` opens it. */
  constructor(port: HostPort) {
    this.#port = port
  }

  /**
   * The published port. If the user gave no port number, it contains the number that the kernel has
   * chosen.
   */
  get port(): HostPort {
    return this.#port
  }

  /**
   * Opens the port on the addresses in `port`, and forwards new connections to these backends.
   * Existing connections stay open, except those to an address on which the port is no longer open.
   * If an address is not available, throws a SwarmError and changes nothing.
   */
  async set(port: HostPort, backends: readonly string[]): Promise<void> {
    const addresses = port.protocol === 'sctp' ? [] : (port.openOn ?? [EVERYWHERE])
    // A wildcard socket and a socket on a single address cannot bind the same port. When the port
    // switches between the two, the old sockets must be closed first.
    if (addresses.includes(EVERYWHERE) !== this.#listeners.has(EVERYWHERE)) this.close()
    const added = new Map<string, Listener>()
    let publishedPort = port.publishedPort || this.#port.publishedPort
    try {
      for (const address of addresses) {
        if (this.#listeners.has(address)) continue
        const listener = await this.#listen({ ...port, publishedPort }, address)
        added.set(address, listener)
        publishedPort = listener.publishedPort
      }
    } catch (error) {
      for (const listener of added.values()) listener.close()
      throw error
    }
    for (const [address, listener] of this.#listeners) {
      if (addresses.includes(address)) continue
      listener.close()
      this.#listeners.delete(address)
    }
    for (const [address, listener] of added) this.#listeners.set(address, listener)
    this.#port = { ...port, publishedPort }
    this.#backends = backends
  }

  /** Closes the port and all connections that are forwarded through it. */
  close(): void {
    for (const listener of this.#listeners.values()) listener.close()
    this.#listeners.clear()
  }

  #listen(port: HostPort, address: string): Promise<Listener> {
    return port.protocol === 'tcp'
      ? openTcp(port, address, (socket) => this.#passOn(socket))
      : openUdp(port, address, (known) => this.#chooseFor(known))
  }

  /**
   * Picks the task to which a client's UDP datagram is forwarded. A client sticks to its previous
   * task while that task exists. Otherwise tasks are picked round-robin. Returns undefined if the
   * task must see the client's source address, which the proxy would hide.
   */
  #chooseFor(
    known: string | undefined,
  ): { readonly host: string; readonly port: number } | undefined {
    const { preserveSource, targetPort } = this.#port
    const isTaking = known !== undefined && this.#backends.includes(known)
    const host = isTaking ? known : this.#backends[this.#count++ % this.#backends.length]
    return preserveSource || host === undefined ? undefined : { host, port: targetPort }
  }

  /**
   * Opens a connection to one of the tasks behind the published port, to which the client's
   * connection is forwarded. Returns undefined if there is no such task, or if the client's
   * connection must not be forwarded.
   */
  #passOn(socket: Socket): Socket | undefined {
    const { preserveSource, targetPort } = this.#port
    // With `preserveSource`, the task must see the client's source address, which the proxy would
    // hide. So only connections from this host are proxied. Their local and remote addresses are
    // equal.
    if (preserveSource && socket.remoteAddress !== socket.localAddress) return undefined
    const host = this.#backends[this.#count++ % this.#backends.length]
    if (host === undefined) return undefined
    return connect({ host, port: targetPort, allowHalfOpen: true })
  }
}

async function openTcp(
  port: HostPort,
  address: string,
  passOn: (socket: Socket) => Socket | undefined,
): Promise<Listener> {
  const sockets = new Set<Socket>()
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    const onward = passOn(socket)
    if (onward === undefined) socket.on('error', () => undefined).resetAndDestroy()
    else joinSockets(socket, onward, sockets)
  })
  server.maxConnections = CONNECTIONS_MAX
  const publishedPort = await listenOn(server, port, address)
  const close = (): void => {
    server.close()
    for (const socket of sockets) socket.destroy()
  }
  return { publishedPort, close }
}

/**
 * Pipes two sockets into each other. A half-close is passed on, and an error on one socket closes
 * both.
 */
function joinSockets(left: Socket, right: Socket, sockets: Set<Socket>): void {
  for (const [socket, other] of [
    [left, right],
    [right, left],
  ] as const) {
    sockets.add(socket)
    socket.on('error', () => other.destroy())
    socket.on('close', () => {
      sockets.delete(socket)
      other.destroySoon()
    })
  }
  left.pipe(right)
  right.pipe(left)
}

/**
 * Starts to listen and returns the port number. If the kernel has no IPv6, the wildcard address
 * `::` falls back to 0.0.0.0.
 */
async function listenOn(server: Server, port: HostPort, address: string): Promise<number> {
  try {
    return await listen(server, port, address)
  } catch (error) {
    const isWithoutIpv6 = address === EVERYWHERE && hasCode(error, 'EAFNOSUPPORT', 'EADDRNOTAVAIL')
    if (!isWithoutIpv6) throw newBindError(port, error)
  }
  try {
    return await listen(server, port, '0.0.0.0')
  } catch (error) {
    throw newBindError(port, error)
  }
}

function listen(server: Server, port: HostPort, host: string): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', reject)
    server.listen({ port: port.publishedPort, host }, () => {
      server.off('error', reject)
      server.on('error', ignore)
      const address = server.address()
      resolve(typeof address === 'object' && address !== null ? address.port : port.publishedPort)
    })
  })
}

async function openUdp(
  port: HostPort,
  address: string,
  choose: Parameters<typeof passDatagrams>[1],
): Promise<Listener> {
  let socket: UdpSocket
  try {
    socket = await bindUdp(port, address)
  } catch (error) {
    const isWithoutIpv6 =
      address === EVERYWHERE && hasCode(error, 'EAFNOSUPPORT', 'EADDRNOTAVAIL', 'EINVAL')
    if (!isWithoutIpv6) throw newBindError(port, error)
    socket = await bindUdp(port, '0.0.0.0').catch((cause: unknown) => {
      throw newBindError(port, cause)
    })
  }
  const forgetCallers = passDatagrams(socket, choose)
  const close = (): void => {
    socket.close()
    forgetCallers()
  }
  return { publishedPort: socket.address().port, close }
}

function bindUdp(port: HostPort, address: string): Promise<UdpSocket> {
  const socket = createSocket(address.includes(':') ? 'udp6' : 'udp4')
  return new Promise((resolve, reject) => {
    socket.once('error', reject)
    socket.bind(port.publishedPort, address, () => {
      socket.off('error', reject)
      socket.on('error', ignore)
      resolve(socket)
    })
  })
}

/**
 * Ignores the error of a single connection or datagram, such as too many open files. The published
 * port stays open.
 */
function ignore(): void {}

function newBindError(port: HostPort, cause: unknown): SwarmError {
  const name = `port ${port.publishedPort}/${port.protocol}`
  return hasCode(cause, 'EADDRINUSE')
    ? new SwarmError('already-exists', `${name} is in use on this node`, { cause })
    : new SwarmError('failed-precondition', `${name} cannot be opened: ${String(cause)}`, { cause })
}

function hasCode(error: unknown, ...codes: readonly string[]): boolean {
  return (
    error instanceof Error &&
    'code' in error &&
    typeof error.code === 'string' &&
    codes.includes(error.code)
  )
}
