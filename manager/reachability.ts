/**
 * Reachability determines whether the other managers can connect to this one's control port. They
 * cannot if the port is closed, or if this manager has a wrong clock or an expired certificate. The
 * manager can still win an election, because Raft uses a different port. As the leader, it would
 * then get no heartbeats from other managers' agents.
 *
 * To detect this, the managers regularly probe each other by connecting to the control port. A
 * manager may lead only while it receives probes from a quorum. `consensus.ts` enforces this.
 */
import { LivedTime } from '../lib/lived-time.ts'
import type { MemberState } from './consensus/consensus-interface.ts'

/** The first cluster version in which managers probe each other. */
const VERSION = 3
const PROBE_INTERVAL_MS = 1_000
/**
 * A member that has sent no probe for this long is considered unable to reach this manager. The
 * value is half the default timeout for marking a silent node as down. An unreachable leader
 * therefore notices the problem before it wrongly marks nodes as down.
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
   * When each member last probed this manager, in milliseconds. Until a member's first probe, the
   * value is the time when this manager learned about the member.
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
      // Managers send no probes at older cluster versions, so missing probes do not mean that this
      // manager is unreachable.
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

  /** Returns whether a quorum of voters, counting this manager itself, can reach this manager. */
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
