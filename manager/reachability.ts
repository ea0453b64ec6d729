/**
 * Reachability determines whether the other managers can connect to this manager's control port. A
 * closed port, a wrong clock or an expired certificate can prevent that. Such a manager could still
 * win an election, because Raft uses a different port. But as the leader, it would miss the
 * heartbeats of agents that are connected to other managers.
 *
 * To detect this, the managers regularly probe each other by connecting to the control port. A
 * manager may lead only while it receives probes from a quorum. `consensus.ts` enforces this.
 */
import { LivedTime } from '../lib/lived-time.ts'
import type { MemberState } from './consensus/consensus-interface.ts'

const PROBE_INTERVAL_MS = 1_000
/**
 * Managers probe each other's control port. A probe counts as proof of reachability for this long.
 * The value is half the default heartbeat timeout, so that an unreachable leader steps down before
 * it wrongly marks nodes as down.
 */
const SILENT_MS = 5_000

type Members = readonly Pick<MemberState, 'raftId' | 'isVoter'>[]

export class Reachability {
  readonly #raftId: number
  readonly #time: LivedTime
  /**
   * The current time, in milliseconds. Like all times in this class, it comes from `LivedTime`, a
   * clock that stops while this process is suspended.
   */
  #nowMs: number
  #sentMs = Number.NEGATIVE_INFINITY
  /**
   * The time at which each member last probed this manager, in milliseconds. Until a member's first
   * probe, the value is the time at which this manager learned about the member.
   */
  #probedMs = new Map<number, number>()

  constructor(raftId: number, nowMs: number) {
    this.#raftId = raftId
    this.#time = new LivedTime(nowMs)
    this.#nowMs = nowMs
  }

  /** Returns true if it is time to send a probe to each of the other managers. */
  tick(nowMs: number): boolean {
    this.#nowMs = this.#time.at(nowMs)
    if (this.#nowMs - this.#sentMs < PROBE_INTERVAL_MS) return false
    this.#sentMs = this.#nowMs
    return true
  }

  note(raftId: number): void {
    if (this.#probedMs.has(raftId)) this.#probedMs.set(raftId, this.#nowMs)
  }

  /** Returns whether a quorum of voters, counting this manager itself, can reach this manager. */
  isReachable(members: Members): boolean {
    const voters = members.filter(({ isVoter }) => isVoter).map(({ raftId }) => raftId)
    for (const raftId of this.#probedMs.keys())
      if (!voters.includes(raftId)) this.#probedMs.delete(raftId)
    const silent = voters.filter((raftId) => {
      const probedMs = this.#probedMs.getOrInsert(raftId, this.#nowMs)
      return raftId !== this.#raftId && this.#nowMs - probedMs >= SILENT_MS
    })
    return voters.length === 0 || silent.length < voters.length / 2
  }
}
