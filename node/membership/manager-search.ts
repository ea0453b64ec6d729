/**
 * ManagerSearch finds managers whose addresses have changed, even if all of them changed at once
 * (docs/disasters.md). A node without contact to its swarm has three sources of addresses:
 * - the beacons that managers broadcast on their local network after a move (`beacon.ts`)
 * - the daemon's `--manager-addr` setting
 * - the command `tsswarm swarm reconnect`
 *
 * An address is used only if a manager of this cluster answers there with a valid certificate.
 * `address-announcer.ts` then records the new addresses in the cluster's state.
 */
import type { Socket } from 'node:dgram'
import type { Log } from '../../lib/log.ts'
import type { ManagerAddress } from '../../proto/gen/dispatcher.ts'
import type { AgentShell } from '../agent/agent-shell.ts'
import { type Identity, transportOf } from '../identity/identity.ts'
import { parseAddress } from '../io/address.ts'
import { identify } from '../io/identify.ts'
import type { ManagerRole } from '../manager/manager-role.ts'
import {
  findLan,
  formatBeacon,
  type Lan,
  openBeaconSocket,
  parseBeacon,
  sendBeacon,
} from './beacon.ts'

/** Beacons are sent and addresses are tried at every second check. */
const CHECKS_PER_ROUND = 2
/**
 * How long a manager sends beacons after its new address was recorded. The time is limited, because
 * a copy of a manager on another host must not attract the original's nodes forever.
 */
const AFTER_MOVE_MS = 10 * 60_000
/** Found addresses are kept this long after the search, so the swarm has time to record them. */
const FOUND_MS = 60_000
/** A round tries at most this many addresses, which limits the harm of forged beacons. */
const TRIES_PER_ROUND_MAX = 32

export type ManagerSearchOptions = {
  readonly node: {
    readonly identity: Identity | undefined
    readonly manager: ManagerRole | undefined
    readonly agent: AgentShell | undefined
  }
  /** The manager addresses listed in the daemon's settings. */
  readonly managerAddrs: readonly string[]
  readonly log: Log
}

export class ManagerSearch {
  readonly #options: ManagerSearchOptions
  /** The address at which each manager was last found, by node id. */
  readonly #found: Map<string, string> = new Map()
  /** The addresses that were tried in the current round. */
  readonly #tried: Set<string> = new Set()
  #listener: { readonly broadcast: string; readonly socket: Socket } | undefined
  /** How many consecutive checks have found work to do. */
  #checks = 0
  /** When a check last found work to do. */
  #busyMs = Number.NEGATIVE_INFINITY
  /** When this manager's address last differed from the recorded one, and in which epoch. */
  #moved: { readonly atMs: number; readonly epoch: number } | undefined

  constructor(options: ManagerSearchOptions) {
    this.#options = options
  }

  /** Returns the address at which the search found this manager, if it did. */
  findAddr(nodeId: string): string | undefined {
    return this.#found.get(nodeId)
  }

  /** Returns the addresses at which the search found managers. */
  listAddrs(): readonly string[] {
    return [...this.#found.values()]
  }

  /** Searches and sends beacons in the background as needed. Call it about once a second. */
  check(): void {
    const { identity } = this.#options.node
    try {
      if (identity !== undefined) this.#check(identity)
      else {
        this.#found.clear()
        this.close()
      }
    } catch (error) {
      this.#warn(error)
    }
  }

  /**
   * Checks who answers at the address. If it is a manager of this cluster, this node uses the
   * address from now on. Returns the manager, or undefined if there is none.
   */
  async tryAddr(addr: string): Promise<ManagerAddress | undefined> {
    const { node, log } = this.#options
    const { identity } = node
    const claims = identity && (await identify(addr, transportOf(identity)))
    const isOurs =
      claims?.role === 'manager' && claims.clusterId === node.identity?.claims.clusterId
    const nodeId = isOurs ? claims.nodeId : undefined
    for (const [id, known] of this.#found)
      if (known === addr && id !== nodeId) this.#found.delete(id)
    if (nodeId === undefined) return undefined
    if (this.#found.get(nodeId) !== addr) log.info({ manager: nodeId, addr }, 'found a manager')
    this.#found.set(nodeId, addr)
    node.manager?.overrideAddress(nodeId, parseAddress(addr).host)
    node.agent?.preferManager({ nodeId, addr })
    return { nodeId, addr }
  }

  /** Stops listening for beacons. */
  close(): void {
    this.#listener?.socket.close()
    this.#listener = undefined
  }

  #check(identity: Identity): void {
    const { node, managerAddrs, log } = this.#options
    const { manager, agent } = node
    const isLost = manager?.shell.status().leaderId === 0 || agent?.status().session !== 'running'
    const hasMoved = this.#hasMoved(identity)
    this.#checks = isLost || hasMoved ? this.#checks + 1 : 0
    if (this.#checks > 0) this.#busyMs = performance.now()
    else if (performance.now() - this.#busyMs > FOUND_MS) this.#found.clear()
    const { advertiseAddr } = identity.record
    const lan = this.#checks === 0 ? undefined : findLan(parseAddress(advertiseAddr).host)
    const { clusterId } = identity.claims
    this.#listen(clusterId, isLost ? lan : undefined)
    if (this.#checks % CHECKS_PER_ROUND > 0) return
    if (hasMoved && lan !== undefined) sendBeacon(lan, formatBeacon(clusterId, advertiseAddr), log)
    this.#tried.clear()
    if (!isLost) return
    // A worker's agent tries its known managers itself. More connections would only add to the load
    // of a new leader.
    const known = manager === undefined ? (agent?.listManagers() ?? []) : []
    const unknown = managerAddrs.filter((addr) => !known.some((each) => each.addr === addr))
    // A manager that was found may have had no leader yet, so it is tried again.
    for (const addr of [...unknown, ...this.#found.values()]) this.#tryOnce(addr)
  }

  /**
   * Whether this node is a manager whose address has changed recently. `force-new-cluster` ends
   * that state, because the old swarm may still be running, and its nodes must not be drawn away.
   */
  #hasMoved({ record }: Identity): boolean {
    const { raftId, advertiseAddr, epoch } = record
    const members = this.#options.node.manager?.shell.status().members ?? []
    const own = members.find((member) => member.raftId === raftId)
    if (own === undefined) return false
    const nowMs = performance.now()
    if (own.addr !== advertiseAddr) this.#moved = { atMs: nowMs, epoch }
    return this.#moved?.epoch === epoch && nowMs - this.#moved.atMs < AFTER_MOVE_MS
  }

  /** Listens for beacons on this network, or stops listening if there is none. */
  #listen(clusterId: string, lan: Lan | undefined): void {
    const { log } = this.#options
    if (this.#listener?.broadcast === lan?.broadcast) return
    this.close()
    if (lan === undefined) return
    const onBeacon = (text: string): void => {
      const addr = parseBeacon(text, clusterId, lan)
      if (addr !== undefined && this.#tried.size < TRIES_PER_ROUND_MAX) this.#tryOnce(addr)
    }
    this.#listener = { broadcast: lan.broadcast, socket: openBeaconSocket(lan, onBeacon, log) }
  }

  #tryOnce(addr: string): void {
    if (this.#tried.has(addr)) return
    this.#tried.add(addr)
    this.tryAddr(addr).catch((error: unknown) => this.#warn(error))
  }

  #warn(error: unknown): void {
    this.#options.log.warn({ error: String(error) }, 'could not search for the managers')
  }
}
