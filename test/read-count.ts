/** Counts what a control loop reads, for tests of its cost. */
import type { View } from '../manager/store/view.ts'

type Table = 'nodes' | 'services' | 'tasks' | 'volumes'

/** Returns a view that counts the objects that are read from these tables. */
export function counting(view: View, counter: { reads: number }, tables: readonly Table[]): View {
  const count = <T extends object>(table: T): T =>
    new Proxy(table, {
      get:
        (_table, key) =>
        (...values: unknown[]) => {
          const found = Reflect.apply(Reflect.get(table, key) as () => unknown, table, values)
          const all = key === 'get' ? [found] : [...(found as Iterable<unknown>)]
          counter.reads += all.length
          return key === 'get' ? found : all
        },
    })
  return { ...view, ...Object.fromEntries(tables.map((name) => [name, count(view[name])])) }
}
