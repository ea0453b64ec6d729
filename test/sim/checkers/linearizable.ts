/**
 * Decides whether one object's history is linearizable: each operation must appear to take effect
 * atomically between its invocation and its response.
 *
 * The search goes through the invocations and responses in time order, and keeps all candidate
 * explanations for them. A candidate (`Configuration`) is a state of the object plus the in-flight
 * operations that have already taken effect. A response eliminates the candidates in which its
 * operation cannot have taken effect.
 *
 * To keep the search small, redundant candidates are dropped (see `Least`). Also, a read is applied
 * as soon as its result matches the state, because delaying it cannot help.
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
 * One candidate in the search for a valid order of an object's operations. A candidate assumes that
 * certain in-flight operations have already taken effect. It holds those operations and the
 * resulting state of the object.
 */
type Configuration<S> = {
  readonly state: S
  /**
   * The sorted indexes of the operations that are assumed to have taken effect, although their
   * responses are still to come.
   */
  readonly early: readonly number[]
  /**
   * The indexes of the operations that are assumed to have taken effect, but never get a response.
   */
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
 * Processes the response to `operations[wanted]`. Returns the possible orderings of operations in
 * which that operation has taken effect by now. Returns undefined if there are too many to search.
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
  // The orderings of operations that remain to be explored. Those with the fewest unanswered
  // operations are explored first.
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

/** Returns all ways to append an in-flight operation to a candidate order of operations. */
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
 * Appends the operation to a candidate ordering. Returns one new candidate for each possible
 * outcome of the operation. The list is empty if the operation cannot take effect at this point.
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
 * A set of candidate orders of client operations, without redundant ones.
 *
 * Suppose that candidate B equals A, except for extra operations that never get a response. Then B
 * is redundant, because the search can still append those to A.
 */
class Least<S extends string> {
  size = 0
  #lost = new Map<string, (readonly number[])[]>()

  /**
   * Adds an ordering of operations and returns true. Returns false for a duplicate, or for a known
   * ordering plus extra unanswered operations. The caller must add orderings with fewer unanswered
   * operations first.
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
