/**
 * Prints the output of all `ls` and `ps` commands, by default as a table with Docker's columns.
 * `--format` can be `table`, `json` (an object per line), `raw` (a field per line) or a template.
 * `--quiet` prints only IDs, and `--json` prints the API's objects as an array. Without `--format`,
 * the user's default from Docker's config.json applies. On a terminal, `print-table.ts` fits the
 * default table to the width and colours the states.
 */

import { defined } from '../../lib/assert.ts'
import { type Json, textAt } from '../../lib/json/json.ts'
import type { FlagSpec, Flags, World } from '../command.ts'
import { findFormat } from '../docker-config.ts'
import { usageError } from '../usage-error.ts'
import { escapeLine } from './control-characters.ts'
import { printTable, type TableColumn } from './print-table.ts'
import { alignColumns, compareNatural } from './table.ts'
import { compileTemplate, type TemplateObject, type TemplateValue } from './template.ts'

export const FORMAT_FLAG: FlagSpec = {
  flags: '--format <FORMAT>',
  help: "Output format: table, 'table TEMPLATE', json, raw or a Go template",
}

export const NO_TRUNC_FLAG: FlagSpec = {
  flags: '--no-trunc',
  help: 'Do not truncate output, even on a narrow terminal',
}

export const QUIET_IDS_FLAG: FlagSpec = { flags: '-q, --quiet', help: 'Only display IDs' }
export const QUIET_NAMES_FLAG: FlagSpec = { flags: '-q, --quiet', help: 'Only display names' }
export const TASK_LIST_FLAGS: readonly FlagSpec[] = [
  FORMAT_FLAG,
  { flags: '--no-resolve', help: 'Show IDs instead of names' },
  { flags: '--no-trunc', help: 'Do not truncate IDs, images and errors' },
  QUIET_IDS_FLAG,
]

export type ListColumn = TableColumn & {
  /** The template that produces the column's cells from a row. */
  readonly cell: string
  /** Applies to a listing without `headings`. The default is the field's name in capitals. */
  readonly heading?: string
}

export type Listing = {
  readonly rows: readonly TemplateObject[]
  /**
   * A copy of `rows` with untruncated cells. On a terminal, the CLI prints this copy and truncates
   * only what does not fit.
   */
  readonly longRows?: readonly TemplateObject[]
  /** The heading of each field that can be shown in a table, if the columns lack some fields. */
  readonly headings?: TemplateObject
  readonly columns: readonly ListColumn[]
  /** The template for each line of the output with `--quiet`, if the command has that flag. */
  readonly quiet?: string
  /**
   * The fields for `--format raw`, keyed by their printed names. With `--quiet`, only the first
   * field is printed. The default is the fields of the columns, such as `desired_state`.
   */
  readonly raw?: Readonly<Record<string, string>>
  /** The key in Docker's config.json that sets the default format for this list. */
  readonly configKey?: string
  /** The listed objects in the API's JSON format, as printed by `--json`. */
  readonly objects: readonly Json[]
}

export function printListing(world: World, flags: Flags, listing: Listing): void {
  if (flags.has('json')) {
    world.print(JSON.stringify(listing.objects, undefined, 2))
    return
  }
  const quiet = listing.quiet !== undefined && flags.has('quiet') ? listing.quiet : undefined
  const format = formatOf(world, flags, quiet === undefined ? listing.configKey : undefined)
  if (quiet !== undefined && (format === undefined || format === '' || format === 'table')) {
    printRows(world, listing, quiet)
    return
  }
  if (format === 'json') {
    for (const row of listing.rows) world.print(JSON.stringify(row))
    return
  }
  if (format === 'raw') {
    printRaw(world, listing, quiet !== undefined)
    return
  }
  if (format === undefined || format === '') {
    const cells = listing.columns.map(({ cell }) => compileTemplate(cell, { isStrict: true }))
    const body = (world.columns !== undefined && listing.longRows) || listing.rows
    const rows = [headingsOf(listing), ...body].map((row) => {
      const fields = escapeRow(row)
      return cells.map((template) => template(fields))
    })
    printTable(world, { rows, columns: listing.columns, isFull: flags.has('no-trunc') })
    return
  }
  const table = tableOf(format, listing)
  if (table === undefined) printRows(world, listing, expandEscapes(format))
  else printTemplateTable(world, listing, expandEscapes(table))
}

function formatOf(world: World, flags: Flags, configKey: string | undefined): string | undefined {
  const given = flags.text('format')
  return given || configKey === undefined ? given : findFormat(world, configKey)
}

function headingsOf({ headings, columns }: Listing): TemplateObject {
  const headingOf = (column: ListColumn): string =>
    column.heading ?? joinWords(fieldOf(column), ' ').toUpperCase()
  return headings ?? Object.fromEntries(columns.map((each) => [fieldOf(each), headingOf(each)]))
}

function fieldOf({ cell }: ListColumn): string {
  return defined(/^\{\{\.(\w+)\}\}$/.exec(cell)?.[1], 'the column shows one field')
}

function joinWords(field: string, separator: string): string {
  return field.replaceAll(/(?<=[a-z])(?=[A-Z])/g, separator)
}

function printRaw(world: World, { rows, raw, columns }: Listing, isQuiet: boolean): void {
  const lines = raw
    ? Object.entries(raw)
    : columns.map(fieldOf).map((field) => [joinWords(field, '_').toLowerCase(), field] as const)
  const shown = isQuiet ? lines.slice(0, 1) : lines
  for (const row of rows) {
    for (const [name, field] of shown) world.print(`${name}: ${row[field]}`)
    if (!isQuiet) world.print('')
  }
}

/** Returns the table's row template, or undefined if the user chose a format other than a table. */
function tableOf(format: string, { columns }: Listing): string | undefined {
  if (format === 'table') return columns.map(({ cell }) => cell).join('\t')
  return format.startsWith('table ') ? format.slice('table '.length).trimStart() : undefined
}

function printRows(world: World, listing: Listing, source: string): void {
  const template = compileTemplate(source, { isStrict: true })
  // Applies the template to the headings first, so that an unknown field causes an error even if
  // there are no rows.
  template(headingsOf(listing))
  for (const row of listing.rows) world.print(template(row))
}

function printTemplateTable(world: World, listing: Listing, source: string): void {
  const template = compileTemplate(source, { isStrict: true })
  const lines = [headingsOf(listing), ...listing.rows].map((row) => template(escapeRow(row)))
  if (source.includes('\n')) throw usageError('--format: a table cannot have newlines')
  world.print(alignColumns(lines))
}

/** Escapes the row's line breaks and tabs, so that each value stays in one table cell. */
function escapeRow(row: TemplateObject): TemplateObject {
  return Object.fromEntries(Object.entries(row).map(([name, value]) => [name, cellOf(value)]))
}

function cellOf(value: TemplateValue): TemplateValue {
  if (typeof value === 'string') return escapeLine(value)
  if (typeof value === 'function') return (...args) => cellOf(value(...args))
  return value
}

/**
 * Replaces `\t` in a format with a tab and `\n` with a newline, because a shell does not do this
 * within single quotes.
 */
export function expandEscapes(format: string): string {
  return format.replaceAll('\\t', '\t').replaceAll('\\n', '\n')
}

/** Returns a row's fields for `{{.Labels}}` and `{{.Label "key"}}`. */
export function labelFields(labels: ReadonlyMap<string, string>): TemplateObject {
  return {
    Labels: [...labels].map(([key, value]) => `${key}=${value}`).join(','),
    Label: (key) => labels.get(String(key)) ?? '',
  }
}

/** Sorts objects by the name at `path`. Numbers in names are compared by value. */
export function sortByName<T extends Json>(
  objects: readonly T[],
  ...path: readonly string[]
): readonly T[] {
  return objects.toSorted((a, b) => compareNatural(textAt(a, ...path), textAt(b, ...path)))
}
