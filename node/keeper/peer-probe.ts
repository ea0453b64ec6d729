/**
 * Probes whether other nodes are reachable. It probes only the nodes that this node might send
 * connections to. `agent/network/reachability.ts` picks these nodes and decides when a node counts
 * as unreachable. `agent/network/probe-packet.ts` describes the probes and their answers.
 */
import { createSocket, type Socket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import { ANSWER_CODE, HOST_PROBE_PORT, PROBE } from '../../agent/network/probe-packet.ts'
import {
  type Peers,
  type ProbeTarget,
  Reachability,
  type Unreachable,
} from '../../agent/network/reachability.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { systemRandom } from '../io/random.ts'

/**
 * Probes that are due within this many milliseconds are sent as one batch, so that the process does
 * not wake up for each node.
 */
const TICK_MS = 20
const EARLY_MS = 2
/** The error code when the remote kernel refuses a UDP probe, which proves that the host is up. */
const REFUSED = 'ECONNREFUSED'

type Sockets = { [Port in ProbeTarget['port']]?: Socket }

export class PeerProbe {
  readonly #reachability = new Reachability(systemRandom)
  /** The sockets for each node's address. A socket is opened for its first probe. */
  readonly #sockets: Map<string, Sockets> = new Map()
  readonly #onChange: () => void
  #vxlanPort = 0
  #known: Unreachable = this.#reachability.unreachable
  #timer: NodeJS.Timeout | undefined

  /** `onChange` is called whenever `unreachable` changes. */
  constructor(onChange: () => void) {
    this.#onChange = onChange
  }

  get unreachable(): Unreachable {
    return this.#reachability.unreachable
  }

  /** Sets the nodes to probe. An empty list closes all probe sockets. */
  setPeers(peers: Peers, vxlanPort: number): void {
    for (const [address, sockets] of this.#sockets)
      if (!peers.addresses.has(address) || vxlanPort !== this.#vxlanPort) {
        this.#sockets.delete(address)
        for (const socket of Object.values(sockets)) socket.close()
      }
    this.#vxlanPort = vxlanPort
    this.#reachability.setPeers(peers, performance.now())
    // The caller of `setPeers` reads the new unreachable nodes itself. Mark them as already
    // reported, to avoid a redundant notification.
    this.#known = this.#reachability.unreachable
    this.#wait()
  }

  #wait(): void {
    clearTimeout(this.#timer)
    const { dueMs } = this.#reachability
    if (dueMs === undefined) return
    // A timer can fire a moment early, which would delay the probe by a whole tick.
    const waitMs = Math.max(TICK_MS, dueMs - performance.now() + EARLY_MS)
    // If this process was suspended, probe replies from other nodes might be waiting unread.
    // `setImmediate` lets Node.js read the replies first, so that their senders are not declared
    // unreachable.
    this.#timer = setTimeout(() => setImmediate(() => this.#probe()), waitMs).unref()
  }

  #probe(): void {
    for (const target of this.#reachability.takeDue(performance.now())) this.#send(target)
    this.#notify()
    this.#wait()
  }

  #send(target: ProbeTarget): void {
    const sockets = this.#sockets.get(target.address) ?? {}
    this.#sockets.set(target.address, sockets)
    const socket = sockets[target.port]
    if (socket !== undefined && this.#trySend(socket, target)) return
    socket?.close()
    sockets[target.port] = this.#open(target)
  }

  /** Returns false if the socket is not connected, as when there was no route to the node. */
  #trySend(socket: Socket, target: ProbeTarget): boolean {
    try {
      socket.send(PROBE, (error) => this.#noteError(target, error))
      return true
    } catch {
      return false
    }
  }

  /** Opens a socket, and sends a probe as soon as it is connected. */
  #open(target: ProbeTarget): Socket {
    const { address, port } = target
    const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    socket.on('error', (error) => this.#noteError(target, error))
    socket.once('connect', () => this.#trySend(socket, target))
    socket.connect(port === 'vxlan' ? this.#vxlanPort : HOST_PROBE_PORT, address)
    return socket.unref()
  }

  #noteError(target: ProbeTarget, error: Error | null): void {
    const code = systemCodeOf(error)
    const isFromRules = code === ANSWER_CODE
    if (!isFromRules && code !== REFUSED) return
    this.#reachability.recordReply({ ...target, isFromRules }, performance.now())
    this.#notify()
  }

  #notify(): void {
    const { unreachable } = this.#reachability
    if (unreachable === this.#known) return
    this.#known = unreachable
    this.#onChange()
  }
}
