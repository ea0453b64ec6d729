/**
 * Checks that a leader marks a node as down only after ten seconds without a heartbeat (rule L6 in
 * docs/contributing/invariants.md).
 *
 * Managers forward heartbeats to the leader, and some get lost. So a violation requires that
 * healthy managers received at least three heartbeats in those ten seconds. The checker ignores:
 * - an agent process that sent just one heartbeat, which might never have been forwarded
 * - a refused second host with the same identity (docs/contributing/sessions.md)
 *
 * The checker reads the leader's decision from its diagnostic output, because the Raft commit can
 * come later.
 */
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'

/**
 * How long a leader waits without heartbeats before it marks a node as down: five heartbeat periods
 * of two seconds each.
 */
const DOWN_AFTER_MS = 10_000
/** The maximum time that a heartbeat can spend in transit, in milliseconds. */
const ON_ITS_WAY_MS = 3_500
const HEARD_MAX = 3
/** Two heartbeats from a node count as one if they are closer together than this. */
const APART_MS = 1_000

export class HearingChecker {
  readonly #world: World
  /**
   * The heartbeats received from each node since the current leader was elected. Each entry holds a
   * timestamp and the name of the sending agent process.
   */
  #heard = new Map<string, { readonly atMs: number; readonly instance: string }[]>()
  /**
   * If two hosts use the same node identity, the leader refuses the agent of one of them. This map
   * holds the name of that agent's process, by node id.
   */
  #refused = new Map<string, string>()
  #leader: SimNode | undefined

  constructor(world: World) {
    this.#world = world
  }

  /**
   * Called when a leader is elected. A new leader knows nothing of earlier heartbeats or of agents
   * that were refused earlier, so the checker forgets them too.
   */
  elected(leader: SimNode): void {
    this.#leader = leader
    this.#heard = new Map()
    this.#refused = new Map()
  }

  heartbeat(agent: { nodeId: string; instance: string }, manager: SimNode): void {
    const { nodeId, instance } = agent
    const leader = this.#leader
    if (leader === undefined || !this.#hasWay(manager, leader)) return
    if (this.#refused.get(nodeId) === instance) return
    const { nowMs } = this.#world.schedule
    const times = this.#heard.get(nodeId) ?? []
    const last = times.at(-1)
    const isApart = last?.instance !== instance || nowMs - last.atMs >= APART_MS
    if (isApart) times.push({ atMs: nowMs, instance })
    this.#heard.set(nodeId, times.slice(-10))
  }

  /**
   * Records that the manager refused an agent process because it runs on a clone (a second host
   * with the same identity).
   */
  refused(agent: { nodeId: string; instance: string }, manager: SimNode): void {
    if (manager === this.#leader) this.#refused.set(agent.nodeId, agent.instance)
  }

  /**
   * Checks this manager's decision to mark a node as down. Returns the problem, if there is one.
   */
  turnedDown(nodeId: string, manager: SimNode): string | undefined {
    if (manager !== this.#leader) return undefined
    // The node has just been marked as down. The leader is now free to accept another host with the
    // same identity, even one that it refused earlier. So delete the checker's record of that
    // refusal.
    this.#refused.delete(nodeId)
    const { nowMs } = this.#world.schedule
    const heard = this.#heard.get(nodeId) ?? []
    const wasPassedOn = (instance: string): boolean =>
      heard.filter((each) => each.instance === instance).length > 1
    let count = 0
    let lastMs = nowMs - DOWN_AFTER_MS
    for (const { atMs, instance } of heard) {
      // Count the heartbeats of the last ten seconds. Managers forward heartbeats in batches, and a
      // batch can be lost as a whole. So nearly simultaneous heartbeats count as one.
      const isCounted = count === 0 ? atMs > lastMs : atMs >= lastMs + APART_MS
      if (!isCounted || atMs >= nowMs - ON_ITS_WAY_MS || !wasPassedOn(instance)) continue
      count++
      lastMs = atMs
    }
    return count >= HEARD_MAX
      ? `L6: node ${nodeId} was marked as down despite ${count} heartbeats in the last ten seconds`
      : undefined
  }

  #hasWay(manager: SimNode, leader: SimNode): boolean {
    const { schedule, network } = this.#world
    const isWell = (node: SimNode): boolean =>
      node.isUp && !node.isPaused && schedule.nowMs >= node.mainStalledUntilMs
    return (
      isWell(manager) &&
      isWell(leader) &&
      leader.manager?.isLeading === true &&
      this.#isKnown(manager, leader) &&
      !network.isCut(manager.id, leader.id) &&
      !network.isClogged(manager.id, leader.id) &&
      !network.isCut(leader.id, manager.id)
    )
  }

  #isKnown(manager: SimNode, leader: SimNode): boolean {
    const status = manager.manager?.status()
    if (status?.leaderId !== leader.raftId) return false
    return manager === leader || status.members.some(({ raftId }) => raftId === leader.raftId)
  }
}
