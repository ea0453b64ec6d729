/**
 * A lookup table from paths in a Compose file to rules. Each rule is registered under a pattern
 * such as `services.*.ports`, where `*` matches any key or list index.
 */
import type { Path } from './node.ts'

type Branch<T> = { rule: T | undefined; readonly branches: Map<string, Branch<T>> }

export type PathTable<T> = { readonly find: (path: Path) => T | undefined }

export function newPathTable<T>(rules: Readonly<Record<string, T>>): PathTable<T> {
  const root: Branch<T> = { rule: undefined, branches: new Map() }
  for (const [pattern, rule] of Object.entries(rules)) {
    let branch = root
    for (const name of pattern.split('.')) {
      const next = branch.branches.getOrInsert(name, { rule: undefined, branches: new Map() })
      branch = next
    }
    branch.rule = rule
  }
  return { find: (path) => findRule(root, path, 0) }
}

function findRule<T>(branch: Branch<T>, path: Path, depth: number): T | undefined {
  const name = path[depth]
  if (name === undefined) return branch.rule
  for (const next of [branch.branches.get(name), branch.branches.get('*')]) {
    const rule = next === undefined ? undefined : findRule(next, path, depth + 1)
    if (rule !== undefined) return rule
  }
  return undefined
}
