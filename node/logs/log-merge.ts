/**
 * Merges several streams of log lines, each sorted by time, into one sorted stream. To limit
 * memory, it buffers only one item per stream. The merge therefore stalls while any stream has not
 * delivered its next item.
 */

export type Timed = {
  /**
   * The time of a log line: `timestampMs` in whole wall-clock milliseconds, plus `timestampNs`
   * nanoseconds.
   */
  readonly timestampMs: number
  readonly timestampNs: number
}

/**
 * The maximum number of log streams that are merged by time. With more streams, they are read one
 * after another and the output is unsorted, to keep memory bounded.
 */
const SOURCES_MAX = 64

type Head<T> = { readonly source: AsyncIterator<T>; readonly item: T; readonly time: Timed }

/** Yields the items from all sources in time order. Ties are broken by source order. */
export async function* mergeByTime<T>(
  sources: readonly AsyncIterable<T>[],
  timeOf: (item: T) => Timed,
): AsyncGenerator<T, void> {
  if (sources.length > SOURCES_MAX) {
    for (const source of sources) yield* source
    return
  }
  const iterators = sources.map((source) => source[Symbol.asyncIterator]())
  const pull = async (source: AsyncIterator<T>): Promise<Head<T> | undefined> => {
    const next = await source.next()
    return next.done === true ? undefined : { source, item: next.value, time: timeOf(next.value) }
  }
  try {
    const heads = await Promise.all(iterators.map(pull))
    for (;;) {
      const at = findEarliest(heads)
      const head = heads[at]
      if (head === undefined) return
      yield head.item
      heads[at] = await pull(head.source)
    }
  } finally {
    await Promise.all(iterators.map((iterator) => iterator.return?.()))
  }
}

function findEarliest(heads: readonly (Head<unknown> | undefined)[]): number {
  let earliest = -1
  for (const [at, head] of heads.entries()) {
    if (head === undefined) continue
    const best = heads[earliest]
    if (best === undefined || isBefore(head.time, best.time)) earliest = at
  }
  return earliest
}

function isBefore(a: Timed, b: Timed): boolean {
  return (
    a.timestampMs < b.timestampMs ||
    (a.timestampMs === b.timestampMs && a.timestampNs < b.timestampNs)
  )
}
