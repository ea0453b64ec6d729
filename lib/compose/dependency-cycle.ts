/** Detects dependency cycles between services. */

/**
 * Returns the service names in a dependency cycle, with the first name repeated at the end. Returns
 * undefined if there is no cycle.
 */
export function findCycle(
  graph: ReadonlyMap<string, readonly string[]>,
): readonly string[] | undefined {
  const finished = new Set<string>()
  const entered = new Set<string>()
  for (const start of [...graph.keys()].sort()) {
    // The depth-first search stack. For each service, `left` holds the dependencies that have not
    // been visited yet.
    const way: { readonly name: string; readonly left: string[] }[] = []
    const enter = (name: string): void => {
      entered.add(name)
      way.push({ name, left: [...(graph.get(name) ?? [])].sort().reverse() })
    }
    if (!finished.has(start)) enter(start)
    for (let last = way.at(-1); last !== undefined; last = way.at(-1)) {
      const next = last.left.pop()
      if (next === undefined) {
        finished.add(last.name)
        way.pop()
      } else if (!finished.has(next)) {
        if (entered.has(next)) {
          const names = way.map(({ name }) => name)
          return [...names.slice(names.indexOf(next)), next]
        }
        enter(next)
      }
    }
  }
  return undefined
}
