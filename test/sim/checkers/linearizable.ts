/**
 * Decides whether one object's history is linearizable: each operation must appear to take effect
 * atomically between its invocation and its response.
 *
 * The algorithm is just-in-time linearization. It processes the events in order and tracks all
 * possible configurations. A configuration is an object state plus the pending operations that
 * already took effect. Operations are ordered only when a response requires it.
 *
 * Equal configurations are merged. If two differ only in that one applied extra unanswered
 * operations, that one is dropped. The other can still apply those operations later, or never.
 */
export type Operation<S extends string> = {
  readonly invokedAt: number
  /** The time of the answer; undefined if the operation was never answered. */
  readonly answeredAt: number | undefined
  /**
   * Returns the possible states after the operation. The list is empty if the operation cannot have
   * happened in this state.
   */
  readonly next: (state: S) => readonly S[]
}

export type Verdict =
  | { readonly kind: 'linearizable' }
  /**
   * The history is not linearizable: no ordering explains the response to the operation at index
   * `at`.
   */
  | { readonly kind: 'violated'; readonly at: number }
  /** The search for a valid ordering was aborted because the search space grew too large. */
  | { readonly kind: 'undecided' }

/**
 * A possible state of the object, together with the pending operations that must have taken effect
 * to produce it.
 */
type Configuration<S> = {
  readonly state: S
  /**
   * The indexes, in ascending order, of operations that have taken effect but whose responses come
   * later in the history.
   */
  readonly early: readonly number[]
  /** The indexes of operations that have taken effect but were never answered. */
  readonly lost: readonly number[]
}

const CONFIGURATIONS_MAX = 1_000_000

/**
 * Decides whether a history is linearizable. Timestamps must be unique, because they define the
 * order of events.
 */
export function judge<S extends string>(
  operations: readonly Operation<S>[],
  initial: S,
  configurationsMax: number = CONFIGURATIONS_MAX,
): Verdict {
  const events = operations
    .flatMap(({ invokedAt, answeredAt }, at) => [
      { time: invokedAt, at, isAnswer: false },
      ...(answeredAt === undefined ? [] : [{ time: answeredAt, at, isAnswer: true }]),
    ])
    .sort((left, right) => left.time - right.time)
  const pending = new Set<number>()
  let configurations: readonly Configuration<S>[] = [{ state: initial, early: [], lost: [] }]
  for (const { at, isAnswer } of events) {
    if (!isAnswer) {
      pending.add(at)
      continue
    }
    const reached = demand(at, { operations, pending, configurations, configurationsMax })
    if (reached === undefined) return { kind: 'undecided' }
    if (reached.length === 0) return { kind: 'violated', at }
    pending.delete(at)
    configurations = reached
  }
  return { kind: 'linearizable' }
}

/**
 * Advances the search past the response to `operations[wanted]`. Returns the configurations in
 * which that operation has taken effect, or undefined if there are too many to search. A
 * configuration is an object state plus the pending operations that produced it.
 */
function demand<S extends string>(
  wanted: number,
  search: {
    readonly operations: readonly Operation<S>[]
    readonly pending: ReadonlySet<number>
    readonly configurations: readonly Configuration<S>[]
    readonly configurationsMax: number
  },
): readonly Configuration<S>[] | undefined {
  const { operations, pending, configurationsMax } = search
  const seen = new Least<S>()
  const reached: Configuration<S>[] = []
  // The configurations that remain to be searched. `open[n]` holds those that have applied `n`
  // unanswered operations. They are searched in ascending order of `n`.
  const open: Configuration<S>[][] = []
  const push = (one: Configuration<S>): void => {
    const alike = open[one.lost.length] ?? []
    open[one.lost.length] = alike
    alike.push(one)
  }
  for (const one of search.configurations) push(one)
  for (let lostCount = 0; lostCount < open.length; lostCount++) {
    const alike = open[lostCount] ?? []
    for (let one = alike.pop(); one !== undefined; one = alike.pop()) {
      if (!seen.add(one)) continue
      if (seen.size > configurationsMax) return undefined
      if (one.early.includes(wanted)) {
        reached.push({ ...one, early: one.early.filter((at) => at !== wanted) })
        continue
      }
      for (const at of pending) for (const next of after(one, at, operations[at])) push(next)
    }
  }
  return reached
}

/**
 * Returns the configurations that result if the operation takes effect now; none if it cannot. A
 * configuration is a state of the object together with the pending operations that produced it.
 */
function after<S extends string>(
  { state, early, lost }: Configuration<S>,
  at: number,
  operation: Operation<S> | undefined,
): readonly Configuration<S>[] {
  if (operation === undefined || early.includes(at) || lost.includes(at)) return []
  return operation
    .next(state)
    .map((next) =>
      operation.answeredAt === undefined
        ? { state: next, early, lost: [...lost, at] }
        : { state: next, early: [...early, at].sort((left, right) => left - right), lost },
    )
}

/**
 * A set of configurations, each an object state plus the pending operations that produced it. The
 * set omits redundant configurations. A makes B redundant if they differ only in their unanswered
 * operations, and B has applied all those that A has.
 */
class Least<S extends string> {
  size = 0
  /**
   * Maps each combination of `early` and `state` to the `lost` lists of the configurations that
   * have it. A `lost` list holds the unanswered operations that a configuration applied.
   */
  #lost = new Map<string, (readonly number[])[]>()

  /**
   * Adds a configuration unless it is redundant, and returns whether it was added. It is redundant
   * if a member has the same `state` and `early`, and the member's `lost` is a subset of this
   * `lost`. Callers must add configurations in ascending order of `lost.length`.
   */
  add({ state, early, lost }: Configuration<S>): boolean {
    const key = `${early.join(',')} ${state}`
    const enough = this.#lost.get(key) ?? []
    if (enough.some((fewer) => fewer.every((at) => lost.includes(at)))) return false
    if (enough.length === 0) this.#lost.set(key, enough)
    enough.push(lost)
    this.size++
    return true
  }
}
