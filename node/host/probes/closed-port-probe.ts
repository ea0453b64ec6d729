/**
 * Probes other nodes with UDP datagrams to a closed port. The remote kernel answers with an ICMP
 * error, so the answer does not depend on the remote daemon. These probes test the WireGuard
 * tunnels and the hosts on a macvlan network.
 */
import { createSocket, type Socket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import { systemCodeOf } from '../../../lib/system-error.ts'
import { RAFT_PORT } from '../../../rules/swarm-ports.ts'
import { PeerProbe, type PeerProbeOptions } from './peer-probe.ts'

/** Raft uses the same port number over TCP, so firewall administrators already know it. */
const CLOSED_PORT = RAFT_PORT
const DATAGRAM = new Uint8Array(1)
/** The error code when the remote kernel refuses a datagram, which proves that it is reachable. */
const REFUSED = 'ECONNREFUSED'

export class ClosedPortProbe {
  readonly #probe: PeerProbe
  #targets: ReadonlyMap<string, string> = new Map()
  /** The socket for each node. Only a connected socket reports ICMP errors. */
  readonly #sockets: Map<string, Socket> = new Map()

  constructor(options: Omit<PeerProbeOptions, 'send'>) {
    this.#probe = new PeerProbe({ ...options, send: (node) => this.#send(node) })
  }

  get unreachable(): ReadonlySet<string> {
    return this.#probe.unreachable
  }

  /** Sets the nodes to probe. `targets` maps each node to the address that gets its probes. */
  setPeers(targets: ReadonlyMap<string, string>, nodeCount: number): void {
    for (const [node, socket] of this.#sockets)
      if (targets.get(node) !== this.#targets.get(node)) {
        this.#sockets.delete(node)
        socket.close()
      }
    this.#targets = targets
    this.#probe.setPeers(targets.keys(), nodeCount)
  }

  #send(node: string): void {
    const known = this.#sockets.get(node)
    const address = this.#targets.get(node)
    if (address === undefined || (known !== undefined && this.#trySend(known, node))) return
    known?.close()
    const socket = createSocket(isIPv6(address) ? 'udp6' : 'udp4').unref()
    this.#sockets.set(node, socket)
    socket.on('error', (error) => this.#noteError(node, error))
    socket.once('connect', () => this.#trySend(socket, node))
    socket.connect(CLOSED_PORT, address)
  }

  /** Returns false if the socket is not connected, as when there was no route to the node. */
  #trySend(socket: Socket, node: string): boolean {
    try {
      socket.send(DATAGRAM, (error) => this.#noteError(node, error))
      return true
    } catch {
      return false
    }
  }

  #noteError(node: string, error: Error | null): void {
    if (systemCodeOf(error) === REFUSED) this.#probe.recordAnswer(node)
  }
}
