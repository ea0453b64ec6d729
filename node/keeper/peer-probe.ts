/**
 * Tests whether other nodes can be reached. A node is tested only if tasks on this node use tasks
 * there. The test sends UDP datagrams of one byte to a closed port. The kernel of a running host
 * refuses them immediately, even if the daemon there is stopped, busy or of another version.
 * `agent/network/reachability.ts` decides which nodes to test and when a node counts as
 * unreachable.
 */
import { createSocket, type Socket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import { type Peers, Reachability } from '../../agent/network/reachability.ts'
import { systemRandom } from '../io/random.ts'

/**
 * The UDP port to which this node sends probes, which test whether other nodes answer. Raft uses
 * the same port number over TCP, so administrators of firewalls already know it.
 */
const PORT = 7_946
const PROBE = Buffer.from([0])
/**
 * Probes to different nodes are sent together if they are due within this time, in milliseconds. So
 * the process does not have to wake up for each node.
 */
const TICK_MS = 20
/**
 * Node.js reports this error if the kernel of the other host has refused a datagram. The other host
 * is then running.
 */
const REFUSED = 'ECONNREFUSED'

export class PeerProbe {
  readonly #reachability = new Reachability(systemRandom)
  readonly #sockets: Map<string, Socket> = new Map()
  readonly #onChange: () => void
  #known: ReadonlySet<string> = this.#reachability.unreachable
  #timer: NodeJS.Timeout | undefined

  /** `onChange` is called whenever the set `unreachable` has changed. */
  constructor(onChange: () => void) {
    this.#onChange = onChange
  }

  /** The IP addresses of tested nodes that no longer answer. */
  get unreachable(): ReadonlySet<string> {
    return this.#reachability.unreachable
  }

  /** Sets the nodes that are probed. Without any, all sockets are closed. */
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
    // The new list of nodes may change which nodes are unreachable. `onChange` is not called in
    // this case, because the caller of this function reads the unreachable nodes itself afterwards.
    this.#known = this.#reachability.unreachable
    this.#wait()
  }

  #open(address: string): Socket {
    const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4')
    socket.on('error', (error) => this.#noteError(address, error))
    // Connecting fails if there is no route to the node. The next test then opens a new socket.
    socket.connect(PORT, address)
    return socket.unref()
  }

  #noteError(address: string, error: Error | null): void {
    if (error === null || !('code' in error) || error.code !== REFUSED) return
    this.#reachability.noteAnswer(address, performance.now())
    this.#tell()
  }

  #wait(): void {
    clearTimeout(this.#timer)
    const { dueMs } = this.#reachability
    if (dueMs === undefined) return
    const waitMs = Math.max(TICK_MS, dueMs - performance.now())
    // If this process was suspended, answers of other nodes may be waiting. `setImmediate` lets
    // Node.js read them before the process decides which nodes are unreachable.
    this.#timer = setTimeout(() => setImmediate(() => this.#probe()), waitMs).unref()
  }

  #probe(): void {
    for (const address of this.#reachability.takeDue(performance.now())) this.#send(address)
    this.#tell()
    this.#wait()
  }

  #send(address: string): void {
    try {
      this.#sockets.get(address)?.send(PROBE, (error) => this.#noteError(address, error))
    } catch {
      // `send` throws an error if the socket is not connected, because there was no route to the
      // node when the socket was opened. A new socket then replaces the old one.
      this.#sockets.get(address)?.close()
      this.#sockets.set(address, this.#open(address))
    }
  }

  #tell(): void {
    const { unreachable } = this.#reachability
    if (unreachable === this.#known) return
    this.#known = unreachable
    this.#onChange()
  }
}
