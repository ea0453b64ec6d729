/** Sorts by several numbers at once. */

/** Returns the items with the lowest rank first. The sort is stable. */
export function sortByRank<T>(
  items: Iterable<T>,
  rankOf: (item: T) => readonly number[],
): readonly T[] {
  return [...items]
    .map((item) => ({ item, rank: rankOf(item) }))
    .sort((a, b) => a.rank.map((value, at) => value - (b.rank[at] ?? 0)).find(Boolean) ?? 0)
    .map(({ item }) => item)
}
