/**
 * Aligns the columns of a table in the same way as Docker: a column is three spaces wider than its
 * widest cell, and at least ten characters wide. The last cell of a line has no padding. In the
 * input, cells are separated by tabs and lines by newlines.
 */
import { SHORT_ID_LENGTH } from '../../lib/docker/short-id.ts'

/** The number of spaces between columns, and the minimum width of a column. */
export type Layout = { readonly padding: number; readonly widthMin: number }

export const DOCKER_LAYOUT: Layout = { padding: 3, widthMin: 10 }

/** Aligns the columns and returns the lines as a single string without a trailing newline. */
export function alignColumns(lines: readonly string[]): string {
  return alignCells(
    lines.map((line) => line.split('\t')),
    DOCKER_LAYOUT,
  )
}

/**
 * Pads the cells with spaces so that the columns line up, and returns the table as one string.
 * `format` can add invisible characters to a cell, such as colour codes. These characters do not
 * count toward the column's width.
 */
export function alignCells(
  rows: readonly (readonly string[])[],
  { padding, widthMin }: Layout,
  format: (cell: string, column: number, row: number) => string = (cell) => cell,
): string {
  const widths: number[] = []
  for (const row of rows)
    for (const [column, cell] of row.slice(0, -1).entries())
      widths[column] = Math.max(widths[column] ?? widthMin, widthOf(cell) + padding)
  return rows
    .map((cells, row) =>
      cells
        .map((cell, column) => {
          const width = column === cells.length - 1 ? 0 : (widths[column] ?? 0)
          return format(cell, column, row) + ' '.repeat(Math.max(0, width - widthOf(cell)))
        })
        .join(''),
    )
    .join('\n')
}

/**
 * Compares two strings for sorting. Numbers in the strings are compared by value, so `web.2` comes
 * before `web.10`.
 */
export function compareNatural(left: string, right: string): number {
  const a = left.split(/(\d+)/)
  const b = right.split(/(\d+)/)
  for (const [at, part] of a.entries()) {
    const other = b[at]
    if (other === undefined) return 1
    if (part === other) continue
    const isNumber = at % 2 === 1
    if (isNumber && Number(part) !== Number(other)) return Number(part) - Number(other)
    return part < other ? -1 : 1
  }
  return a.length - b.length
}

/** Returns the first 12 characters of an ID. */
export function shortId(id: string): string {
  return id.slice(0, SHORT_ID_LENGTH)
}

/** Shortens a string to at most `max` characters. A shortened string ends with an ellipsis. */
export function ellipsis(text: string, max: number): string {
  const letters = [...text]
  return letters.length <= max ? text : `${letters.slice(0, max - 1).join('')}…`
}

export function widthOf(text: string): number {
  return [...text].length
}

export function capitalize(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1)
}
