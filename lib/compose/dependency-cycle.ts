/** Finds services that depend on each other in a cycle. */

/**
 * Returns the names of services that depend on each other in a cycle. The first name is repeated at
 * the end. Returns undefined if there is no cycle.
 */
export function findCycle(
  graph: ReadonlyMap<string, readonly string[]>,
): readonly string[] | undefined {
  const finished = new Set<string>()
  for (const start of [...graph.keys()].sort()) {
    // The stack of the depth-first search. For each service on it, `left` contains the dependencies
    // that are still to be visited.
    const way: { readonly name: string; readonly left: string[] }[] = []
    const enter = (name: string): void => {
      way.push({ name, left: [...(graph.get(name) ?? [])].sort().reverse() })
    }
    if (!finished.has(start)) enter(start)
    for (let last = way.at(-1); last !== undefined; last = way.at(-1)) {
      const next = last.left.pop()
      if (next === undefined) {
        finished.add(last.name)
        way.pop()
      } else if (!finished.has(next)) {
        const names = way.map(({ name }) => name)
        if (names.includes(next)) return [...names.slice(names.indexOf(next)), next]
        enter(next)
      }
    }
  }
  return undefined
}
