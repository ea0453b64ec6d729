/**
 * Handles strangers: running hosts that know none of the current managers, because all managers
 * were replaced while these hosts were away (docs/disasters.md, "A node finds no manager"). After
 * the faults, the simulated operator removes each stranger and lets it join again.
 *
 * This file keeps its own record of the manager addresses that each host has received. So a host
 * that forgets a manager because of a bug is not rescued as a stranger, and the simulator finds the
 * bug.
 */
import { decodeAgentState } from '../../proto/gen/agent.ts'
import { takeInAnew } from './operator.ts'
import type { SimNode } from './sim-node.ts'
import type { World } from './world.ts'

/**
 * How long a host must know no current manager before the simulated operator lets it rejoin. The
 * operator waits, because a node that the host knows may still become a manager.
 */
const STRANGE_MS = 30_000

type Manager = { readonly addr: string }

/**
 * The managers whose addresses a host has received. If the host's process dies, it forgets the
 * addresses that it had not saved on disk.
 */
export class HeardOf {
  #saved: ReadonlySet<string> = new Set()
  #unsaved: readonly string[] = []

  told(managers: readonly Manager[]): void {
    const addrs = managers.map(({ addr }) => addr).filter((addr) => !this.has(addr))
    this.#unsaved = [...this.#unsaved, ...addrs]
  }

  /**
   * Called when the agent has saved its state on disk. All manager addresses that the agent has
   * received so far then survive a crash.
   */
  saved(): void {
    if (this.#unsaved.length === 0) return
    this.#saved = new Set([...this.#saved, ...this.#unsaved])
    this.#unsaved = []
  }

  /**
   * Called when the host's daemon has crashed. The host then forgets the manager addresses that it
   * had not saved on disk.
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
 * Simulates an operator who finds strangers, which are hosts that know none of the current
 * managers. The operator removes such a host and lets it join again. `look` must be called every
 * few seconds.
 */
export class StrangerWatch {
  #world: World
  /**
   * A stranger is a host that knows none of the current managers. For each stranger, this map
   * contains the time at which it was first noticed.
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
      // The fault phase is over, so faults are also turned off in the new container runtime that
      // the host gets when it rejoins.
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
