/**
 * RaftTransport sends Raft messages between managers as length-prefixed frames over mutual TLS.
 * Each pair of managers has one connection in each direction. Each snapshot gets its own
 * connection, so that it does not delay heartbeats. The transport checks that a peer's certificate,
 * its Raft id and each message's sender all match. If a peer reads too slowly, messages to it are
 * dropped, and Raft resends them. The transport also reports when a peer connects or disconnects.
 *
 * It runs in the consensus thread. It does not use gRPC, because a second copy of grpc-js in that
 * thread would cost 10 MB and double the time per message (docs/contributing/raft.md).
 */
import { connect, createServer, type Server, type TLSSocket } from 'node:tls'
import { Fields } from '../../lib/json/json-fields.ts'
import type { Log } from '../../lib/log.ts'
import type { CertificateClaims } from '../../manager/ca/claims.ts'
import type { Message } from '../../manager/raft/message.ts'
import { decodeMessage, encodeMessage } from '../../proto/gen/raft.ts'
import type { Member } from '../../proto/gen/types.ts'
import { formatAddress, parseAddress } from './address.ts'
import { MANAGER_SERVER_NAME, type TransportIdentity, tlsOptionsOf } from './node-tls.ts'
import { TlsGate } from './tls-gate.ts'

/** The maximum length of a frame, except for snapshots. A longer frame ends the connection. */
const FRAME_BYTES_MAX = 64 * 1024 * 1024
const SNAPSHOT_BYTES_MAX = 1024 * 1024 * 1024
/**
 * The send queue limit per manager, in bytes. While the queue is full, new messages to that manager
 * are dropped.
 */
const QUEUE_BYTES_MAX = 32 * 1024 * 1024
const RECONNECT_MIN_MS = 50
const RECONNECT_MAX_MS = 1_000
const PING_MS = 500
/** The connection is closed if the peer does not respond for this long. */
const PEER_TIMEOUT_MS = 2_000
const HELLO_BYTES_MAX = 1_024
/**
 * The time after which a slow TLS handshake stops counting toward the limit on concurrent
 * handshakes. The value is small, because the latency between managers is low.
 */
const HANDSHAKE_SLOT_MS = 250
/**
 * How long connections to a removed member stay open, so that the member still learns of its
 * removal.
 */
const REMOVAL_GRACE_MS = 500
/**
 * The maximum number of connections from one node. It allows for one message connection, several
 * snapshot connections, and stale ones left over from a network failure.
 */
const CONNECTIONS_PER_NODE_MAX = 8

export type TransportConfig = {
  readonly raftId: number
  readonly clusterId: string
  /**
   * The epoch (generation number) of this manager's Raft group. Each `force-new-cluster` replaces
   * the group and increments the epoch.
   */
  readonly epoch: number
  readonly listen: string
  readonly identity: TransportIdentity
  readonly readClaims: (certificate: Uint8Array) => CertificateClaims
  readonly log: Log
  /**
   * Returns whether to accept the node `nodeId` with a Raft id that is missing from this manager's
   * log. Another manager must have confirmed that the node joined with this id.
   */
  readonly admits: (raftId: number, nodeId: string) => boolean
  readonly onMessage: (message: Message) => void
  readonly onPeer: (raftId: number, state: 'connected' | 'closed') => void
  readonly onUnreachable: (raftId: number) => void
  readonly onSnapshotSent: (raftId: number, outcome: 'finished' | 'failed') => void
  /**
   * Called when a peer in the same cluster reports a higher epoch (Raft group generation number).
   * This means that `force-new-cluster` has replaced this manager's Raft group.
   */
  readonly onShutOut: (epoch: number) => void
}

type Peer = {
  readonly raftId: number
  addr: string
  socket: TLSSocket | undefined
  isReady: boolean
  retryMs: number
  retryTimer: NodeJS.Timeout | undefined
  heardMs: number
  /** Why the last connection was refused. The same reason is logged only once. */
  refusal: string | undefined
}

/** A connection that another manager has opened to this one. */
type Incoming = {
  readonly claims: CertificateClaims
  /** The Raft id from the peer's first frame, or 0 until that frame arrives. */
  raftId: number
}

/**
 * The kinds of frames. A frame consists of a length (4 bytes, big-endian), the kind (1 byte), and
 * the body. The length includes the kind and the body.
 */
const KIND = { hello: 0, message: 1, ping: 2, pong: 3, snapshot: 4, epoch: 5 } as const

export class RaftTransport {
  #config: TransportConfig
  #identity: TransportIdentity
  #server: Server | undefined
  #gate: TlsGate | undefined
  #peers = new Map<number, Peer>()
  /** The node id for each Raft id. Empty until this manager knows the members of its Raft group. */
  #nodeOf = new Map<number, string>()
  /** The address of each member in the Raft group's configuration, by Raft id. */
  #addrs = new Map<number, string>()
  /**
   * Address overrides for members that have moved. `addr` is the member's new address. `insteadOf`
   * is its old address, which the Raft configuration still lists.
   */
  #addrOverrides = new Map<number, { readonly insteadOf: string; readonly addr: string }>()
  /** The Raft ids of members removed since this process started. Raft ids are never reused. */
  #removed = new Set<number>()
  /**
   * The deny list of former managers. It maps each node id to the expiry time of the node's last
   * known certificate, in milliseconds. Certificates that expire later are accepted, so the node
   * can be promoted again.
   */
  #denyList = new Map<string, number>()
  /** Incoming connections from other managers, oldest first. */
  #incoming = new Map<TLSSocket, Incoming>()
  #removalTimers = new Set<NodeJS.Timeout>()
  /** The connections used to send snapshots. */
  #snapshots = new Set<TLSSocket>()
  /**
   * The latest incoming connection from each member, keyed by Raft id. Replies use it if this
   * manager does not know the member's address yet.
   */
  #replySockets = new Map<number, TLSSocket>()
  #pingTimer: NodeJS.Timeout | undefined
  #isClosed = false

  constructor(config: TransportConfig) {
    this.#config = config
    this.#identity = config.identity
  }

  /** Starts listening and resolves with the port number. */
  async listen(): Promise<number> {
    const server = createServer({ ...tlsOptionsOf(this.#identity), requestCert: true }, (socket) =>
      this.#accept(socket),
    )
    this.#server = server
    this.#gate = new TlsGate({
      server,
      names: [MANAGER_SERVER_NAME],
      turnMs: HANDSHAKE_SLOT_MS,
      log: this.#config.log,
    })
    const port = await this.#gate.listen(parseAddress(this.#config.listen))
    this.#pingTimer = setInterval(() => this.#ping(), PING_MS)
    return port
  }

  /**
   * Sets the members of the Raft group. The transport connects to new members, reconnects to
   * members with a new address, and disconnects from removed ones.
   */
  setMembers(members: readonly Member[]): void {
    const before = [...this.#nodeOf.keys()]
    this.#nodeOf = new Map(members.map((member) => [member.raftId, member.nodeId]))
    const gone = before.filter((raftId) => !this.#nodeOf.has(raftId))
    for (const raftId of gone) {
      this.#removed.add(raftId)
      this.#addrs.delete(raftId)
      this.#addrOverrides.delete(raftId)
    }
    if (gone.length > 0) this.#closeRemovedLater()
    for (const member of members) {
      if (member.raftId === this.#config.raftId) continue
      const known = this.#peers.get(member.raftId)
      this.#addrs.set(member.raftId, member.raftAddr)
      const elsewhere = this.#addrOverrides.get(member.raftId)
      const addr = elsewhere?.insteadOf === member.raftAddr ? elsewhere.addr : member.raftAddr
      if (known === undefined) this.#dial(this.#addPeer(member.raftId, addr))
      else this.#move(known, addr)
    }
  }

  /**
   * Updates the deny list of former managers. Each node id comes with the expiry time of the node's
   * last known certificate. A newer certificate is accepted, because the node might have been
   * promoted again. A time of 0 removes the node from the list.
   */
  updateDenyList(untilMs: Iterable<readonly [nodeId: string, untilMs: number]>): void {
    for (const [nodeId, until] of untilMs)
      if (until === 0) this.#denyList.delete(nodeId)
      else this.#denyList.set(nodeId, until)
    for (const [socket, { raftId, claims }] of this.#incoming)
      if (raftId !== 0 && this.#denyListRefusal(raftId, claims) !== undefined) socket.destroy()
  }

  /**
   * Records that a node's address has changed to `host`, and connects to the new address. The new
   * address is used until the node's address in the Raft configuration changes, or a dial fails.
   */
  overrideAddress(nodeId: string, host: string): void {
    for (const peer of this.#peers.values()) {
      const insteadOf = this.#addrs.get(peer.raftId)
      if (this.#nodeOf.get(peer.raftId) !== nodeId || peer.isReady || insteadOf === undefined)
        continue
      const addr = formatAddress({ host, port: parseAddress(insteadOf).port })
      this.#addrOverrides.set(peer.raftId, { insteadOf, addr })
      this.#move(peer, addr)
    }
  }

  /** Goes back to the configured address if the override is the one that could not be reached. */
  #dropOverride(peer: Peer, failedAddr: string): void {
    if (this.#addrOverrides.get(peer.raftId)?.addr !== failedAddr) return
    this.#addrOverrides.delete(peer.raftId)
    peer.addr = this.#addrs.get(peer.raftId) ?? peer.addr
  }

  #move(peer: Peer, addr: string): void {
    if (peer.addr === addr) return
    peer.addr = addr
    peer.socket?.destroy()
  }

  /** Uses the node's renewed certificate for new connections. Existing connections stay open. */
  setIdentity(identity: TransportIdentity): void {
    this.#identity = identity
    this.#server?.setSecureContext(tlsOptionsOf(this.#identity))
  }

  /** Sends the messages. If one has to be dropped, its recipient is reported as unreachable. */
  send(messages: readonly Message[]): void {
    const frames = new Map<number, Buffer[]>()
    for (const message of messages) {
      if (message.type === 'snapshot') {
        this.#sendSnapshot(message)
        continue
      }
      const list = frames.get(message.to)
      const frame = frameOf(KIND.message, encodeMessage(message))
      if (list === undefined) frames.set(message.to, [frame])
      else list.push(frame)
    }
    for (const [to, list] of frames) {
      const peer = this.#peers.get(to)
      // Messages normally use an outgoing connection. A new member knows no addresses until its
      // first snapshot, so it replies on the incoming one.
      const socket = peer?.isReady ? peer.socket : this.#replySockets.get(to)
      if (socket === undefined || socket.writableLength > QUEUE_BYTES_MAX) {
        this.#config.onUnreachable(to)
        continue
      }
      socket.write(list.length === 1 && list[0] !== undefined ? list[0] : Buffer.concat(list))
    }
  }

  close(): void {
    this.#isClosed = true
    clearInterval(this.#pingTimer)
    for (const timer of this.#removalTimers) clearTimeout(timer)
    void this.#gate?.close()
    for (const socket of [...this.#incoming.keys(), ...this.#snapshots]) socket.destroy()
    for (const peer of [...this.#peers.values()]) this.#dropPeer(peer)
  }

  /**
   * Closes connections to removed members after a delay, so that they can learn of their removal
   * first.
   */
  #closeRemovedLater(): void {
    const timer = setTimeout(() => {
      this.#removalTimers.delete(timer)
      for (const [socket, { raftId }] of this.#incoming)
        if (this.#removed.has(raftId)) socket.destroy()
      for (const peer of [...this.#peers.values()])
        if (this.#removed.has(peer.raftId)) this.#dropPeer(peer)
    }, REMOVAL_GRACE_MS)
    this.#removalTimers.add(timer)
  }

  #addPeer(raftId: number, addr: string): Peer {
    const peer: Peer = {
      raftId,
      addr,
      socket: undefined,
      isReady: false,
      retryMs: RECONNECT_MIN_MS,
      retryTimer: undefined,
      heardMs: 0,
      refusal: undefined,
    }
    this.#peers.set(raftId, peer)
    return peer
  }

  #dropPeer(peer: Peer): void {
    this.#peers.delete(peer.raftId)
    clearTimeout(peer.retryTimer)
    peer.socket?.destroy()
  }

  #dial(peer: Peer): void {
    if (this.#isClosed) return
    const { addr } = peer
    const socket = this.#connect(addr)
    peer.socket = socket
    peer.heardMs = performance.now()
    // Set a connect timeout. Without one, an attempt to reach a powered-off host would hang for
    // minutes, even if the host came back sooner.
    const timer = setTimeout(() => socket.destroy(), PEER_TIMEOUT_MS)
    socket.on('secureConnect', () => {
      clearTimeout(timer)
      const refusal = this.#refusalOf(socket, peer.raftId)
      if (refusal !== undefined && refusal !== peer.refusal)
        this.#config.log.warn({ peer: peer.raftId, addr: peer.addr, refusal }, 'raft peer refused')
      peer.refusal = refusal
      if (refusal !== undefined) {
        socket.destroy()
        return
      }
      socket.write(frameOf(KIND.hello, this.#hello()))
      peer.isReady = true
      peer.heardMs = performance.now()
      this.#config.onPeer(peer.raftId, 'connected')
    })
    readFrames(
      socket,
      () => FRAME_BYTES_MAX,
      (kind, body) => {
        peer.heardMs = performance.now()
        // Reset the reconnect backoff on receiving a frame, which shows that the peer has accepted
        // this node. A successful TLS handshake is not enough. The peer may refuse this node
        // afterward, and reconnecting would then become a busy loop.
        peer.retryMs = RECONNECT_MIN_MS
        if (kind === KIND.message && peer.isReady) this.#deliver(socket, peer.raftId, body)
        if (kind === KIND.epoch && peer.isReady) this.#noteEpoch(parseHello(body)?.epoch ?? 0)
      },
    )
    socket.on('error', () => socket.destroy())
    socket.on('close', () => {
      clearTimeout(timer)
      const wasReady = peer.isReady
      peer.isReady = false
      peer.socket = undefined
      if (wasReady) this.#config.onPeer(peer.raftId, 'closed')
      else this.#dropOverride(peer, addr)
      if (this.#isClosed || this.#peers.get(peer.raftId) !== peer) return
      peer.retryTimer = setTimeout(() => this.#dial(peer), peer.retryMs)
      peer.retryMs = Math.min(peer.retryMs * 2, RECONNECT_MAX_MS)
    })
  }

  #connect(addr: string): TLSSocket {
    const { host, port } = parseAddress(addr)
    const socket = connect({
      ...tlsOptionsOf(this.#identity),
      host,
      port,
      servername: MANAGER_SERVER_NAME,
      // TLS need not check the server's host name, because `#refusalOf` compares the node id in the
      // certificate with the expected one.
      checkServerIdentity: () => undefined,
    })
    socket.setNoDelay(true)
    socket.setTimeout(PEER_TIMEOUT_MS * 5)
    return socket
  }

  /**
   * Returns why the peer's certificate does not match the expected member, or undefined if it
   * matches.
   */
  #refusalOf(socket: TLSSocket, raftId: number | undefined): string | undefined {
    if (!socket.authorized) return `not authorized: ${String(socket.authorizationError)}`
    const claims = this.#claimsOf(socket)
    if (claims === undefined) return 'no node certificate'
    if (claims.clusterId !== this.#config.clusterId) return 'certificate of another cluster'
    if (claims.role !== 'manager') return 'certificate of a worker'
    if (raftId === undefined) return undefined
    if (this.#removed.has(raftId)) return `member ${raftId} was removed`
    const nodeId = this.#nodeOf.get(raftId)
    if (nodeId !== undefined && nodeId !== claims.nodeId)
      return `member ${raftId} is node ${nodeId}, not ${claims.nodeId}`
    return this.#denyListRefusal(raftId, claims)
  }

  #denyListRefusal(raftId: number, { nodeId, notAfterMs }: CertificateClaims): string | undefined {
    if (this.#nodeOf.has(raftId) || notAfterMs > (this.#denyList.get(nodeId) ?? 0)) return undefined
    return `node ${nodeId} is no longer a manager`
  }

  /** Returns why a sender is refused as unknown, or undefined if it is a member. */
  #unknownRefusal(raftId: number, { nodeId }: CertificateClaims): string | undefined {
    if (this.#nodeOf.has(raftId) || this.#config.admits(raftId, nodeId)) return undefined
    return (
      `there is no member ${raftId}: if the other managers were replaced while this one was ` +
      'away, run "tsswarm swarm reconnect" here with the address of a current manager'
    )
  }

  #claimsOf(socket: TLSSocket): CertificateClaims | undefined {
    const certificate = socket.getPeerX509Certificate()
    if (certificate === undefined) return undefined
    try {
      return this.#config.readClaims(certificate.raw)
    } catch {
      return undefined
    }
  }

  #hello(): Uint8Array {
    const { clusterId, raftId, epoch } = this.#config
    return Buffer.from(JSON.stringify({ cluster: clusterId, from: raftId, epoch }))
  }

  /**
   * If the peer's `epoch` is higher than this manager's, reports that this manager must stop. The
   * epoch is the Raft group's generation number. A higher one means that `force-new-cluster` has
   * replaced this manager's group.
   */
  #noteEpoch(epoch: number): void {
    if (epoch > this.#config.epoch && !this.#isClosed) this.#config.onShutOut(epoch)
  }

  #accept(socket: TLSSocket): void {
    if (this.#isClosed) {
      socket.destroy()
      return
    }
    const claims = this.#claimsOf(socket)
    if (claims === undefined || this.#refusalOf(socket, undefined) !== undefined) {
      this.#config.log.warn(
        { addr: socket.remoteAddress, refusal: this.#refusalOf(socket, undefined) },
        'raft connection refused',
      )
      socket.destroy()
      return
    }
    this.#makeRoomFor(claims.nodeId)
    const incoming: Incoming = { claims, raftId: 0 }
    this.#incoming.set(socket, incoming)
    socket.setNoDelay(true)
    socket.setTimeout(PEER_TIMEOUT_MS * 5, () => socket.destroy())
    socket.on('error', () => socket.destroy())
    // Set a timer that closes the connection when the peer's certificate expires, so that the peer
    // reconnects with a renewed one.
    //
    // The certificate might already look expired here, although TLS has just accepted it. That is a
    // clock problem, which reconnecting would not fix. So leave such a connection open.
    const leftMs = claims.notAfterMs - Date.now()
    const expiry =
      leftMs > 0 ? setTimeout(() => socket.destroy(), Math.min(leftMs, 2 ** 31 - 1)) : undefined
    socket.on('close', () => {
      clearTimeout(expiry)
      if (this.#replySockets.get(incoming.raftId) === socket)
        this.#replySockets.delete(incoming.raftId)
      this.#incoming.delete(socket)
    })
    const bytesMax = (): number => (incoming.raftId === 0 ? HELLO_BYTES_MAX : SNAPSHOT_BYTES_MAX)
    readFrames(socket, bytesMax, (kind, body) => this.#receive(socket, incoming, { kind, body }))
  }

  /**
   * Limits the number of connections from one node, so that it cannot exhaust this process's file
   * descriptors. If there are too many, the oldest one is closed.
   */
  #makeRoomFor(nodeId: string): void {
    const sameNode = [...this.#incoming].filter(([, { claims }]) => claims.nodeId === nodeId)
    if (sameNode.length >= CONNECTIONS_PER_NODE_MAX) sameNode[0]?.[0].destroy()
  }

  #receive(
    socket: TLSSocket,
    incoming: Incoming,
    { kind, body }: { readonly kind: number; readonly body: Buffer },
  ): void {
    const from = incoming.raftId
    if (from === 0) {
      const said = kind === KIND.hello ? this.#checkHello(socket, incoming, body) : undefined
      // Use `destroySoon`, so that the reason for the refusal is flushed to the peer before the
      // connection closes.
      if (said === undefined) socket.destroySoon()
      else incoming.raftId = said
      return
    }
    // Remember this connection so that replies to the peer can use it. Skip a connection that
    // carries a snapshot, because it is closed right after the transfer.
    if (kind !== KIND.snapshot) this.#replySockets.set(from, socket)
    if (kind === KIND.ping) socket.write(frameOf(KIND.pong, NO_BODY))
    if (kind !== KIND.message && kind !== KIND.snapshot) return
    // A sender that another manager confirmed may turn out to be removed, so check every message.
    if (this.#unknownRefusal(from, incoming.claims) === undefined) this.#deliver(socket, from, body)
    else socket.destroy()
  }

  /**
   * Validates the first frame on an incoming connection. Returns the peer's Raft id, or undefined
   * if the connection is refused.
   */
  #checkHello(socket: TLSSocket, { claims }: Incoming, body: Buffer): number | undefined {
    const hello = parseHello(body)
    const isOwn = hello?.cluster === this.#config.clusterId
    const from = isOwn ? hello.from : undefined
    const refusal =
      from === undefined
        ? 'not a valid greeting for this cluster'
        : (this.#refusalOf(socket, from) ??
          // Compare epochs (Raft group generation numbers) before checking membership. The
          // comparison tells a peer with an old epoch that its group was replaced. That peer is not
          // a member, so the membership check would refuse it without explanation.
          this.#compareEpochs(socket, hello?.epoch ?? 0) ??
          this.#unknownRefusal(from, claims))
    if (refusal === undefined) return from
    const isRemoved = from !== undefined && this.#removed.has(from)
    this.#config.log[isRemoved ? 'debug' : 'warn'](
      { addr: socket.remoteAddress, refusal },
      'raft connection refused',
    )
    return undefined
  }

  /**
   * Compares the peer's epoch (Raft group generation number) with this manager's. Returns the
   * reason for refusing the peer if they differ, or undefined if they match. A peer with an older
   * epoch is also sent the current one, so that it learns that its group was replaced.
   */
  #compareEpochs(socket: TLSSocket, epoch: number): string | undefined {
    this.#noteEpoch(epoch)
    if (epoch === this.#config.epoch) return undefined
    if (epoch < this.#config.epoch) socket.write(frameOf(KIND.epoch, this.#hello()))
    return `of epoch ${epoch}, and this group is in epoch ${this.#config.epoch}`
  }

  #deliver(socket: TLSSocket, from: number, body: Buffer): void {
    const message = this.#decode(from, body)
    if (message === undefined || message.from !== from || message.to !== this.#config.raftId) {
      this.#config.log.warn(
        { from, claimed: message?.from, to: message?.to },
        'raft message unreadable or misaddressed',
      )
      socket.destroy()
      return
    }
    // Do not catch errors from Raft here, because a failed assertion must stop the node.
    this.#config.onMessage(message)
  }

  #decode(from: number, body: Buffer): Message | undefined {
    try {
      return decodeMessage(body)
    } catch (error) {
      this.#config.log.warn({ from, error: String(error) }, 'raft message unreadable')
      return undefined
    }
  }

  /** Sends a snapshot on its own connection, which is closed afterwards. */
  #sendSnapshot(message: Message): void {
    const peer = this.#peers.get(message.to)
    if (peer === undefined) {
      this.#config.onSnapshotSent(message.to, 'failed')
      return
    }
    let isDone = false
    const done = (outcome: 'finished' | 'failed'): void => {
      if (isDone) return
      isDone = true
      if (!this.#isClosed) this.#config.onSnapshotSent(message.to, outcome)
    }
    const socket = this.#connect(peer.addr)
    this.#snapshots.add(socket)
    socket.on('timeout', () => socket.destroy())
    socket.on('error', () => socket.destroy())
    socket.on('close', () => {
      this.#snapshots.delete(socket)
      done('failed')
    })
    socket.on('secureConnect', () => {
      if (this.#refusalOf(socket, peer.raftId) !== undefined) {
        socket.destroy()
        return
      }
      socket.write(frameOf(KIND.hello, this.#hello()))
      socket.write(frameOf(KIND.snapshot, encodeMessage(message)), () => {
        done('finished')
        socket.end()
      })
    })
  }

  #ping(): void {
    const now = performance.now()
    for (const peer of this.#peers.values()) {
      if (!peer.isReady || peer.socket === undefined) continue
      if (now - peer.heardMs > PEER_TIMEOUT_MS) peer.socket.destroy()
      else peer.socket.write(frameOf(KIND.ping, NO_BODY))
    }
  }
}

const NO_BODY = new Uint8Array(0)

function frameOf(kind: number, body: Uint8Array): Buffer {
  const frame = Buffer.allocUnsafe(5 + body.length)
  frame.writeUInt32BE(body.length + 1, 0)
  frame[4] = kind
  frame.set(body, 5)
  return frame
}

/** Calls `onFrame` for each complete frame received. An oversized frame closes the connection. */
function readFrames(
  socket: TLSSocket,
  bytesMax: () => number,
  onFrame: (kind: number, body: Buffer) => void,
): void {
  let chunks: Buffer[] = []
  let length = 0
  const peekLength = (): number => {
    if (length < 4) return Number.POSITIVE_INFINITY
    if ((chunks[0]?.length ?? 0) < 4) chunks = [Buffer.concat(chunks)]
    return chunks[0]?.readUInt32BE(0) ?? Number.POSITIVE_INFINITY
  }
  socket.on('data', (chunk: Buffer) => {
    chunks.push(chunk)
    length += chunk.length
    let size = peekLength()
    if (size !== Number.POSITIVE_INFINITY && size > bytesMax()) {
      socket.destroy()
      return
    }
    if (length < 4 + size) return
    let buffer = chunks.length === 1 && chunks[0] !== undefined ? chunks[0] : Buffer.concat(chunks)
    while (buffer.length >= 4) {
      size = buffer.readUInt32BE(0)
      if (size < 1 || size > bytesMax()) {
        socket.destroy()
        return
      }
      if (buffer.length < 4 + size) break
      onFrame(buffer[4] ?? 0, buffer.subarray(5, 4 + size))
      if (socket.destroyed) return
      buffer = buffer.subarray(4 + size)
    }
    chunks = buffer.length === 0 ? [] : [buffer]
    length = buffer.length
  })
}

type Hello = { readonly cluster: string; readonly from: number; readonly epoch: number }

function parseHello(body: Buffer): Hello | undefined {
  try {
    const fields = new Fields(JSON.parse(body.toString('utf8')))
    const [from, epoch] = [fields.integer('from'), fields.integer('epoch')]
    return from > 0 && epoch > 0 ? { cluster: fields.text('cluster'), from, epoch } : undefined
  } catch {
    return undefined
  }
}
