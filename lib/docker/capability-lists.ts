/**
 * Computes a service's lists of added and dropped Linux capabilities, following Docker's rules:
 * - Names are normalized: `net_admin` becomes CAP_NET_ADMIN.
 * - `ALL` replaces all other names in its list.
 * - If one command both adds and drops a capability, adding wins.
 * - An update can undo an earlier command. Dropping a previously added capability removes the
 *   capability from both lists, and so does adding a previously dropped one.
 * - `RESET` clears a list before the other names are applied.
 */
import { SwarmError } from '../errors.ts'

const ALL = 'ALL'
const RESET = 'RESET'

export type Capabilities = { readonly add: readonly string[]; readonly drop: readonly string[] }

export function chooseCapabilities({ add, drop }: Capabilities): Capabilities {
  const added = new Set(add.map(normalize))
  return {
    add: reduceAll(added),
    drop: reduceAll(new Set(drop.map(normalize).filter((name) => !added.has(name)))),
  }
}

export function editCapabilities(before: Capabilities, change: Capabilities): Capabilities {
  const toAdd = new Set(change.add.map(normalize))
  const toDrop = new Set(change.drop.map(normalize))
  const add = new Set(toAdd.delete(RESET) ? [] : before.add.map(normalize))
  const drop = new Set(toDrop.delete(RESET) ? [] : before.drop.map(normalize))
  for (const name of toDrop) if (!toAdd.has(name) && !add.delete(name)) drop.add(name)
  for (const name of toAdd) if (!drop.delete(name)) add.add(name)
  return { add: reduceAll(add), drop: reduceAll(drop) }
}

function normalize(name: string): string {
  const upper = name.trim().toUpperCase()
  if (upper === '') throw new SwarmError('invalid-argument', 'a capability has no name')
  return upper === ALL || upper === RESET || upper.startsWith('CAP_') ? upper : `CAP_${upper}`
}

function reduceAll(names: ReadonlySet<string>): readonly string[] {
  return names.has(ALL) ? [ALL] : [...names].sort()
}
