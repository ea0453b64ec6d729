/**
 * Handles strangers: live hosts that do not know any current manager's address. A host becomes a
 * stranger if all managers are replaced while it is away (docs/disasters.md, "A node finds no
 * manager"). After fault injection ends, the simulated operator makes each stranger rejoin.
 *
 * A bug could also make a host forget the addresses, and a rejoin would hide that bug. So this file
 * keeps its own record of the addresses that each host received. A host that should know a current
 * manager is not made to rejoin, and must reconnect on its own.
 */
import { decodeAgentState } from '../../proto/gen/agent.ts'
import { takeInAnew } from './operator.ts'
import type { SimNode } from './sim-node.ts'
import type { World } from './world.ts'

/**
 * How long the simulated operator waits before making a stranded host rejoin the cluster. A host is
 * stranded if it knows none of the current managers. Waiting can help, because a node that it knows
 * might become a manager.
 */
const STRANGE_MS = 30_000

type Manager = { readonly addr: string }

/**
 * Tracks the manager addresses that a host should know: those it has received, minus any that a
 * crash erased before they were saved.
 */
export class HeardOf {
  #saved: ReadonlySet<string> = new Set()
  #unsaved: readonly string[] = []

  told(managers: readonly Manager[]): void {
    const addrs = managers.map(({ addr }) => addr).filter((addr) => !this.has(addr))
    this.#unsaved = [...this.#unsaved, ...addrs]
  }

  /**
   * Marks all manager addresses received so far as durable. Call it when the agent saves its state
   * to disk.
   */
  saved(): void {
    if (this.#unsaved.length === 0) return
    this.#saved = new Set([...this.#saved, ...this.#unsaved])
    this.#unsaved = []
  }

  /**
   * Called when the host's daemon crashes. The host forgets any manager addresses that were not
   * saved to disk.
   */
  crashed(): void {
    this.#unsaved = []
  }

  /**
   * Called when a fault overwrites or deletes the agent's state file. `state` is the file's new
   * content, or undefined after a deletion.
   */
  replaced(state: Uint8Array | undefined): void {
    const { managers, formerManagers } =
      state === undefined ? { managers: [], formerManagers: [] } : decodeAgentState(state)
    this.#unsaved = []
    this.#saved = new Set([...managers, ...formerManagers].map(({ addr }) => addr))
  }

  has(addr: string): boolean {
    return this.#saved.has(addr) || this.#unsaved.includes(addr)
  }
}

/**
 * Simulates an operator who looks for hosts that know no current manager's address. The operator
 * removes each such host from the cluster and joins it again as a new node. The caller must call
 * `look` every few seconds.
 */
export class StrangerWatch {
  #world: World
  /**
   * For each stranded host, the time at which the problem was first noticed. A host is stranded if
   * it knows none of the current managers.
   */
  #since = new Map<SimNode, number>()

  constructor(world: World) {
    this.#world = world
  }

  look(): void {
    const { nowMs } = this.#world.schedule
    for (const node of [...this.#world.nodes.values()]) {
      if (!isStranger(this.#world, node)) {
        this.#since.delete(node)
        continue
      }
      const sinceMs = this.#since.get(node) ?? nowMs
      this.#since.set(node, sinceMs)
      if (nowMs - sinceMs < STRANGE_MS) continue
      const spec = this.#world.checkers.reference.view().nodes.get(node.id)?.spec
      this.#world.trace(`${node.id} knows no present manager and joins again`)
      // Fault injection has ended, so turn off the random failures in the container runtime of the
      // newly joined host.
      takeInAnew(this.#world, node, spec?.role ?? node.role)?.runtime.heal()
    }
  }
}

/**
 * Whether the host is running but has no way to find the cluster. This is the case if it is not a
 * manager, and was never told the address of a current manager.
 */
function isStranger(world: World, node: SimNode): boolean {
  const { core } = world
  if (!node.isUp || core?.has(node.id) === false) return false
  const members = [...world.checkers.reference.view().nodes.list()]
    .filter(({ member }) => member !== undefined)
    .flatMap(({ id }) => world.nodes.get(id) ?? [])
    .filter(({ id }) => core?.has(id) !== false)
  return members.every((member) => member !== node && !hasHeardOf(node, member))
}

/**
 * Whether `node` has ever received the address of the given manager. The address can come from an
 * agent session, from the node's Raft log, or from the node's join.
 */
export function hasHeardOf(node: SimNode, { addr }: Manager): boolean {
  return node.heardOf.has(addr) || node.managers.some((manager) => manager.addr === addr)
}
