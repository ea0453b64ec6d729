/**
 * Manages the WireGuard interfaces that carry this host's encrypted networks (docs/encryption.md).
 * It creates and removes them through the keeper, the daemon's helper process, and updates them
 * step by step during a key rotation. Private keys are created here, passed to the kernel, and
 * stored nowhere else.
 *
 * `engine/network/encryption.ts` computes which interfaces are needed.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { inNamespace, type NetworkCommand } from '../../engine/network/command.ts'
import {
  choosePathPort,
  type FoundPaths,
  formatPathChanges,
  formatPathLink,
  formatPathLinkRemoval,
  formatPathsNamespace,
  formatPathsRemoval,
  isRotatingKeys,
  listIdleLinks,
  PATH_PORTS,
  type PathLink,
  type PathPeer,
  type Paths,
  planPaths,
} from '../../engine/network/encryption.ts'
import { pathLinkName, pathsName } from '../../engine/network/names.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { sanitizeTable } from '../../engine/network/swarm/sanitize-table.ts'
import type { PathsDescription } from '../../engine/runtime/host.ts'
import { withoutPrefixLength } from '../../lib/cidr.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { Log } from '../../lib/log.ts'
import type { PathKey } from '../../proto/gen/objects.ts'
import { runOrThrow } from '../keeper/client/command-failure.ts'
import type { HostCommands } from '../keeper/client/keeper-client.ts'
import { applyCommands } from './kernel.ts'
import { readJson } from './kernel-lists.ts'

/** Ubuntu's AppArmor profile for `wg` lets it write to a pipe, but not to the keeper's socket. */
const PIPED = ['sh', '-c', 'text=$("$@") && echo "$text"', 'sh']

export type EncryptionOptions = {
  readonly keeper: HostCommands
  readonly hash: string
  readonly firstPort: number
  readonly log: Log
}

/** The directory where `wireguard-go` keeps one socket per interface. */
const SOCKET_DIRECTORY = '/var/run/wireguard'
const SLOW_WARNING =
  'encrypted networks are slow (0.5 Gb/s): the kernel has no WireGuard, so wireguard-go is used; load the module wireguard'
/**
 * How often the node checks, during a key rotation, whether it can switch its traffic to the new
 * keys.
 */
const CHECK_INTERVAL_MS = 1_000
/**
 * How long an old WireGuard interface is kept after this node stops sending on it, in milliseconds.
 * Other nodes may still be using it.
 */
const IDLE_MS = 30_000

export class Encryption {
  readonly #options: EncryptionOptions
  readonly #lock = new KeyedLock()
  #paths: Paths | undefined
  /**
   * Whether this node has received its network configuration from a manager since the daemon
   * started. Until then, WireGuard interfaces left by the previous daemon are not changed.
   */
  #hasConfig = false
  /**
   * Whether any of this node's WireGuard interfaces may exist in the kernel. It starts as true,
   * because a previous daemon may have left some behind.
   */
  #mayHaveLinks = true
  #keys: readonly PathKey[] = []
  #onKeys: () => void = () => undefined
  /** For each idle WireGuard interface, the time at which this node stopped using it. */
  readonly #idleSinceMs: Map<string, number> = new Map()
  #timer: NodeJS.Timeout | undefined

  constructor(options: EncryptionOptions) {
    this.#options = options
  }

  /**
   * Returns this node's public keys, which other nodes use to encrypt packets for this node. Also
   * returns a warning if encryption is slow on this node.
   */
  describe(): PathsDescription {
    const isSlow = this.#keys.some(({ generation }) =>
      existsSync(join(SOCKET_DIRECTORY, `${pathLinkName(this.#options.hash, generation)}.sock`)),
    )
    return { keys: this.#keys, warnings: isSlow ? [SLOW_WARNING] : [] }
  }

  /**
   * Adopts the WireGuard interfaces and keys left by the previous daemon. Other nodes can then keep
   * using this node's current public keys.
   */
  async adopt(): Promise<void> {
    const { keeper, hash } = this.#options
    const there = await keeper.run(['ip', '-n', pathsName(hash), 'link', 'show', 'lo'])
    if (there.exitCode === 0) this.#keys = listKeys((await this.#read()).links)
  }

  watch(onKeys: () => void): void {
    this.#onKeys = onKeys
  }

  /**
   * Creates the WireGuard interfaces that these networks need, or removes them all if no network is
   * encrypted. Throws a SwarmError if an interface cannot be created.
   */
  async setTables(tables: readonly NetworkTable[], nodeId: string): Promise<void> {
    this.#hasConfig = true
    this.#paths = planPaths(tables.map(sanitizeTable), nodeId)
    await this.reconcile()
  }

  /**
   * Restores WireGuard interfaces that other programs have removed, and continues an unfinished key
   * rotation.
   */
  reconcile(): Promise<void> {
    return this.#lock.run('', () => this.#reconcile())
  }

  async remove(): Promise<void> {
    this.#hasConfig = true
    this.#paths = undefined
    await this.reconcile()
  }

  async #reconcile(): Promise<void> {
    const { hash } = this.#options
    const paths = this.#paths
    clearTimeout(this.#timer)
    if (!this.#hasConfig) return
    if (paths === undefined) {
      if (!this.#mayHaveLinks) return
      await this.#apply(formatPathsRemoval(hash))
      this.#mayHaveLinks = false
      this.#setKeys([])
      return
    }
    this.#mayHaveLinks = true
    await this.#apply(formatPathsNamespace(hash, paths))
    let found = await this.#read()
    if (!found.links.some((link) => link.generation === paths.generation)) {
      await this.#addLink(paths)
      found = await this.#read()
    }
    await this.#apply(formatPathChanges(hash, found, paths))
    const idle = await this.#dropIdle(found, paths)
    const links = found.links.filter((link) => !idle.includes(link))
    this.#setKeys(listKeys(links))
    if (isRotatingKeys({ ...found, links }, paths)) this.#scheduleCheck()
  }

  #scheduleCheck(): void {
    this.#timer = setTimeout(() => {
      this.reconcile().catch((error: unknown) => {
        this.#options.log.warn({ error }, 'could not switch encrypted networks to new keys')
      })
    }, CHECK_INTERVAL_MS).unref()
  }

  /**
   * Creates a WireGuard interface. Falls back to `wireguard-go` if the kernel lacks WireGuard
   * support.
   */
  async #addLink(paths: Paths): Promise<void> {
    const { keeper, hash } = this.#options
    const name = pathLinkName(hash, paths.generation)
    await this.#apply(formatPathLinkRemoval(hash, name))
    const made = await keeper.run(['ip', 'link', 'add', name, 'type', 'wireguard'])
    if (made.exitCode !== 0) {
      // Check first that `wireguard-go` is installed. If it were missing, `setsid` would fail with
      // an error that does not name the missing program.
      await this.#run(['wireguard-go', '--version'])
      await this.#run(['setsid', 'wireguard-go', name])
    }
    // The shell would hide that the program is missing.
    await this.#run(['wg', '--version'])
    const privateKey = await this.#run([...PIPED, 'wg', 'genkey'])
    const port = await this.#choosePort(paths.generation)
    await this.#apply(formatPathLink(hash, paths, { port, privateKey }))
  }

  /**
   * Chooses a free UDP port for WireGuard, because another VPN or a published port may occupy the
   * default one. The chosen port is announced to the other nodes.
   */
  async #choosePort(generation: number): Promise<number> {
    const { keeper, firstPort } = this.#options
    const last = firstPort + PATH_PORTS - 1
    const filter = `( sport >= :${firstPort} and sport <= :${last} )`
    const { stdout } = await keeper.run(['ss', '-Hanu', filter])
    const locals = stdout.split('\n').map((line) => line.split(/\s+/)[3] ?? '')
    const used = new Set(locals.map((local) => Number(local.slice(local.lastIndexOf(':') + 1))))
    const port = choosePathPort(firstPort, generation, used)
    if (port !== undefined) return port
    throw new SwarmError(
      'failed-precondition',
      `encrypted networks need a free UDP port on this node, and ${firstPort} to ${last} are in use: choose a different starting port with --wireguard-port`,
    )
  }

  async #dropIdle(found: FoundPaths, paths: Paths): Promise<readonly PathLink[]> {
    const nowMs = performance.now()
    const idle = listIdleLinks(found, paths)
    for (const name of this.#idleSinceMs.keys())
      if (!idle.some((link) => link.name === name)) this.#idleSinceMs.delete(name)
    const dropped = idle.filter(({ name }) => {
      const sinceMs = this.#idleSinceMs.getOrInsert(name, nowMs)
      return nowMs - sinceMs >= IDLE_MS
    })
    for (const { name } of dropped)
      await this.#apply(formatPathLinkRemoval(this.#options.hash, name))
    return dropped
  }

  #setKeys(keys: readonly PathKey[]): void {
    const isSame = JSON.stringify(keys) === JSON.stringify(this.#keys)
    this.#keys = keys
    if (!isSame) this.#onKeys()
  }

  async #read(): Promise<FoundPaths> {
    const { keeper, hash } = this.#options
    const namespace = pathsName(hash)
    const [links, routes] = await Promise.all([
      readJson(keeper, ['ip', '-json', '-n', namespace, 'link', 'show']),
      readJson(keeper, ['ip', '-json', '-6', '-n', namespace, 'route', 'show']),
    ])
    const marked = links.flatMap((fields) => {
      const generation = fields.has('ifalias') ? Number(fields.text('ifalias')) : 0
      return generation > 0 ? [{ name: fields.text('ifname'), generation }] : []
    })
    const wg = [...inNamespace(namespace), ...PIPED, 'wg', 'show']
    const found = await Promise.all(
      marked.map(async ({ name, generation }): Promise<PathLink | undefined> => {
        const dump = await keeper.run([...wg, name, 'dump'])
        // If `wg show` fails, the interface's `wireguard-go` process has crashed.
        if (dump.exitCode !== 0) return undefined
        const [own = '', ...peers] = dump.stdout.trim().split('\n')
        const [, publicKey = '', port] = own.split('\t')
        return {
          name,
          generation,
          publicKey,
          port: Number(port),
          peers: new Map(peers.map(parsePeer)),
        }
      }),
    )
    return {
      links: found.filter((link) => link !== undefined),
      routes: new Map(
        routes
          .filter((fields) => marked.some(({ name }) => name === fields.text('dev')))
          .map((fields) => [fields.text('dst'), fields.text('dev')]),
      ),
    }
  }

  #apply(commands: readonly NetworkCommand[]): Promise<void> {
    return applyCommands(this.#options.keeper, commands)
  }

  async #run(argv: readonly string[]): Promise<string> {
    try {
      return await runOrThrow(this.#options.keeper, argv)
    } catch (error) {
      if (isCode(error, 'not-found'))
        throw new SwarmError(
          'failed-precondition',
          `encrypted networks need ${argv[0]} on this node: install wireguard-tools, and wireguard-go where the kernel has no WireGuard`,
        )
      throw error
    }
  }
}

function listKeys(links: readonly PathLink[]): readonly PathKey[] {
  return links.map(({ publicKey, generation, port }) => ({ publicKey, generation, port }))
}

/**
 * Parses a line of `wg show LINK dump`, which describes one peer: public key, preshared key,
 * endpoint, allowed addresses, time of the last handshake, …
 */
function parsePeer(line: string): readonly [string, PathPeer] {
  const [key = '', , endpoint = '', addresses = '', metS = '0'] = line.split('\t')
  const address = withoutPrefixLength(addresses)
  return [key, { endpoint, address, isMet: Number(metS) > 0 }]
}
