/**
 * ProblemWatch keeps one manager's list of problems current. It decides when to search, and which
 * services a search must look at. Every manager has one, and none of them writes to Raft. So the list
 * works without a quorum, and a new leader already has it.
 */
import { isEqual } from '../../lib/equal.ts'
import type { HostHealth, RaftHealth } from '../../proto/gen/container-streams.ts'
import type { ApiCaller } from '../model/access/access.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'
import type { Facts, Reports } from './facts.ts'
import { HostReports } from './host-reports.ts'
import type { ListedProblem } from './problem.ts'
import { type ListTime, ProblemList } from './problem-list.ts'
import { findProblems } from './sources.ts'
import { limitProblems } from './visible.ts'

/** The pause between two searches is `factor` times the cost of one, within these limits. */
const PAUSES = {
  changing: { factor: 100, minMs: 1_000, maxMs: 5_000 },
  /** Without a change, only the time can bring a problem, such as an overdue backup. */
  idle: { factor: 2_000, minMs: 5_000, maxMs: 60_000 },
} as const
/** A pause is at least this many times the cost, even beyond `maxMs`, to leave time for requests. */
const FACTOR_MIN = 20
/** After this time, a manager that has just started has found the problems that the others list. */
export const WARM_UP_MS = 40_000

export class ProblemWatch {
  readonly #nodeId: string
  readonly #runner: Reports['runner']
  readonly #list = new ProblemList()
  readonly #hosts = new HostReports()
  #raft: RaftHealth = { hasLeader: true, unreachedIds: [], faults: [] }
  /** The callers' parts of the last search, which an open dashboard asks for again and again. */
  #limited = new WeakMap<ApiCaller, readonly ListedProblem[]>()
  /** The IDs of the services that the next search looks at. Undefined for all services. */
  #suspects: Set<string> | undefined
  #facts: Facts | undefined
  #hasChanged = true
  #startedMs: number | undefined
  #searchedMs = Number.NEGATIVE_INFINITY
  #costMs = 0

  constructor(nodeId = '', runner?: Reports['runner']) {
    this.#runner = runner
    this.#nodeId = nodeId
  }

  /** The problems, causes first. Each search replaces the array. */
  get listed(): readonly ListedProblem[] {
    return this.#list.listed
  }

  /** False after the start, while a problem that is missing from the list may not have ended. */
  get isComplete(): boolean {
    return this.#searchedMs - (this.#startedMs ?? 0) >= WARM_UP_MS
  }

  /** Returns the problems that the caller may read. */
  listFor(caller: ApiCaller): readonly ListedProblem[] {
    const facts = this.#facts
    if (facts === undefined) return []
    return this.#limited.getOrInsertComputed(caller, () =>
      limitProblems(this.listed, caller, facts),
    )
  }

  getReports(monotonicMs: number): Reports {
    return {
      nodeId: this.#nodeId,
      raft: this.#raft,
      hosts: this.#hosts.list(monotonicMs),
      runner: this.#runner,
    }
  }

  noteHealth(nodeId: string, health: HostHealth, time: ListTime): void {
    if (this.#hosts.add(nodeId, health, time)) this.#hasChanged = true
  }

  /** Takes this manager's own connections to the others, and its faults. */
  noteRaft({ hasLeader, unreachedIds, faults }: RaftHealth): void {
    const raft = { hasLeader, unreachedIds, faults }
    if (!isEqual(raft, this.#raft)) this.#hasChanged = true
    this.#raft = raft
  }

  /** Takes the changes of the store. They are undefined if a snapshot has replaced it. */
  applied(changes: readonly Change[] | undefined): void {
    this.#hasChanged = true
    if (changes === undefined) this.#suspects = undefined
    for (const change of changes ?? []) {
      if (change.kind === 'remove') continue
      if (change.table === 'services') this.#suspects?.add(change.object.id)
      else if (change.table === 'tasks') this.#suspects?.add(change.object.serviceId)
    }
  }

  isDue(monotonicMs: number): boolean {
    const { factor, minMs, maxMs } = PAUSES[this.#hasChanged ? 'changing' : 'idle']
    const pauseMs = Math.min(maxMs, Math.max(minMs, factor * this.#costMs))
    return monotonicMs - this.#searchedMs >= Math.max(pauseMs, FACTOR_MIN * this.#costMs)
  }

  search(view: View, time: ListTime): void {
    this.#startedMs ??= time.monotonicMs
    this.#searchedMs = time.monotonicMs
    const ids = this.#suspects
    const suspects = ids
      ? [...ids].sort().flatMap((id) => view.services.get(id) ?? [])
      : [...view.services.list()]
    this.#facts = {
      view,
      wallMs: time.wallMs,
      suspects,
      reports: this.getReports(time.monotonicMs),
    }
    this.#limited = new WeakMap()
    const found = findProblems(this.#facts)
    this.#list.update(found, time)
    const subjects = found.map(({ subject }) => subject).filter(({ kind }) => kind === 'service')
    this.#suspects = new Set(subjects.map(({ id }) => id))
    this.#hasChanged = this.#list.isUnsettled(time.monotonicMs)
  }

  /** Takes the time that the last search has needed. A large swarm is searched less often. */
  noteCost(costMs: number): void {
    this.#costMs = costMs
  }
}
