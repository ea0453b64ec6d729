/**
 * Reachability determines whether the other managers can connect to this one on its control port.
 * Raft uses a different port. So a manager can win an election although its control port is closed,
 * its clock is wrong or its certificate has expired. Such a leader would receive no heartbeats from
 * the agents of other managers. To detect this, all managers regularly connect to each other on the
 * control port, which is called a probe. A manager that receives no probes from a quorum must not
 * lead. `consensus.ts` ensures this.
 */
import { LivedTime } from '../lib/lived-time.ts'
import type { MemberState } from './consensus/consensus-interface.ts'

/** The first cluster version in which managers probe each other. */
const VERSION = 3
const PROBE_INTERVAL_MS = 1_000
/**
 * A member that has sent no probe for this long is considered unable to reach this manager. This is
 * half of the default timeout after which silent nodes are marked as down, so an unreachable leader
 * notices its problem before it wrongly marks nodes as down.
 */
const SILENT_MS = 5_000

type Members = readonly Pick<MemberState, 'raftId' | 'isVoter'>[]

export class Reachability {
  readonly #raftId: number
  readonly #time: LivedTime
  /**
   * The current time, in milliseconds. Like all times in this class, it comes from the clock
   * `LivedTime`, which stands still while this process is suspended.
   */
  #nowMs: number
  #sentMs = Number.NEGATIVE_INFINITY
  /**
   * When each member last sent a probe to this manager, in milliseconds. For a member that has not
   * sent a probe yet, it is the time at which this manager learned about the member.
   */
  #probedMs = new Map<number, number>()

  constructor(raftId: number, nowMs: number) {
    this.#raftId = raftId
    this.#time = new LivedTime(nowMs)
    this.#nowMs = nowMs
  }

  /**
   * Returns whether this manager must send probes to the other managers now. `clusterVersion` is 0
   * while it is not known.
   */
  tick(nowMs: number, clusterVersion: number): boolean {
    this.#nowMs = this.#time.at(nowMs)
    if (clusterVersion < VERSION) {
      // Managers in a cluster of an older version send no probes, so missing probes must not count
      // as a sign that this manager is unreachable.
      this.#probedMs.clear()
      return false
    }
    if (this.#nowMs - this.#sentMs < PROBE_INTERVAL_MS) return false
    this.#sentMs = this.#nowMs
    return true
  }

  /** Records that this manager has received a probe from the member. */
  note(raftId: number): void {
    if (this.#probedMs.has(raftId)) this.#probedMs.set(raftId, this.#nowMs)
  }

  /**
   * Returns whether a quorum of the voters can reach this manager. This manager itself is included
   * in the count.
   */
  isReached(members: Members): boolean {
    const voters = members.filter(({ isVoter }) => isVoter).map(({ raftId }) => raftId)
    for (const raftId of this.#probedMs.keys())
      if (!voters.includes(raftId)) this.#probedMs.delete(raftId)
    const silent = voters.filter((raftId) => {
      const probedMs = this.#probedMs.get(raftId) ?? this.#nowMs
      this.#probedMs.set(raftId, probedMs)
      return raftId !== this.#raftId && this.#nowMs - probedMs >= SILENT_MS
    })
    return voters.length === 0 || silent.length < voters.length / 2
  }
}
