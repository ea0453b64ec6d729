/**
 * Observes the snapshots that leaders send, and counts the faults that happen at the same time (M6
 * to M9 in docs/simulator.md). A fault at a random moment would rarely coincide with a snapshot. So
 * a fault can also be postponed until the next snapshot is sent.
 */
import type { SimNode } from './sim-node.ts'
import type { World } from './world.ts'

/**
 * If a leader sends two different snapshots to the same member within this time, they count as the
 * fault "two snapshots shortly after each other".
 */
const SHORTLY_MS = 5_000

type Sent = { readonly index: number; readonly atMs: number; isAnswered: boolean }

export class SnapshotWatch {
  #world: World
  /**
   * Maps each pair of managers, written as `sender>receiver`, to the last snapshot that was sent
   * between them.
   */
  #sent = new Map<string, Sent>()
  /** Faults that wait for the next snapshot. */
  #waiting: ((to: SimNode, from: SimNode) => void)[] = []
  /**
   * Maps each node that is set to crash while installing its next snapshot to the number of disk
   * operations before the crash.
   */
  #dying = new Map<string, number>()

  constructor(world: World) {
    this.#world = world
  }

  /** Calls `act` once, when any leader sends its next snapshot. */
  onNext(act: (to: SimNode, from: SimNode) => void): void {
    if (this.#waiting.length < 4) this.#waiting.push(act)
  }

  /** Makes the process die while it installs its next snapshot, after this many disk operations. */
  dieInstalling(node: SimNode, operations: number): void {
    this.#dying.set(node.id, operations)
  }

  /** Cancels all faults that wait for a snapshot. */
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
   * Called when the node has removed log entries that are in its own snapshot. If the node is
   * sending a snapshot at the same time, the run has covered the fault M6 of docs/simulator.md.
   */
  compacted(node: SimNode): void {
    for (const _ of this.#underWay(node)) this.#world.reached('M6')
  }

  /**
   * Called when the members of the node's Raft group change. If a member was removed while a
   * snapshot was on the way to it, the run has covered the fault M8 of docs/simulator.md.
   */
  membersChanged(node: SimNode, members: readonly { readonly nodeId: string }[]): void {
    for (const to of this.#underWay(node)) {
      if (members.some((member) => member.nodeId === to)) continue
      this.#world.reached('M8')
      this.#sent.delete(`${node.id}>${to}`)
    }
  }

  /**
   * Returns the members to which this node has recently sent a snapshot and that have not answered
   * yet.
   */
  #underWay(from: SimNode): readonly string[] {
    const { nowMs } = this.#world.schedule
    return [...this.#sent]
      .filter(([key, sent]) => key.startsWith(`${from.id}>`) && !sent.isAnswered)
      .filter(([, sent]) => nowMs - sent.atMs < SHORTLY_MS)
      .map(([key]) => key.slice(from.id.length + 1))
  }
}
