/**
 * Checks that a leader marks a node as down only after ten seconds without its heartbeats (rule L6
 * in docs/simulator.md). A heartbeat counts if it reached a healthy manager that knew the leader
 * and had a working link to it. The checker allows for three special cases:
 * - A cut link may lose a heartbeat in transit, so a violation needs three ignored heartbeats.
 * - If an agent process sent only one heartbeat, it may have died before that was forwarded.
 * - The heartbeats of a clone (a second host with the same identity) do not count while the leader
 *   refuses it (docs/sessions.md).
 *
 * The checker reads the leader's decision from its log messages, because the commit may come much
 * later.
 */
import type { SimNode } from '../sim-node.ts'
import type { World } from '../world.ts'

/**
 * Time without heartbeats after which a leader marks a node as down: five heartbeat periods of two
 * seconds.
 */
const DOWN_AFTER_MS = 10_000
/** The time in milliseconds for which a heartbeat may still be in transit after it was sent. */
const ON_ITS_WAY_MS = 3_500
const HEARD_MAX = 3
/** If less than this time passes between two heartbeats of a node, they count as one. */
const APART_MS = 1_000

export class HearingChecker {
  readonly #world: World
  /**
   * Maps each node to the heartbeats that arrived since the election of the current leader. Each
   * entry has the time of the heartbeat and the name of the agent process that sent it.
   */
  #heard = new Map<string, { readonly atMs: number; readonly instance: string }[]>()
  /**
   * Maps each node to the agent process that the current leader refuses, because it belongs to a
   * second host with the same identity (a clone).
   */
  #refused = new Map<string, string>()
  #leader: SimNode | undefined

  constructor(world: World) {
    this.#world = world
  }

  /**
   * Called when a leader is elected. Like the new leader, the checker starts without any record of
   * earlier heartbeats or of refused clones (second hosts with the same identity).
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
   * Records that this manager refuses an agent process, because it regards the process's host as a
   * clone (a second host with the same identity).
   */
  refused(agent: { nodeId: string; instance: string }, manager: SimNode): void {
    if (manager === this.#leader) this.#refused.set(agent.nodeId, agent.instance)
  }

  /**
   * Checks this manager's decision to mark a node as down. Returns the problem, if there is one.
   */
  turnedDown(nodeId: string, manager: SimNode): string | undefined {
    if (manager !== this.#leader) return undefined
    // Once the node is marked as down, the leader may accept a clone of it (a second host with the
    // same identity) that it has refused so far.
    this.#refused.delete(nodeId)
    const { nowMs } = this.#world.schedule
    const heard = this.#heard.get(nodeId) ?? []
    const wasPassedOn = (instance: string): boolean =>
      heard.filter((each) => each.instance === instance).length > 1
    let count = 0
    let lastMs = nowMs - DOWN_AFTER_MS
    for (const { atMs, instance } of heard) {
      // Two hosts with the same node identity may send heartbeats simultaneously. A manager
      // forwards both to the leader in one message, which can be lost. So nearly simultaneous
      // heartbeats count only once.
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
