/**
 * Handles strangers: running hosts that know none of the current managers. A host becomes a
 * stranger if all managers are replaced while it is away (docs/disasters.md, "A node finds no
 * manager"). After the fault phase, the simulated operator removes each stranger and has it rejoin.
 *
 * A bug could also make a host forget its managers, and rejoining that host would hide the bug.
 * This file therefore keeps its own record of the manager addresses that each host received.
 */
import { decodeAgentState } from '../../proto/gen/agent.ts'
import { takeInAnew } from './operator.ts'
import type { SimNode } from './sim-node.ts'
import type { World } from './world.ts'

/**
 * How long the simulated operator waits before making a stranded host rejoin the cluster. A host is
 * stranded if it knows none of the current managers. The wait can solve the problem, because a node
 * that the host knows might become a manager.
 */
const STRANGE_MS = 30_000

type Manager = { readonly addr: string }

/**
 * The manager addresses that a host has received. If its process dies, the host forgets any that
 * were not saved to disk.
 */
export class HeardOf {
  #saved: ReadonlySet<string> = new Set()
  #unsaved: readonly string[] = []

  told(managers: readonly Manager[]): void {
    const addrs = managers.map(({ addr }) => addr).filter((addr) => !this.has(addr))
    this.#unsaved = [...this.#unsaved, ...addrs]
  }

  /**
   * Called when the agent saves its state to disk. All manager addresses received so far will now
   * survive a crash.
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

  /** Called when the agent's state on disk was removed or replaced by `state`. */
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
 * Simulates an operator who looks for hosts that know none of the current managers. The operator
 * removes these hosts and has them rejoin. The caller must call `look` every few seconds.
 */
export class StrangerWatch {
  #world: World
  /** When each stranger (a host that knows none of the current managers) was first noticed. */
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
      // The fault phase is over, so turn off faults in the rejoined host's new container runtime
      // too.
      takeInAnew(this.#world, node, spec?.role ?? node.role)?.runtime.heal()
    }
  }
}

/**
 * Whether the host is up, is not a manager itself, and has never received the address of a current
 * manager.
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
 * Whether the node has received the manager's address from a session, from its log or when it
 * joined.
 */
export function hasHeardOf(node: SimNode, { addr }: Manager): boolean {
  return node.heardOf.has(addr) || node.managers.some((manager) => manager.addr === addr)
}
