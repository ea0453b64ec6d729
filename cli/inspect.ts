/**
 * The code shared by all `inspect` commands. It prints each object as JSON, through a template, or
 * as text (`--pretty`). Missing objects are reported last, and the exit code is then 1.
 */

import type { Json } from '../lib/json/json.ts'
import { type FlagSpec, type Flags, forEachArgument, type World } from './command.ts'
import { findFormat } from './docker-config.ts'
import { escapeTexts } from './text/control-characters.ts'
import { expandEscapes } from './text/list.ts'
import { compileTemplate } from './text/template.ts'
import { usageError } from './usage-error.ts'

export const INSPECT_FORMAT_FLAG: FlagSpec = {
  flags: '-f, --format <TEMPLATE>',
  help: 'Output format: json or a Go template',
}

export const INSPECT_FLAGS: readonly FlagSpec[] = [
  INSPECT_FORMAT_FLAG,
  { flags: '--pretty', help: 'Print in a human-readable format' },
]

export type Inspection = {
  readonly refs: readonly string[]
  readonly find: (ref: string) => Promise<Json>
  /**
   * The function that formats an object for `--pretty`. Commands without that flag omit this field.
   */
  readonly formatPretty?: (object: Json) => string
  /**
   * The key in Docker's config.json that sets the default format for this kind of object, if there
   * is one.
   */
  readonly configKey?: string
}

/** Prints the objects it finds on stdout, then throws an error if any are missing. */
export async function inspect(
  world: World,
  flags: Flags,
  { refs, find, formatPretty, configKey }: Inspection,
): Promise<void> {
  const isPretty = formatPretty !== undefined && flags.has('pretty')
  if (isPretty && flags.isGiven('format'))
    throw usageError('--format is incompatible with human friendly format: leave out --pretty')
  const toTexts = newFormatter(
    isPretty ? 'pretty' : formatOf(world, flags, configKey),
    formatPretty,
  )
  const found: Json[] = []
  try {
    await forEachArgument(refs, async (ref) => {
      found.push(await find(ref))
    })
  } finally {
    for (const text of toTexts(found)) world.print(text)
  }
}

function formatOf(world: World, flags: Flags, configKey: string | undefined): string {
  const given = flags.text('format')
  if (given !== undefined || flags.has('json') || configKey === undefined) return given ?? ''
  return findFormat(world, configKey) ?? ''
}

function newFormatter(
  format: string,
  formatPretty: Inspection['formatPretty'],
): (found: readonly Json[]) => readonly string[] {
  if (format === '') return (found) => [JSON.stringify(found, undefined, 4)]
  if (format === 'json') return (found) => found.map((object) => JSON.stringify(object))
  if (format === 'pretty' && formatPretty !== undefined)
    return (found) =>
      found.length === 0
        ? []
        : [found.map((object) => formatPretty(escapeTexts(object))).join('\n\n')]
  const template = compileTemplate(expandEscapes(format), { isStrict: false })
  return (found) => found.map(template)
}
