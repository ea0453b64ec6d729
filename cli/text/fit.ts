/**
 * Fits a table to the terminal's width. It truncates long text cells first, and then name cells. If
 * that is not enough, it drops columns: empty ones first, then the least important.
 */
import { widthOf } from './table.ts'

export type FitColumn = {
  /**
   * The importance of the column. If the table is too wide, columns with a low weight are dropped
   * first.
   */
  readonly weight: number
  /**
   * The minimum width of a truncated cell. If undefined, cells are never truncated, though the
   * whole column may be dropped.
   */
  readonly widthMin?: number
  /**
   * How a long cell is truncated: `end` cuts off the end, and `middle` cuts out the middle of a
   * name. `id` cuts an ID to the minimum width without an ellipsis, because an ID prefix is enough
   * to refer to the object.
   */
  readonly cut?: 'end' | 'middle' | 'id'
}

export const GAP = 2

/**
 * Returns the columns that fit, and the rows with only these columns. The first row contains the
 * headings.
 */
export function fitRows<T extends FitColumn>(
  rows: readonly (readonly string[])[],
  columns: readonly T[],
  columnsMax: number,
): { readonly rows: readonly (readonly string[])[]; readonly columns: readonly T[] } {
  const all = columns.map((column, place) => {
    const cells = rows.map((row) => row[place] ?? '')
    const width = Math.max(...cells.map(widthOf))
    return {
      column,
      cells,
      width,
      widthMin: Math.min(width, column.widthMin ?? width),
      isEmpty: rows.length > 1 && cells.slice(1).every((cell) => cell === ''),
      isDropped: false,
    }
  })
  const byWeight = all.toSorted(
    (a, b) => Number(b.isEmpty) - Number(a.isEmpty) || a.column.weight - b.column.weight,
  )
  const excessOf = (key: 'width' | 'widthMin'): number =>
    all.reduce((sum, each) => sum + (each.isDropped ? 0 : each[key] + GAP), -GAP) - columnsMax
  for (const each of byWeight.slice(0, -1))
    each.isDropped = excessOf(each.isEmpty ? 'width' : 'widthMin') > 0
  const isText = ({ column }: (typeof all)[number]): boolean => (column.cut ?? 'end') === 'end'
  for (const each of byWeight.toSorted((a, b) => Number(isText(b)) - Number(isText(a)))) {
    const excess = excessOf('width')
    if (each.isDropped || excess <= 0) continue
    const { cut = 'end' } = each.column
    each.width = cut === 'id' ? each.widthMin : Math.max(each.widthMin, each.width - excess)
    each.cells = each.cells.map((cell) => shorten(cell, each.width, cut))
  }
  const kept = all.filter(({ isDropped }) => !isDropped)
  return {
    rows: rows.map((_, row) => kept.map(({ cells }) => cells[row] ?? '')),
    columns: kept.map(({ column }) => column),
  }
}

function shorten(cell: string, width: number, cut: 'end' | 'middle' | 'id'): string {
  const letters = [...cell]
  if (letters.length <= width) return cell
  if (cut === 'id') {
    // Keep a trailing asterisk. It marks the node that the CLI talks to.
    const mark = / \*$/.exec(cell)?.[0] ?? ''
    return letters.slice(0, width - mark.length).join('') + mark
  }
  // Shorten a name in the middle (`abc…xyz`). Shorten other text at the end, but keep a closing
  // quote (`"abc…"`).
  const endLength = cut === 'middle' ? Math.floor((width - 1) / 2) : cell.endsWith('"') ? 1 : 0
  const start = letters.slice(0, width - 1 - endLength)
  return [...start, '…', ...letters.slice(letters.length - endLength)].join('')
}
