/**
 * Listens on the manager's cluster port, 2377/tcp. It uses TLS 1.3 and asks for a client
 * certificate. Nodes with a valid certificate may use all gRPC services. Clients without one may
 * only call the methods for joining the cluster. These clients are limited to 64 connections in
 * total and 4 per address, and each connection gets 5 s and 64 KiB.
 *
 * When a manager fails, thousands of agents reconnect at once. If all their TLS handshakes ran
 * concurrently, every one would time out. So only a few run at a time (`tls-gate.ts`).
 */
import type { X509Certificate } from 'node:crypto'
import { createServer, type Server, type TLSSocket } from 'node:tls'
import type { Log } from '../../lib/log.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import type { NodeRole } from '../../proto/gen/types.ts'
import { newInjectedServer, type RpcServer, SESSION_BYTES_MAX } from '../../proto/grpc.ts'
import { parseAddress } from './address.ts'
import {
  API_PROTOCOL,
  MANAGER_SERVER_NAME,
  type TransportIdentity,
  tlsOptionsOf,
} from './node-tls.ts'
import { TlsGate } from './tls-gate.ts'

const GUESTS_MAX = 64
const GUESTS_PER_ADDRESS_MAX = 4
const GUEST_TIMEOUT_MS = 5_000
/**
 * How long a client without a certificate is guaranteed to keep its connection. After that, it may
 * be disconnected to make room for another client.
 */
const GUEST_GRACE_MS = 1_000
const GUEST_BYTES_MAX = 64 * 1024
/**
 * How long a TLS handshake counts toward the limit on concurrent handshakes. Without this timeout,
 * thousands of agents on slow hosts could use up the limit and keep all other clients waiting.
 */
const HANDSHAKE_SLOT_MS = 1_000
/**
 * The maximum number of concurrent gRPC calls on one node's connection. An agent needs one or two,
 * and a manager a few hundred.
 */
const STREAMS_MAX = 1_024

export type ListenerOptions = {
  readonly nodeId: string
  readonly listen: string
  readonly identity: () => TransportIdentity
  readonly readClaims: (certificate: Uint8Array) => CertificateClaims
  /** Returns the current role of a node, or undefined if the node was removed from the cluster. */
  readonly findRole: (claims: CertificateClaims) => NodeRole | undefined
  readonly log: Log
  /** Serves a client that asks for HTTP/1.1. It has the limits of a stranger until `admit` is called. */
  readonly serveHttp?: (socket: TLSSocket, admit: () => void) => void
  /** Serves a client of the API that a member of the cluster passes on. */
  readonly serveApi?: (socket: TLSSocket) => void
}

/** A connected node, and its role at the time it connected. */
type Member = { readonly claims: CertificateClaims; readonly role: NodeRole }

type Guest = { readonly socket: TLSSocket; readonly addr: string; readonly sinceMs: number }

export class Listener {
  /** The gRPC server for calls that require a node certificate. */
  readonly members: RpcServer
  /** The gRPC server for the calls that join a node to the cluster. They require no certificate. */
  readonly strangers: RpcServer
  #options: ListenerOptions
  #injectMember: (socket: TLSSocket) => void
  #injectGuest: (socket: TLSSocket) => void
  #gate: TlsGate | undefined
  #server: Server | undefined
  #sockets = new Set<TLSSocket>()
  #membersOf = new Map<string, Map<TLSSocket, Member>>()
  /**
   * Connections from clients that have not authenticated as current cluster members, oldest first.
   */
  #guests = new Set<Guest>()

  constructor(options: ListenerOptions) {
    this.#options = options
    const members = newInjectedServer({
      streamsMax: STREAMS_MAX,
      sentBytesMax: SESSION_BYTES_MAX,
      keepaliveTimeMs: 10_000,
      keepaliveTimeoutMs: 10_000,
    })
    const strangers = newInjectedServer({ messageBytesMax: GUEST_BYTES_MAX, streamsMax: 4 })
    this.members = members.server
    this.strangers = strangers.server
    this.#injectMember = members.inject
    this.#injectGuest = strangers.inject
  }

  /** Starts listening for connections. Resolves with the port number. */
  async listen(): Promise<number> {
    const { serveHttp, serveApi } = this.#options
    const server = createServer(
      {
        ...tlsOptionsOf(this.#options.identity()),
        requestCert: true,
        // Accept TLS clients that have no certificate, because joining nodes have none yet. These
        // clients can call only the join methods.
        rejectUnauthorized: false,
        ALPNProtocols: [
          'h2',
          ...(serveHttp ? ['http/1.1'] : []),
          ...(serveApi ? [API_PROTOCOL] : []),
        ],
        sessionTimeout: 1,
      },
      (socket) => this.#accept(socket),
    )
    this.#server = server
    this.#gate = new TlsGate({
      server,
      turnMs: HANDSHAKE_SLOT_MS,
      log: this.#options.log,
      // Agents and joining nodes send the shared server name. Other managers send the node id.
      names: [MANAGER_SERVER_NAME, this.#options.nodeId],
    })
    return this.#gate.listen(parseAddress(this.#options.listen))
  }

  /** Switches to the node's renewed certificate for new connections. */
  renewed(): void {
    this.#server?.setSecureContext(tlsOptionsOf(this.#options.identity()))
  }

  recheck(nodeIds: Iterable<string> = this.#membersOf.keys()): void {
    for (const nodeId of nodeIds)
      for (const [socket, { claims, role }] of this.#membersOf.get(nodeId) ?? []) {
        const now = this.#options.findRole(claims)
        if (now === undefined || (role === 'manager' && now === 'worker')) socket.destroy()
      }
  }

  async close(): Promise<void> {
    this.members.destroy()
    this.strangers.destroy()
    for (const socket of this.#sockets) socket.destroy()
    const gate = this.#gate
    this.#gate = undefined
    this.#server = undefined
    await gate?.close()
  }

  #accept(socket: TLSSocket): void {
    this.#sockets.add(socket)
    socket.on('error', () => socket.destroy())
    socket.on('close', () => this.#sockets.delete(socket))
    const certificate = socket.getPeerX509Certificate()
    const { serveHttp } = this.#options
    if (serveHttp && socket.alpnProtocol === 'http/1.1') this.#acceptGuest(socket, serveHttp)
    else if (certificate === undefined) this.#acceptGuest(socket, this.#injectGuest)
    else this.#acceptMember(socket, certificate)
  }

  #acceptMember(socket: TLSSocket, certificate: X509Certificate): void {
    const claims = socket.authorized ? this.#findClaims(certificate) : undefined
    if (claims === undefined) {
      this.#options.log.warn(
        { addr: socket.remoteAddress, reason: String(socket.authorizationError ?? 'no node') },
        'certificate refused',
      )
      socket.destroy()
      return
    }
    const role = this.#options.findRole(claims)
    if (role === undefined) {
      // The connecting node was removed from the cluster. Accept the connection briefly anyway, so
      // that the node receives an error message to show to the operator.
      this.#acceptGuest(socket, this.#injectMember)
      return
    }
    const member: Member = { claims, role }
    const { nodeId } = member.claims
    const ofNode = this.#membersOf.get(nodeId) ?? new Map<TLSSocket, Member>()
    this.#membersOf.set(nodeId, ofNode.set(socket, member))
    // Close the connection when the node's certificate expires. TLS has just accepted the
    // certificate, so if it already looks expired, a clock must be wrong. In that case, keep the
    // connection open.
    const leftMs = certificate.validToDate.getTime() - Date.now()
    const timer =
      leftMs > 0 ? setTimeout(() => socket.destroy(), Math.min(leftMs, 2 ** 31 - 1)) : undefined
    timer?.unref()
    socket.on('close', () => {
      clearTimeout(timer)
      ofNode.delete(socket)
      if (ofNode.size === 0 && this.#membersOf.get(nodeId) === ofNode)
        this.#membersOf.delete(nodeId)
    })
    if (socket.alpnProtocol === API_PROTOCOL) this.#options.serveApi?.(socket)
    else this.#injectMember(socket)
  }

  #findClaims(certificate: X509Certificate): CertificateClaims | undefined {
    try {
      return this.#options.readClaims(certificate.raw)
    } catch {
      return undefined
    }
  }

  /**
   * Accepts a connection from a client that is not a cluster member, so that the client can ask to
   * join or receive an error message. The connection is closed after a few seconds, or sooner if
   * the client sends too much data.
   */
  #acceptGuest(socket: TLSSocket, inject: (socket: TLSSocket, admit: () => void) => void): void {
    const guest: Guest = { socket, addr: socket.remoteAddress ?? '', sinceMs: performance.now() }
    if (!this.#makeRoomFor(guest)) {
      socket.destroy()
      return
    }
    this.#guests.add(guest)
    const timer = setTimeout(() => socket.destroy(), GUEST_TIMEOUT_MS)
    timer.unref()
    const meter = setInterval(() => {
      if (socket.bytesRead > GUEST_BYTES_MAX) socket.destroy()
    }, 50)
    meter.unref()
    const admit = (): void => {
      clearTimeout(timer)
      this.#guests.delete(guest)
    }
    socket.on('close', admit).on('close', () => clearInterval(meter))
    inject(socket, admit)
  }

  /**
   * Makes room for a new unauthenticated client. At the connection limit, this method disconnects
   * the oldest unauthenticated client. If even the oldest one has only just connected, nobody is
   * disconnected, and the method returns false.
   */
  #makeRoomFor({ addr, sinceMs }: Guest): boolean {
    const all = [...this.#guests]
    const sameAddr = all.filter((other) => other.addr === addr)
    const isFull = sameAddr.length >= GUESTS_PER_ADDRESS_MAX
    const oldest = isFull ? sameAddr[0] : all.length >= GUESTS_MAX ? all[0] : undefined
    if (oldest === undefined) return true
    if (sinceMs - oldest.sinceMs < GUEST_GRACE_MS) return false
    this.#guests.delete(oldest)
    oldest.socket.destroy()
    return true
  }
}
