/**
 * Reserves one published port by binding it on all or some of the host's addresses, so that no
 * other program can use it.
 *
 * Most traffic is redirected by the kernel's NAT rules. This class proxies the rest: IPv6 traffic
 * and traffic to 127.0.0.1. SCTP ports are neither reserved nor proxied, because Node.js does not
 * support SCTP.
 */
import { createSocket, type Socket as UdpSocket } from 'node:dgram'
import { once } from 'node:events'
import { connect, createServer, type Server, type Socket } from 'node:net'
import { ALL_IPV6 } from '../../engine/network/published.ts'
import { SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { isPublicAddress } from '../../rules/public-address.ts'
import { proxyDatagrams } from './datagram-proxy.ts'
import type { HostPort } from './protocol.ts'

/**
 * The maximum number of concurrent proxied connections per published port and listen address.
 * Additional connections are closed immediately.
 */
const CONNECTIONS_MAX = 1_024
const KEEPALIVE_MS = 10_000
/** The IPv6 wildcard address. A socket bound to it also receives IPv4 traffic. */
const ANY_ADDRESS = '::'
/** Such a socket puts this before the address of an IPv4 client. */
const MAPPED = /^::ffff:(?=\d+\.)/
const NO_IPV6 = ['EAFNOSUPPORT', 'EADDRNOTAVAIL']

type Listener = { readonly publishedPort: number; readonly close: () => void }

export class HeldPort {
  #port: HostPort
  #backends: readonly string[] = []
  /** Counts the forwarded connections, to pick backends in round-robin order. */
  #count = 0
  readonly #listeners: Map<string, Listener> = new Map()

  /** The constructor does not open the port. Call `set` to open it. */
  constructor(port: HostPort) {
    this.#port = port
  }

  /**
   * The settings of the published port. If the user gave no port number, the settings contain the
   * number that the kernel chose.
   */
  get port(): HostPort {
    return this.#port
  }

  /**
   * Listens on the host addresses that `port.openOn` lists, and forwards new connections to
   * `backends`. Each call replaces the previous settings. Existing TCP connections stay open.
   *
   * Throws a SwarmError if an address is unavailable. The port then keeps its previous addresses.
   */
  async set(port: HostPort, backends: readonly string[]): Promise<void> {
    const addresses = port.protocol === 'sctp' ? [] : (port.openOn ?? [ANY_ADDRESS])
    const before = [...this.#listeners.keys()]
    // A wildcard socket and a socket on a single address cannot bind the same port. When the port
    // switches between the two, the old sockets must be closed first.
    if (addresses.includes(ANY_ADDRESS) !== this.#listeners.has(ANY_ADDRESS)) this.close()
    try {
      await this.#listenOnAll(port, addresses)
    } catch (error) {
      // Try to listen on the previous addresses again. If that fails too, ignore the second error,
      // because the caller needs the original one.
      await this.#listenOnAll(this.#port, before).catch(() => undefined)
      throw error
    }
    this.#backends = backends
  }

  /** Closes the port. Its TCP connections stay open, so that a stopping task can finish its work. */
  close(): void {
    for (const listener of this.#listeners.values()) listener.close()
    this.#listeners.clear()
  }

  /** Listens on these addresses and closes other listeners. A failure changes nothing. */
  async #listenOnAll(port: HostPort, addresses: readonly string[]): Promise<void> {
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
  }

  #listen(port: HostPort, address: string): Promise<Listener> {
    return port.protocol === 'tcp'
      ? openTcp(port, address, (socket) => this.#connectBackend(socket))
      : openUdp(port, address, (known, sender) =>
          this.#shutsOut(sender) ? undefined : this.#chooseFor(known),
        )
  }

  /** The kernel drops these clients too, unless another program has just flushed its rules. */
  #shutsOut(...addresses: readonly (string | undefined)[]): boolean {
    return (
      this.#port.isPrivate === true &&
      addresses.some((text) => text === undefined || isPublicAddress(text.replace(MAPPED, '')))
    )
  }

  /**
   * Picks the task that receives a client's UDP datagram. A client sticks to its previous task
   * (`known`) as long as that task exists. Otherwise tasks are picked round-robin. Returns
   * undefined if there is no task. Also returns undefined if `preserveSource` is set, because the
   * proxy would hide the client's address.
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
   * Opens and returns a connection to a task behind the published port, to proxy a client. Returns
   * undefined if there is no task, or if the client is remote and the task must see its address.
   */
  #connectBackend(socket: Socket): Socket | undefined {
    const { preserveSource, targetPort } = this.#port
    // With `preserveSource`, the task must see a remote client's address, which this proxy would
    // hide. So refuse remote IPv6 clients (remote IPv4 clients bypass the proxy). A client counts
    // as local if both ends of the socket have the same IP.
    const { remoteAddress, localAddress } = socket
    const isRemote = remoteAddress !== localAddress
    if (isRemote && (preserveSource || this.#shutsOut(remoteAddress, localAddress)))
      return undefined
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
  const publishedPort = await bindOn(port, address, NO_IPV6, (at) => listen(server, port, at))
  const close = (): void => {
    server.close()
    // Keepalive ends the connections whose task or client has vanished.
    for (const socket of sockets) socket.setKeepAlive(true, KEEPALIVE_MS)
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
 * Calls `bind` with the address. If the kernel lacks IPv6, which it reports with one of `codes`,
 * the wildcard address `::` falls back to 0.0.0.0.
 */
async function bindOn<T>(
  port: HostPort,
  address: string,
  codes: readonly string[],
  bind: (address: string) => Promise<T>,
): Promise<T> {
  try {
    return await bind(address)
  } catch (error) {
    if (address !== ANY_ADDRESS || !codes.includes(systemCodeOf(error)))
      throw newBindError(port, error)
    return bindOn(port, '0.0.0.0', codes, bind)
  }
}

async function listen(server: Server, port: HostPort, host: string): Promise<number> {
  server.listen({ port: port.publishedPort, host, ipv6Only: host === ALL_IPV6 })
  await once(server, 'listening')
  const address = server.on('error', ignore).address()
  return typeof address === 'object' && address !== null ? address.port : port.publishedPort
}

async function openUdp(
  port: HostPort,
  address: string,
  choose: Parameters<typeof proxyDatagrams>[1],
): Promise<Listener> {
  const socket = await bindOn(port, address, [...NO_IPV6, 'EINVAL'], (at) => bindUdp(port, at))
  const forgetCallers = proxyDatagrams(socket, choose)
  const close = (): void => {
    socket.close()
    forgetCallers()
  }
  return { publishedPort: socket.address().port, close }
}

async function bindUdp(port: HostPort, address: string): Promise<UdpSocket> {
  const socket = createSocket({
    type: address.includes(':') ? 'udp6' : 'udp4',
    ipv6Only: address === ALL_IPV6,
  })
  await once(socket.bind(port.publishedPort, address), 'listening')
  return socket.on('error', ignore)
}

/**
 * Ignores an error that occurs while accepting a connection or handling a datagram. For example,
 * the process might be out of file descriptors. The published port stays open.
 */
function ignore(): void {}

function newBindError(port: HostPort, cause: unknown): SwarmError {
  const name = `port ${port.publishedPort}/${port.protocol}`
  return systemCodeOf(cause) === 'EADDRINUSE'
    ? new SwarmError('already-exists', `${name} is in use on this node`, { cause })
    : new SwarmError('failed-precondition', `${name} cannot be opened: ${String(cause)}`, { cause })
}
