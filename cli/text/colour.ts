/**
 * Colours text for the terminal. Colour is disabled if the output is piped, `NO_COLOR` is set, or
 * `TERM` is `dumb`.
 *
 * The functions here escape control characters before they add colour codes. Print the result
 * without escaping it again, or the colours are lost.
 */
import type { World } from '../command.ts'
import { escapeLine } from './control-characters.ts'

export type Colour = 'red' | 'green' | 'yellow'

/** Escapes control characters in the text and adds the colour, if one is given. */
export type Paint = (text: string, colour?: Colour) => string

const CODES = { red: 31, green: 32, yellow: 33 }

/**
 * Whether stdout is a terminal that supports cursor movement, so that printed lines can be redrawn.
 */
export function canRedraw({ columns, env }: Pick<World, 'columns' | 'env'>): boolean {
  return columns !== undefined && (env['TERM'] ?? 'dumb') !== 'dumb'
}

export function newPaint(world: Pick<World, 'columns' | 'env'>): Paint {
  const hasColours = canRedraw(world) && !world.env['NO_COLOR']
  return (text, colour) => {
    const shown = escapeLine(text)
    if (!hasColours || colour === undefined || shown === '') return shown
    return `\x1b[${CODES[colour]}m${shown}\x1b[0m`
  }
}
