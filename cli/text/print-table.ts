/**
 * Prints a table. On a terminal, the table is fitted to the terminal's width, and state values are
 * shown in colour. Output to a pipe or file keeps Docker's layout, because scripts may parse it.
 */
import type { World } from '../command.ts'
import { type Colour, newPaint } from './colour.ts'
import { escapeLine } from './control-characters.ts'
import { type FitColumn, fitRows, GAP } from './fit.ts'
import { alignCells, DOCKER_LAYOUT, widthOf } from './table.ts'

export type TableColumn = FitColumn & {
  /** Returns a cell's colour, or undefined. The column heading is never coloured. */
  readonly colourOf?: (cell: string) => Colour | undefined
}

export type Table = {
  /**
   * The rows of the table. The first one contains the headings. Cells must not contain line breaks.
   */
  readonly rows: readonly (readonly string[])[]
  readonly columns: readonly TableColumn[]
  /** Whether all cells and columns are shown in full, even on a narrow terminal. */
  readonly isFull: boolean
}

export function printTable(world: World, { rows, columns, isFull }: Table): void {
  const plain = alignCells(rows, DOCKER_LAYOUT)
  const { columns: columnsMax } = world
  if (columnsMax === undefined) {
    world.print(plain)
    return
  }
  const safe = rows.map((row) => row.map(escapeLine))
  const isFitting = isFull || plain.split('\n').every((line) => widthOf(line) <= columnsMax)
  const shown = isFitting ? { rows: safe, columns } : fitRows(safe, columns, columnsMax)
  const layout = isFitting ? DOCKER_LAYOUT : { padding: GAP, widthMin: 0 }
  const paint = newPaint(world)
  const text = alignCells(shown.rows, layout, (cell, column, row) =>
    paint(cell, row === 0 ? undefined : shown.columns[column]?.colourOf?.(cell)),
  )
  world.write(`${text}\n`)
}
