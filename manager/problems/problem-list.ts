/**
 * Turns the results of repeated searches into a steady list. A problem is listed once it has lasted
 * for its delay, and stays for a while after it was last found. A problem that another one explains
 * is folded under it, so that one fault is one entry from its start to its end.
 */
import { CHECKS, type ListedProblem, type Problem } from './problem.ts'

/** A listed problem ends when it has not been found for this long. */
export const HOLD_MS = 10_000
/** When a cause ends, its consequences get this long to end too. */
export const RECOVERY_MS = 20_000

export type ListTime = { readonly monotonicMs: number; readonly wallMs: number }

type Entry = {
  problem: Problem
  readonly sinceMs: number
  /** The monotonic time from which the delay counts. */
  waitsFromMs: number
  /** The last time at which a listed problem explained this one. */
  explainedMs: number
  /** The time of the first search that has missed the problem. Undefined while it is found. */
  goneMs: number | undefined
  isListed: boolean
}

export class ProblemList {
  readonly #entries = new Map<string, Entry>()
  #listed: readonly ListedProblem[] = []
  #updatedMs = 0

  /** The problems, causes first. */
  get listed(): readonly ListedProblem[] {
    return this.#listed
  }

  /** Whether a problem is about to be listed or to end, so that the next search should come soon. */
  isUnsettled(monotonicMs: number): boolean {
    return [...this.#entries.values()].some(({ isListed, goneMs, explainedMs, ...entry }) =>
      isListed
        ? goneMs !== undefined
        : explainedMs < this.#updatedMs &&
          entry.waitsFromMs + (entry.problem.delayMs ?? 0) < monotonicMs + HOLD_MS,
    )
  }

  /** Takes the result of a search. */
  update(found: readonly Problem[], { monotonicMs: nowMs, wallMs }: ListTime): void {
    this.#updatedMs = nowMs
    const current = byKey(found)
    for (const [key, entry] of this.#entries) {
      if (current.has(key)) continue
      entry.goneMs ??= nowMs
      if (!entry.isListed || nowMs - entry.goneMs >= HOLD_MS) this.#entries.delete(key)
    }
    for (const problem of current.values()) this.#note(problem, nowMs, wallMs)
    const entries = [...this.#entries.values()]
    const known = byKey(entries.map(({ problem }) => problem))
    // A problem that was listed before its possible cause keeps its own entry.
    const isListed = ({ key }: Problem): boolean => this.#entries.get(key)?.isListed === true
    const roots = new Map(entries.map((each) => [each, findRoot(each.problem, known, isListed)]))
    for (const [entry, root] of roots)
      entry.isListed ||=
        root === entry.problem &&
        nowMs - entry.waitsFromMs >= (root.delayMs ?? 0) &&
        nowMs - entry.explainedMs >= RECOVERY_MS
    const folded = [...roots].filter(([entry, root]) => !entry.isListed && isListed(root))
    for (const [entry] of folded) entry.explainedMs = nowMs
    const groups = Map.groupBy(folded, ([, root]) => root)
    this.#listed = entries
      .filter((entry) => entry.isListed)
      .map(({ problem, sinceMs }) => {
        const consequences = (groups.get(problem) ?? []).map(([entry]) => entry.problem)
        return { ...problem, sinceMs, consequences: consequences.sort(compareRank) }
      })
      .sort((a, b) => compareRank(a, b) || a.sinceMs - b.sinceMs)
  }

  #note(problem: Problem, nowMs: number, wallMs: number): void {
    const entry = this.#entries.get(problem.key) ?? {
      problem,
      sinceMs: wallMs,
      waitsFromMs: nowMs,
      explainedMs: Number.NEGATIVE_INFINITY,
      goneMs: undefined,
      isListed: false,
    }
    // The time that a task has spent on a slow start must not count for its first failure.
    if (entry.problem.severity !== problem.severity) entry.waitsFromMs = nowMs
    entry.problem = problem
    entry.goneMs = undefined
    this.#entries.set(problem.key, entry)
  }
}

/** Folds and orders the result of one search like the list, but without any delay. */
export function arrangeProblems(
  found: readonly Problem[],
  wallMs: number,
): readonly ListedProblem[] {
  const list = new ProblemList()
  const prompt = found.map((problem) => ({ ...problem, delayMs: 0 }))
  list.update(prompt, { monotonicMs: 0, wallMs })
  return list.listed
}

/** Returns the problem at the start of the chain of causes. A warning explains only warnings. */
function findRoot(
  problem: Problem,
  known: ReadonlyMap<string, Problem>,
  isListed: (problem: Problem) => boolean,
): Problem {
  const chain = new Set([problem])
  for (let last = problem; ;) {
    const { follows = [], severity } = last
    const cause = follows
      .map((key) => known.get(key))
      .find((each) => each !== undefined && (each.severity === 'problem' || severity === 'warning'))
    if (cause === undefined || isListed(last)) return last
    // In a circle, no problem may hide the others.
    if (chain.has(cause)) return problem
    chain.add(cause)
    last = cause
  }
}

/** If several problems have one key, the first one counts. */
function byKey(problems: readonly Problem[]): ReadonlyMap<string, Problem> {
  const found = new Map<string, Problem>()
  for (const problem of problems) if (!found.has(problem.key)) found.set(problem.key, problem)
  return found
}

function compareRank(a: Problem, b: Problem): number {
  return (
    Number(a.severity === 'warning') - Number(b.severity === 'warning') ||
    CHECKS.indexOf(a.check) - CHECKS.indexOf(b.check)
  )
}
