/**
 * Converts `--filter KEY=VALUE` to the API's format. For each key, an object must match at least
 * one value. The server validates the keys.
 */
import type { FlagSpec, Flags } from './command.ts'
import { usageError } from './usage-error.ts'

export type Filters = Readonly<Record<string, readonly string[]>>

export function filterFlag(keys: string): FlagSpec {
  return { flags: '-f, --filter <KEY=VALUE>', help: `Filter the output by ${keys}`, isList: true }
}

export function pruneFilterFlag(objects: string, keys: string): FlagSpec {
  const help = `Filter the ${objects} to remove by ${keys}`
  return { flags: '--filter <KEY=VALUE>', help, isList: true }
}

/** Returns the filters from the flags. If one is invalid, throws a usage error that quotes it. */
export function readFilters(flags: Flags): Filters {
  const filters: Record<string, readonly string[]> = {}
  for (const text of flags.list('filter')) {
    const at = text.indexOf('=')
    if (at <= 0) throw usageError(`invalid filter "${text}": use KEY=VALUE`)
    const key = text.slice(0, at).trim().toLowerCase()
    filters[key] = [...(filters[key] ?? []), text.slice(at + 1).trim()]
  }
  return filters
}
