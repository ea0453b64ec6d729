/**
 * Prints a Compose project after merging and variable interpolation. JSON output contains the
 * values unchanged. YAML output must be usable as a Compose file again, so `$` is escaped as `$$`
 * and empty commands are omitted.
 */

import { formatYaml } from '../../lib/compose/parse-yaml.ts'
import type { Json, JsonObject } from '../../lib/json/json.ts'

const COMMANDS = ['command', 'entrypoint']

export function formatModel(model: JsonObject, format: 'json' | 'yaml'): string {
  if (format === 'json') return JSON.stringify(model, undefined, 2)
  return formatYaml(toSource(model)).trimEnd()
}

function toSource(value: Json): Json {
  if (typeof value === 'string') return value.replaceAll('$', '$$$$')
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map((item: Json) => toSource(item))
  const entries = Object.entries(value).filter(
    ([name, entry]) => !(entry === null && COMMANDS.includes(name)),
  )
  return Object.fromEntries(entries.map(([name, entry]) => [name, toSource(entry)]))
}
