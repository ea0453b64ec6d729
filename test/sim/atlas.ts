/**
 * Decides when the simulator may damage a manager's log. The cluster must always be able to
 * recover, so there are three limits:
 * - Only one log is damaged at a time.
 * - All other members must already have stored every entry that this manager acknowledged.
 * - No member is about to be lost for good, because the damaged log might be the only one left.
 *
 * Within these limits, it is a bug if a manager uses damaged data or the cluster fails to recover.
 * If a manager refuses to start with a damaged log, this module acts as the operator and restarts
 * the manager with `--rebuild`.
 */
import { AssertionError } from '../../lib/assert.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { SimNode } from './sim-node.ts'
import type { World } from './world.ts'

const REPAIR_AFTER_MS = 2_000
const REPAIR_SPREAD_MS = 20_000
/**
 * The errors that a manager reports when it refuses to start from a damaged log. I/O errors (`eio`)
 * are excluded, because they indicate a failing disk rather than damaged data.
 */
const REFUSALS: readonly unknown[] = ['damage', 'foreign', 'unknown-key', 'newer-format']

type Damage = {
  readonly node: SimNode
  /** The Raft id of the manager whose log was damaged. */
  readonly raftId: number
  /**
   * The index of the last log entry that the manager had acknowledged before its log was damaged.
   */
  readonly lastIndex: number
  /**
   * Whether the simulator replaced the manager's Raft log with an older copy. Such a log looks
   * intact, but lacks acknowledged entries.
   */
  readonly isForgetful: boolean
}

export class Atlas {
  #world: World
  #damage: Damage | undefined
  /**
   * Managers that were removed from the cluster while they were down with a damaged log. They learn
   * of their removal only after they restart.
   */
  readonly #left: Map<SimNode, Damage> = new Map()
  /**
   * Nodes that found their Raft log damaged, refused to start, and now wait for the operator. Some
   * may have been removed from the Raft group in the meantime.
   */
  readonly #refused: Set<SimNode> = new Set()

  constructor(world: World) {
    this.#world = world
  }

  /**
   * Whether the simulator is allowed to damage this manager's Raft log now. The cluster must be
   * able to recover without this log, and all earlier damage must have been repaired.
   */
  isSpare(node: SimNode): boolean {
    if (this.#damage !== undefined) {
      if (!this.#isRepaired(this.#damage)) return false
      if (!this.#holds(this.#damage)) this.#left.set(this.#damage.node, this.#damage)
      this.#damage = undefined
    }
    const leader = this.#world.findLeader()
    const members = leader?.manager?.status().members ?? []
    const { term, lastIndex } = this.#world.checkers.durable(node)
    return (
      members.length >= 3 &&
      leader?.consensus?.isMembershipSettled === true &&
      leader.consensus.confState.votersOutgoing.length === 0 &&
      members.every(({ nodeId }) => this.#isWanted(nodeId) && !this.#world.lost.has(nodeId)) &&
      members.every(({ raftId, isVoter }) => {
        const other = this.#world.findByRaftId(raftId)
        if (other === node) return true
        const status = other?.manager?.status()
        if (other === undefined || status?.leaderId !== leader?.raftId || !isVoter) return false
        const held = this.#world.checkers.durable(other)
        return held.term >= term && held.lastIndex >= lastIndex && !other.isPaused
      })
    )
  }

  #isWanted(nodeId: string): boolean {
    const stored = this.#world.checkers.reference.view().nodes.get(nodeId)
    return stored?.spec?.role === 'manager'
  }

  /**
   * Whether the simulator damaged this manager's Raft log, and the log has not been repaired yet.
   * Such a log may lack entries that the manager acknowledged to the leader.
   */
  isDamaged(node: SimNode): boolean {
    return this.#damage?.node === node && !this.#isRepaired(this.#damage)
  }

  /** Records that a stopped manager's log was damaged. */
  damaged(node: SimNode, isForgetful: boolean): void {
    const { lastIndex } = this.#world.checkers.durable(node)
    this.#damage = { node, raftId: node.raftId, lastIndex, isForgetful }
    // If the simulator replaced the manager's Raft log with an older copy, the manager has lost
    // votes and entries that it had acknowledged. Tell the invariant checkers, so that they do not
    // report the loss as a bug.
    if (isForgetful) this.#world.checkers.replaced(node)
  }

  /**
   * Handles the exit of a node's daemon. If simulated damage to the node's Raft log explains
   * `error`, schedules a repair and returns true.
   */
  takes(node: SimNode, error: unknown): boolean {
    const damage = this.#damage?.node === node ? this.#damage : this.#left.get(node)
    if (damage === undefined || damage.raftId !== node.raftId) return false
    const isRefusal = error instanceof SwarmError && REFUSALS.includes(error.facts['kind'])
    const isOld = error instanceof SwarmError && error.facts['kind'] === 'old-copy'
    const isLate = damage.isForgetful && (isOld || error instanceof AssertionError)
    if (!isRefusal && !isLate) return false
    this.#refused.add(node)
    this.#world.reached('damage refused')
    this.#world.schedule.after(REPAIR_AFTER_MS + this.#world.random.integer(REPAIR_SPREAD_MS), () =>
      this.repair(node),
    )
    return true
  }

  /** Starts the node with an empty log. It joins the Raft group as a new member. */
  repair(node: SimNode): void {
    if (!this.#refused.delete(node) || this.#world.nodes.get(node.id) !== node) return
    node.crash('all')
    this.#world.trace(`${node.id} is rebuilt`)
    node.disk.heal()
    node.removeLog()
    node.raftId = 0
    this.#world.checkers.replaced(node)
    this.#world.restart(node)
  }

  /**
   * Whether the damage to a node's log no longer matters. This is true once the node has recovered
   * every entry that it acknowledged, or is no longer a manager.
   */
  #isRepaired(damage: Damage): boolean {
    const stored = this.#world.checkers.reference.view().nodes.get(damage.node.id)
    if (stored === undefined || (stored.spec?.role === 'worker' && stored.member === undefined))
      return true
    return this.#holds(damage)
  }

  #holds({ node, lastIndex }: Damage): boolean {
    return node.manager !== undefined && this.#world.checkers.durable(node).lastIndex >= lastIndex
  }
}
