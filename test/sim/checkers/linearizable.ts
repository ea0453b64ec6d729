/**
 * Decides whether one object's history is linearizable: each operation must appear to take effect
 * atomically between its invocation and its response.
 *
 * The algorithm is just-in-time linearization. It processes the events in order and tracks all
 * possible configurations. A configuration is an object state plus the pending operations that
 * already took effect. Operations are ordered only when a response requires it.
 *
 * Equal configurations are merged. Configuration B is also dropped if it equals configuration A,
 * except that B has applied additional unanswered operations. Nothing is lost, because A can still
 * apply those operations later. A read-only operation is applied as soon as it fits the state,
 * because delaying it cannot help.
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
  /** Whether the operation never changes the object, like a read or a refused write. */
  readonly isReadOnly?: boolean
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
   * The operations that are assumed to have taken effect already, although their responses come
   * later in the history. The list holds their indexes in ascending order.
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
 * Processes the response to `operations[wanted]`. That operation must have taken effect by now.
 * Returns the configurations in which it has taken effect, or undefined if there are too many to
 * search. A configuration is a possible state of the object, plus the pending operations that led
 * to that state.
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
  const { configurationsMax } = search
  const seen = new Least<S>()
  const reached: Configuration<S>[] = []
  // The search queue, grouped by how many unanswered operations are assumed to have taken effect.
  // `open[n]` holds the candidates with `n` such operations. Groups with a smaller `n` are searched
  // first.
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
      for (const next of listSuccessors(one, search)) push(next)
    }
  }
  return reached
}

/** Returns the configurations to search next, each with one more pending operation applied. */
function listSuccessors<S extends string>(
  one: Configuration<S>,
  search: { readonly operations: readonly Operation<S>[]; readonly pending: ReadonlySet<number> },
): readonly Configuration<S>[] {
  const all: Configuration<S>[] = []
  for (const at of search.pending) {
    const operation = search.operations[at]
    const results = after(one, at, operation)
    const same = results.find(({ state }) => state === one.state)
    if (operation?.isReadOnly === true && same !== undefined) return [same]
    all.push(...results)
  }
  return all
}

/**
 * Applies the operation to a configuration, and returns the possible results. The list is empty if
 * the operation cannot take effect now. A configuration is a possible state of the object, plus the
 * pending operations that led to that state.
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
 * A set of search configurations that omits redundant ones. A configuration is a possible state of
 * the object, plus the pending operations that led to that state.
 *
 * Configuration B is redundant if it equals configuration A, except that B has applied additional
 * unanswered operations.
 */
class Least<S extends string> {
  size = 0
  /**
   * Holds the search configurations, grouped by their `early` and `state` fields. Each group lists
   * the `lost` field of its configurations. `lost` contains the unanswered operations that are
   * assumed to have taken effect.
   */
  #lost = new Map<string, (readonly number[])[]>()

  /**
   * Adds a configuration unless it is redundant, and returns whether it was added. It is redundant
   * if the set already has one with the same `state` and `early`, and with a subset of its `lost`.
   * Callers must add configurations in ascending order of `lost.length`.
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
