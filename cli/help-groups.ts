/** Sorts long lists of commands and flags under headings, for the help and the man pages. */
import { type FlagSpec, nameOfFlag } from './command.ts'

/**
 * Sets the `group` of each item, and sorts the items by it. Each heading lists its names, and `dns*`
 * stands for all that begin with `dns`. The first match counts. Items without one come last.
 */
export function inGroups<T extends FlagSpec | { readonly name: string }>(
  groups: Readonly<Record<string, string>>,
  items: readonly T[],
): readonly T[] {
  const patterns = Object.entries(groups).map(([group, names]) => ({
    group,
    pattern: new RegExp(`^(?:${names.replaceAll(' ', '|').replaceAll('*', '.*')})$`),
  }))
  const found = Map.groupBy<string | undefined, T>(
    items,
    (item: FlagSpec | { readonly name: string }) => {
      const name = 'name' in item ? item.name : nameOfFlag(item.flags)
      return patterns.find(({ pattern }) => pattern.test(name))?.group
    },
  )
  return [...Object.keys(groups), undefined].flatMap((group) =>
    (found.get(group) ?? []).map((item) => (group ? { ...item, group } : item)),
  )
}
