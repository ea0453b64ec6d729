/** Merges several sorted streams into one. */

/**
 * Yields the items of all streams in ascending key order. Each stream must already be sorted. Ties
 * are broken by stream order.
 */
export async function* mergeSorted<T>(
  streams: readonly AsyncIterable<T>[],
  keyOf: (item: T) => string,
): AsyncGenerator<T> {
  const iterators = streams.map((stream) => stream[Symbol.asyncIterator]())
  const firsts = await Promise.all(iterators.map((iterator) => iterator.next()))
  const heads = firsts.flatMap((result, index) => {
    const iterator = iterators[index]
    return result.done === true || iterator === undefined ? [] : [{ iterator, item: result.value }]
  })
  while (heads.length > 0) {
    let least = 0
    for (const [index, { item }] of heads.entries()) {
      const best = heads[least]
      if (best !== undefined && keyOf(item) < keyOf(best.item)) least = index
    }
    const head = heads[least]
    if (head === undefined) return
    yield head.item
    const next = await head.iterator.next()
    if (next.done === true) heads.splice(least, 1)
    else head.item = next.value
  }
}
