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
 * The maximum number of log streams that are merged at once, to keep memory bounded. A further stream
 * waits until one of them has ended, so its lines can come too late.
 */
const SOURCES_MAX = 64

type Head<T> = { readonly source: AsyncIterator<T>; readonly item: T; readonly time: Timed }
/** A source with `beganMs` has no earlier item, and is not opened before that time is reached. */
export type Source<T> = AsyncIterable<T> & { readonly beganMs?: number }

/** Yields the items from all sources in time order. Ties are broken by source order. */
export async function* mergeByTime<T>(
  sources: readonly Source<T>[],
  timeOf: (item: T) => Timed,
): AsyncGenerator<T, void> {
  const unopened = sources.toSorted((a, b) => (a.beganMs ?? 0) - (b.beganMs ?? 0)).reverse()
  const heads: Head<T>[] = []
  const pull = async (source: AsyncIterator<T>): Promise<readonly Head<T>[]> => {
    const next = await source.next()
    return next.done === true ? [] : [{ source, item: next.value, time: timeOf(next.value) }]
  }
  try {
    for (;;) {
      const at = findEarliest(heads)
      const [head, next] = [heads[at], unopened.at(-1)]
      const isDue = (next?.beganMs ?? 0) <= (head?.time.timestampMs ?? Infinity)
      if (next !== undefined && isDue && heads.length < SOURCES_MAX) {
        unopened.pop()
        heads.push(...(await pull(next[Symbol.asyncIterator]())))
      } else if (head === undefined) return
      else {
        yield head.item
        heads.splice(at, 1, ...(await pull(head.source)))
      }
    }
  } finally {
    await Promise.all(heads.map(({ source }) => source.return?.()))
  }
}

function findEarliest(heads: readonly Head<unknown>[]): number {
  let earliest = -1
  for (const [at, head] of heads.entries()) {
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
