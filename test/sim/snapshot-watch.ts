/**
 * Observes the snapshots that leaders send, and counts the faults that coincide with them (M6 to M9
 * in docs/contributing/faults.md). A randomly timed fault would rarely hit a snapshot, so a
 * fault can also be deferred until the next snapshot is sent.
 */
import type { SimNode } from './sim-node.ts'
import type { World } from './world.ts'

/**
 * If two different snapshots are sent to the same member within this time, the coverage statistics
 * count them as back-to-back snapshots.
 */
const SHORTLY_MS = 5_000

type Sent = { readonly index: number; readonly atMs: number; isAnswered: boolean }

export class SnapshotWatch {
  #world: World
  /** The last snapshot sent between each pair of managers, keyed by `sender>receiver`. */
  #sent = new Map<string, Sent>()
  /** Callbacks that inject a fault when the next Raft snapshot is sent. */
  #waiting: ((to: SimNode, from: SimNode) => void)[] = []
  /**
   * The nodes that will crash while installing their next snapshot. Each value is the number of
   * disk operations that succeed before the crash.
   */
  #dying = new Map<string, number>()

  constructor(world: World) {
    this.#world = world
  }

  /** Calls `act` the next time that any leader sends a snapshot. */
  onNext(act: (to: SimNode, from: SimNode) => void): void {
    if (this.#waiting.length < 4) this.#waiting.push(act)
  }

  /**
   * Makes the process crash while installing its next snapshot, after the given number of disk
   * operations.
   */
  dieInstalling(node: SimNode, operations: number): void {
    this.#dying.set(node.id, operations)
  }

  /** Cancels all faults that were scheduled to strike during a future snapshot transfer. */
  disarm(): void {
    this.#waiting = []
    this.#dying.clear()
  }

  sent(from: SimNode, to: SimNode, index: number): void {
    const { nowMs } = this.#world.schedule
    const key = `${from.id}>${to.id}`
    const before = this.#sent.get(key)
    if (before !== undefined && before.index !== index && nowMs - before.atMs < SHORTLY_MS)
      this.#world.reached('M7')
    this.#sent.set(key, { index, atMs: nowMs, isAnswered: false })
    const waiting = this.#waiting
    this.#waiting = []
    for (const act of waiting) this.#world.schedule.after(0, () => act(to, from))
  }

  received(node: SimNode): void {
    const operations = this.#dying.get(node.id)
    if (operations === undefined) return
    this.#dying.delete(node.id)
    node.disk.dieAfter(operations)
    this.#world.reached('M9')
  }

  /**
   * Records that the receiver no longer needs the snapshot, because it has installed it or has
   * newer entries.
   */
  answered(from: SimNode, by: SimNode): void {
    const sent = this.#sent.get(`${from.id}>${by.id}`)
    if (sent !== undefined) sent.isAnswered = true
  }

  /**
   * Called when the node compacts its log. Compaction while the node is sending a snapshot counts
   * as fault M6 in docs/contributing/faults.md.
   */
  compacted(node: SimNode): void {
    for (const _ of this.#underWay(node)) this.#world.reached('M6')
  }

  /**
   * Called when the membership of the node's Raft group changes. Records fault M8
   * (docs/contributing/faults.md) if a member was removed while a snapshot was being sent to it.
   */
  membersChanged(node: SimNode, members: readonly { readonly nodeId: string }[]): void {
    for (const to of this.#underWay(node)) {
      if (members.some((member) => member.nodeId === to)) continue
      this.#world.reached('M8')
      this.#sent.delete(`${node.id}>${to}`)
    }
  }

  /** Returns the members that have not yet answered a recent snapshot from the given node. */
  #underWay(from: SimNode): readonly string[] {
    const { nowMs } = this.#world.schedule
    return [...this.#sent]
      .filter(([key, sent]) => key.startsWith(`${from.id}>`) && !sent.isAnswered)
      .filter(([, sent]) => nowMs - sent.atMs < SHORTLY_MS)
      .map(([key]) => key.slice(from.id.length + 1))
  }
}
