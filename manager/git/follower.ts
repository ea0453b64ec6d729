/**
 * BranchFollower is the state machine that checks branches and deploys their commits while its
 * manager leads. At each tick it compares the store with its own jobs, so a write that is lost is
 * simply sent again. `reports.ts` and `stack-writes.ts` refuse the writes of an outdated view.
 */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type {
  BranchChecked,
  BranchReport,
  CommitBuilt,
  CommitRun,
} from '../../proto/gen/branches.ts'
import { emptyCommitBuilt } from '../../proto/gen/branches.ts'
import type { FollowTrouble } from '../../proto/gen/following.ts'
import {
  type Branch,
  findActiveRun,
  findBranchFault,
  isDue,
  toBranch,
} from '../model/following/branches.ts'
import { limitText } from '../model/following/state.ts'
import { isolate } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import { findResult } from './reports.ts'

const JOBS_MAX = { check: 8, build: 2 } as const
const RETRY = { firstMs: 5 * SECOND_MS, maxMs: 5 * MINUTE_MS } as const
/** Requests that come faster than this share a check. */
const PAUSE_MIN_MS = SECOND_MS

/**
 * The caller reports the end of a job to `checked` or `built`, and of a write to `written`. A branch
 * has at most one job and one write at a time.
 */
export type FollowerEffect = { readonly branch: Branch } & (
  | { readonly kind: 'check' | 'abort' }
  | { readonly kind: 'build'; readonly run: CommitRun }
  | { readonly kind: 'report'; readonly report: BranchReport }
)

export type CheckResult = { readonly head: string } | { readonly error: string }
export type FollowerTime = { readonly monotonicMs: number; readonly wallMs: number }

type Job =
  | { readonly kind: 'check'; result: BranchChecked; isOver: boolean }
  | { readonly kind: 'build'; result: CommitBuilt; isOver: boolean }

type Memory = {
  branch: Branch
  job: Job | undefined
  isWriting: boolean
  checkedMs: number
  /** The number of checks and builds in a row that have had trouble. */
  failures: number
}

type Round = FollowerTime & { readonly view: View }

export class BranchFollower {
  readonly #runnerId: string
  readonly #memories = new Map<string, Memory>()

  constructor(runnerId: string) {
    this.#runnerId = runnerId
  }

  tick(view: View, isLeading: boolean, time: FollowerTime): readonly FollowerEffect[] {
    const effects: FollowerEffect[] = []
    for (const [id, { branch, job }] of this.#memories) {
      if (isLeading && view.branches.get(id) !== undefined) continue
      this.#memories.delete(id)
      if (job?.isOver === false) effects.push({ kind: 'abort', branch })
    }
    for (const stored of isLeading ? view.branches.list() : []) {
      const branch = isolate('branches', stored.id, () => toBranch(stored))
      if (branch === undefined) continue
      const memory = this.#memories.get(branch.id) ?? newMemory(branch)
      this.#memories.set(branch.id, Object.assign(memory, { branch }))
    }
    // The branch that has waited longest goes first, so that slow servers starve no other.
    const memories = [...this.#memories.values()].sort((a, b) => a.checkedMs - b.checkedMs || 0)
    for (const memory of memories) {
      const effect = memory.isWriting
        ? undefined
        : isolate('branches', memory.branch.id, () => this.#step(memory, { ...time, view }))
      if (effect?.kind === 'report') memory.isWriting = true
      if (effect !== undefined) effects.push(effect)
    }
    return effects
  }

  checked(id: string, result: CheckResult): void {
    const job = this.#memories.get(id)?.job
    if (job?.kind !== 'check') return
    const found = 'head' in result ? result : { trouble: newTrouble('check', result.error) }
    job.result = { ...job.result, ...found }
    job.isOver = true
  }

  built(id: string, result: Omit<CommitBuilt, 'runId'>): void {
    const job = this.#memories.get(id)?.job
    if (job?.kind !== 'build') return
    job.result = { ...result, runId: job.result.runId }
    job.isOver = true
  }

  written(id: string): void {
    const memory = this.#memories.get(id)
    if (memory !== undefined) memory.isWriting = false
  }

  #step(memory: Memory, round: Round): FollowerEffect | undefined {
    const { branch, job } = memory
    const run = findActiveRun(branch)
    if (job?.kind === 'check') return this.#endCheck(memory, job, round)
    if (job !== undefined) return this.#endBuild(memory, job, round)
    if (run?.state === 'deploying')
      return (
        findResult(round.view, branch, run) &&
        newReport(branch, { kind: 'judged', judged: { runId: run.id } })
      )
    if (run === undefined) return this.#beginCheck(memory, round)
    const result = { ...emptyCommitBuilt, runId: run.id }
    if (run.runnerId !== this.#runnerId) return newReport(branch, { kind: 'built', built: result })
    if (!this.#hasRoom('build')) return undefined
    memory.job = { kind: 'build', result, isOver: false }
    return { kind: 'build', branch, run }
  }

  #beginCheck(memory: Memory, round: Round): FollowerEffect | undefined {
    const { branch, checkedMs } = memory
    const { pause, checksDone } = branch.following
    const checksRequested = Math.min(branch.following.checksRequested, checksDone + 1)
    if (pause !== 'none' || round.monotonicMs - checkedMs < getPauseMs(memory)) return undefined
    if (!this.#hasRoom('check')) return undefined
    const fault = findBranchFault(round, branch)
    const trouble = fault === undefined ? undefined : newTrouble('rights', fault)
    const result = {
      turn: branch.turn,
      checksRequested,
      runnerId: this.#runnerId,
      head: '',
      trouble,
    }
    memory.job = { kind: 'check', result, isOver: fault !== undefined }
    return fault === undefined ? { kind: 'check', branch } : undefined
  }

  #endCheck(
    memory: Memory,
    { result, isOver }: Job & { readonly kind: 'check' },
    { monotonicMs }: Round,
  ): FollowerEffect | undefined {
    const { branch } = memory
    const isStale = result.turn !== branch.turn || branch.following.pause !== 'none'
    if (!isStale && !isOver) return undefined
    if (!isStale && isNews(branch, result))
      return newReport(branch, { kind: 'checked', checked: result })
    memory.job = undefined
    if (!isOver) return { kind: 'abort', branch }
    memory.checkedMs = monotonicMs
    if (result.trouble !== undefined) memory.failures += 1
    else if (findActiveRun(branch) === undefined) memory.failures = 0
    return undefined
  }

  #endBuild(
    memory: Memory,
    { result, isOver }: Job & { readonly kind: 'build' },
    { monotonicMs }: Round,
  ): FollowerEffect | undefined {
    const { branch } = memory
    const [run] = branch.commits
    const isCurrent = run?.id === result.runId
    if (isCurrent && !isOver) return undefined
    if (isCurrent && (run.state === 'building' || (run.log === '' && result.log !== '')))
      return newReport(branch, { kind: 'built', built: result })
    memory.job = undefined
    if (!isOver) return { kind: 'abort', branch }
    memory.checkedMs = monotonicMs
    memory.failures = isCurrent ? 0 : memory.failures + 1
    return undefined
  }

  #hasRoom(kind: Job['kind']): boolean {
    const running = [...this.#memories.values()].filter(
      ({ job }) => job?.kind === kind && !job.isOver,
    )
    return running.length < JOBS_MAX[kind]
  }
}

/** A new leader checks at once, because a webhook may have come while there was none. */
function newMemory(branch: Branch): Memory {
  const checkedMs = Number.NEGATIVE_INFINITY
  return { branch, job: undefined, isWriting: false, checkedMs, failures: 0 }
}

function getPauseMs({ branch: { settings, following }, failures }: Memory): number {
  if (following.checksRequested > following.checksDone) return PAUSE_MIN_MS
  if (failures > 0) return Math.min(RETRY.firstMs * 2 ** (failures - 1), RETRY.maxMs)
  return settings.everyMs || Number.POSITIVE_INFINITY
}

/** A check that finds what is stored writes nothing. Errors often differ only in a duration. */
function isNews(branch: Branch, { checksRequested, head, trouble }: BranchChecked): boolean {
  const { following } = branch
  const summarize = (each: FollowTrouble | undefined) =>
    each?.message.replaceAll(/\d{1,12} ms/g, '')
  return (
    checksRequested > following.checksDone ||
    summarize(trouble) !== summarize(following.trouble) ||
    (trouble === undefined && (head !== branch.head || isDue(branch, head)))
  )
}

function newTrouble(kind: FollowTrouble['kind'], message: string): FollowTrouble {
  return { kind, message: limitText(message), sinceWallMs: 0 }
}

function newReport(branch: Branch, body: BranchReport['body']): FollowerEffect {
  return { kind: 'report', branch, report: { id: branch.id, body } }
}
