/**
 * Computes the commands that set up WireGuard tunnels between nodes. The tunnels carry the packets
 * of encrypted networks (docs/encryption.md). The code calls a tunnel a "path". Each node keeps its
 * WireGuard interfaces in a separate namespace, so that nobody can inject unencrypted packets.
 *
 * A WireGuard interface has only one private key, so a key rotation creates a second interface. The
 * route to a peer switches to the new interface once that interface has exchanged packets with the
 * peer. The old interface is removed only when no route uses it, so no packet is lost.
 */

import type { PathKey } from '../../proto/gen/objects.ts'
import { isEncrypted, tunnelAddressOf } from '../../rules/encryption.ts'
import { IPV6_MTU_MIN, VXLAN_BYTES } from '../../rules/vxlan.ts'
import {
  inNamespace,
  type NetworkCommand,
  type RunCommand,
  run,
  runBatch,
  runIn,
  runSysctls,
  tryRun,
} from './command.ts'
import { pathLinkName, pathsName } from './names.ts'
import type { NetworkTable } from './swarm/network-table.ts'

export const PATH_PORT_FIRST = 51_820
/**
 * The number of UDP ports that WireGuard may use, starting at the configured port. A key rotation
 * needs two ports, because the old and new WireGuard links exist side by side. The remaining ports
 * are fallbacks in case one is taken.
 */
export const PATH_PORTS = 10
/**
 * The WireGuard keepalive interval, in seconds. Keepalives show that a new link works before any
 * traffic is routed over it. They also keep the connection open through firewalls between the
 * nodes.
 */
const KEEPALIVE_S = 25

/** The desired state of this node's encrypted tunnels to other nodes. */
export type Paths = {
  /** This node's own address inside the encrypted tunnels. */
  readonly address: string
  readonly generation: number
  /** Size of the largest packet that must fit through the encrypted tunnels, in bytes. */
  readonly mtu: number
  /** The other nodes, keyed by their address inside the encrypted tunnels. */
  readonly nodes: ReadonlyMap<string, PathNode>
}

export type PathNode = { readonly nodeAddr: string; readonly keys: readonly PathKey[] }

export type FoundPaths = {
  readonly links: readonly PathLink[]
  /**
   * The routes to other nodes through encrypted tunnels. Maps each node's tunnel address to the
   * name of the WireGuard link that its route uses.
   */
  readonly routes: ReadonlyMap<string, string>
}

export type PathLink = {
  readonly name: string
  readonly generation: number
  readonly publicKey: string
  readonly port: number
  /** The peers of this WireGuard link (other nodes), by public key. */
  readonly peers: ReadonlyMap<string, PathPeer>
}

export type PathPeer = {
  /** The peer's address and UDP port as `ADDRESS:PORT`, the format that the WireGuard tools use. */
  readonly endpoint: string
  /**
   * The peer's address inside the WireGuard tunnel. Packets from this peer with any other source
   * address are dropped.
   */
  readonly address: string
  /**
   * Whether this node and the peer have exchanged packets over this WireGuard link. Routes prefer
   * links that are known to work.
   */
  readonly isMet: boolean
}

/**
 * Returns the WireGuard tunnels to other nodes that the networks in `tables` need. Returns
 * undefined if none of these networks is encrypted.
 */
export function planPaths(tables: readonly NetworkTable[], nodeId: string): Paths | undefined {
  const encrypted = tables.filter(({ network }) => isEncrypted(network))
  if (encrypted.length === 0) return undefined
  const nodes = new Map<string, PathNode>()
  for (const { endpoints } of encrypted)
    for (const { path, nodeAddr } of endpoints.values())
      if (path !== undefined && path.nodeId !== nodeId)
        nodes.set(tunnelAddressOf(path.nodeId), { nodeAddr, keys: path.keys })
  return {
    address: tunnelAddressOf(nodeId),
    generation: Math.max(...encrypted.map(({ network }) => network.keyGeneration)),
    mtu: Math.max(IPV6_MTU_MIN, ...encrypted.map(({ network }) => network.mtu + VXLAN_BYTES[128])),
    nodes,
  }
}

/**
 * Chooses a free UDP port for a new WireGuard interface. Each key rotation creates a new interface,
 * and these alternate between the ports `first` and `first + 1`. If both are in use, the following
 * ports are tried, up to `PATH_PORTS` ports in total. Returns undefined if all of them are in use.
 */
export function choosePathPort(
  first: number,
  generation: number,
  used: ReadonlySet<number>,
): number | undefined {
  const ports = Array.from({ length: PATH_PORTS }, (_, at) => first + at)
  const turn = generation % 2
  return [first + turn, first + 1 - turn, ...ports.slice(2)].find((port) => !used.has(port))
}

/**
 * Returns commands that create the WireGuard namespace if it is missing, and assign this node's
 * tunnel address in it.
 */
export function formatPathsNamespace(hash: string, { address }: Paths): readonly NetworkCommand[] {
  const namespace = pathsName(hash)
  return [
    tryRun(['ip', 'netns', 'add', namespace]),
    runIn(namespace, ['link set lo up', `address replace ${address}/128 dev lo nodad`]),
  ]
}

export function formatPathsRemoval(hash: string): readonly NetworkCommand[] {
  return [tryRun(['ip', 'netns', 'delete', pathsName(hash)])]
}

/**
 * Returns commands that configure a new WireGuard interface and move it to a dedicated namespace.
 * The interface's UDP socket stays in the host's namespace. The last command stores the key
 * rotation counter in the interface's alias (ifalias). So a missing alias shows that the setup did
 * not finish.
 */
export function formatPathLink(
  hash: string,
  { generation, mtu }: Pick<Paths, 'generation' | 'mtu'>,
  { port, privateKey }: { readonly port: number; readonly privateKey: string },
): readonly NetworkCommand[] {
  const namespace = pathsName(hash)
  const link = pathLinkName(hash, generation)
  return [
    // Run `wg set` before moving the interface out of the host's namespace. A userspace WireGuard
    // process can attach to the interface only there, and a successful `wg set` proves that the
    // process has attached.
    runWireGuard('', ['set', link, 'listen-port', String(port), 'private-key', STDIN], privateKey),
    run(['ip', 'link', 'set', link, 'netns', namespace]),
    // Other nodes probe the tunnel, and each probe needs an ICMP error as its answer.
    runSysctls(namespace, '0', ['ipv6/icmp/ratelimit']),
    run(['ip', '-n', namespace, 'link', 'set', link, 'addrgenmode', 'none']),
    run(['ip', '-n', namespace, 'link', 'set', link, 'mtu', String(mtu), 'up']),
    run(['ip', '-n', namespace, 'link', 'set', link, 'alias', String(generation)]),
  ]
}

/**
 * Returns commands that remove the named WireGuard link. The link may be in the host's namespace or
 * in the WireGuard namespace, so the commands try both.
 */
export function formatPathLinkRemoval(hash: string, name: string): readonly NetworkCommand[] {
  return [
    tryRun(['ip', 'link', 'delete', name]),
    tryRun(['ip', '-n', pathsName(hash), 'link', 'delete', name]),
  ]
}

/**
 * Returns commands that update each WireGuard link's peers and add one route per remote node.
 * During a key rotation, a node has one link for its old key and one for its new key. The old link
 * gets the peers' old keys, and the new link gets their new keys.
 */
export function formatPathChanges(
  hash: string,
  found: FoundPaths,
  { nodes, mtu }: Paths,
): readonly NetworkCommand[] {
  const namespace = pathsName(hash)
  const routes = planRoutes(found, nodes)
  const changed = [...routes].filter(([address, link]) => found.routes.get(address) !== link)
  const gone = [...found.routes.keys()].filter((address) => !routes.has(address))
  const lines = [
    ...gone.map((address) => `route delete ${address}/128`),
    ...changed.map(([address, link]) => `route replace ${address}/128 dev ${link} mtu ${mtu}`),
  ]
  return [
    ...found.links.flatMap((link) => formatPeers(namespace, link, listPeers(link, nodes))),
    ...(lines.length === 0 ? [] : [runBatch(['ip', '-6', '-n', namespace], lines)]),
  ]
}

/** Returns the old WireGuard links that no route uses anymore, so they can be removed. */
export function listIdleLinks(
  found: FoundPaths,
  { nodes, generation }: Paths,
): readonly PathLink[] {
  const used = new Set(planRoutes(found, nodes).values())
  return found.links.filter((link) => link.generation < generation && !used.has(link.name))
}

/**
 * Whether a key rotation is still in progress. This is true while the route to any node still uses
 * a WireGuard link with an older key.
 */
export function isRotatingKeys(found: FoundPaths, { nodes, generation }: Paths): boolean {
  const last = found.links.find((link) => link.generation === generation)
  if (last === undefined || found.links.length === 1) return false
  return [...planRoutes(found, nodes).values()].some((name) => name !== last.name)
}

/**
 * Chooses the WireGuard link for the route to each node. Several links exist during a key rotation.
 * The first choice is the newest link that has already exchanged packets with the node. If there is
 * none, the newest link that has the node's key is used. WireGuard queues packets on that link
 * until the handshake completes.
 */
function planRoutes(
  { links }: FoundPaths,
  nodes: ReadonlyMap<string, PathNode>,
): ReadonlyMap<string, string> {
  const newestFirst = [...links].sort((a, b) => b.generation - a.generation)
  return new Map(
    [...nodes].flatMap(([address, node]) => {
      const ways = newestFirst.filter((link) => findKey(node, link) !== undefined)
      const met = ways.find((link) => link.peers.get(findKey(node, link) ?? '')?.isMet)
      const way = met ?? ways[0]
      return way === undefined ? [] : [[address, way.name] as const]
    }),
  )
}

function findKey({ keys }: PathNode, { generation }: PathLink): string | undefined {
  return keys.find((key) => key.generation === generation)?.publicKey
}

function listPeers(
  { generation }: PathLink,
  nodes: ReadonlyMap<string, PathNode>,
): ReadonlyMap<string, Omit<PathPeer, 'isMet'>> {
  return new Map(
    [...nodes].flatMap(([address, { nodeAddr, keys }]) => {
      const key = keys.find((each) => each.generation === generation)
      if (key === undefined || nodeAddr === '') return []
      const host = nodeAddr.includes(':') ? `[${nodeAddr}]` : nodeAddr
      return [[key.publicKey, { endpoint: `${host}:${key.port}`, address }] as const]
    }),
  )
}

function formatPeers(
  namespace: string,
  link: PathLink,
  wanted: ReadonlyMap<string, Omit<PathPeer, 'isMet'>>,
): readonly NetworkCommand[] {
  const gone = [...link.peers.keys()].filter((key) => !wanted.has(key))
  const set = [...wanted].filter(([key, { endpoint, address }]) => {
    const known = link.peers.get(key)
    return known?.endpoint !== endpoint || known.address !== address
  })
  const sections = set.map(
    ([key, { endpoint, address }]) => `[Peer]
PublicKey = ${key}
Endpoint = ${endpoint}
AllowedIPs = ${address}/128
PersistentKeepalive = ${KEEPALIVE_S}
`,
  )
  return [
    ...gone.map((key) =>
      run([...inNamespace(namespace), 'wg', 'set', link.name, 'peer', key, 'remove']),
    ),
    ...(set.length === 0
      ? []
      : [runWireGuard(namespace, ['addconf', link.name, STDIN], sections.join(''))]),
  ]
}

const STDIN = '/dev/stdin'

/**
 * Returns a command that runs `wg` with `input` piped to it through `cat`. By default, a child
 * process gets a socket as its stdin. `wg` opens /dev/stdin by path, which works for a pipe but not
 * for a socket.
 */
function runWireGuard(namespace: string, args: readonly string[], input: string): RunCommand {
  return run([...inNamespace(namespace), 'sh', '-c', 'cat | wg "$@"', 'wg', ...args], input)
}
