/**
 * Probes whether other nodes are reachable. It probes only the nodes that this node might send
 * connections to. `agent/network/reachability.ts` picks these nodes and decides when a node counts
 * as unreachable.
 *
 * A probe is a one-byte UDP datagram to a closed port. The remote kernel replies with ICMP "port
 * unreachable". This works even if the remote daemon is stopped, is busy, or runs a different
 * version.
 */
import { createSocket, type Socket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import { type Peers, Reachability } from '../../agent/network/reachability.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { systemRandom } from '../io/random.ts'

/**
 * The destination UDP port for reachability probes. Raft uses the same port number over TCP, so
 * firewall administrators already know it.
 */
const PORT = 7_946
const PROBE = Buffer.from([0])
/**
 * Probes that are due within this many milliseconds are sent as one batch, so that the process does
 * not wake up for each node.
 */
const TICK_MS = 20
/** The error code when the remote kernel refuses a UDP probe, which proves that the host is up. */
const REFUSED = 'ECONNREFUSED'

export class PeerProbe {
  readonly #reachability = new Reachability(systemRandom)
  readonly #sockets: Map<string, Socket> = new Map()
  readonly #onChange: () => void
  #known: ReadonlySet<string> = this.#reachability.unreachable
  #timer: NodeJS.Timeout | undefined

  /** `onChange` is called whenever the `unreachable` set changes. */
  constructor(onChange: () => void) {
    this.#onChange = onChange
  }

  /** The IP addresses of probed nodes that have stopped responding. */
  get unreachable(): ReadonlySet<string> {
    return this.#reachability.unreachable
  }

  /** Sets the nodes to probe. An empty list closes all probe sockets. */
  setPeers(peers: Peers): void {
    const { addresses } = peers
    for (const [address, socket] of this.#sockets)
      if (!addresses.has(address)) {
        this.#sockets.delete(address)
        socket.close()
      }
    for (const address of addresses)
      if (!this.#sockets.has(address)) this.#sockets.set(address, this.#open(address))
    this.#reachability.setPeers(peers, performance.now())
    // The caller of `setPeers` reads the new set of unreachable nodes itself. Mark that set as
    // already reported, to avoid a redundant notification.
    this.#known = this.#reachability.unreachable
    this.#wait()
  }

  #open(address: string): Socket {
    const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    socket.on('error', (error) => this.#noteError(address, error))
    // `connect` fails if there is no route to the node. The next probe then retries with a new
    // socket.
    socket.connect(PORT, address)
    return socket.unref()
  }

  #noteError(address: string, error: Error | null): void {
    if (systemCodeOf(error) !== REFUSED) return
    this.#reachability.recordReply(address, performance.now())
    this.#notify()
  }

  #wait(): void {
    clearTimeout(this.#timer)
    const { dueMs } = this.#reachability
    if (dueMs === undefined) return
    const waitMs = Math.max(TICK_MS, dueMs - performance.now())
    // If this process was suspended, probe replies from other nodes might be waiting unread.
    // `setImmediate` lets Node.js read the replies first, so that their senders are not declared
    // unreachable.
    this.#timer = setTimeout(() => setImmediate(() => this.#probe()), waitMs).unref()
  }

  #probe(): void {
    for (const address of this.#reachability.takeDue(performance.now())) this.#send(address)
    this.#notify()
    this.#wait()
  }

  #send(address: string): void {
    try {
      this.#sockets.get(address)?.send(PROBE, (error) => this.#noteError(address, error))
    } catch {
      // `send` throws if the socket failed to connect, which happens when there is no route to the
      // node. Open a new socket, so that the next probe can try again.
      this.#sockets.get(address)?.close()
      this.#sockets.set(address, this.#open(address))
    }
  }

  #notify(): void {
    const { unreachable } = this.#reachability
    if (unreachable === this.#known) return
    this.#known = unreachable
    this.#onChange()
  }
}
