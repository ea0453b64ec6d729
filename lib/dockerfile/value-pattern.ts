/**
 * Applies the patterns in `${NAME#pattern}`, `${NAME%pattern}` and `${NAME/pattern/text}` for
 * `words.ts`. Only `*` and `?` are wildcards, and both also match a slash.
 */
import { refusal } from '../errors.ts'
import type { Budget } from './limits.ts'

/** The characters between two stars of a pattern. Undefined stands for `?`. */
type Piece = readonly (string | undefined)[]

export type ValuePattern = {
  /** One of `#`, `##`, `%`, `%%`, `/` and `//`. */
  readonly operator: string
  readonly pattern: string
  readonly replacement: string
}

/** Returns the value without its matching start or end, or with its matches replaced. */
export function applyPattern(
  value: string,
  { operator, pattern, replacement }: ValuePattern,
  budget: Budget,
): string {
  budget.spendText(value.length)
  const chars = [...value]
  const pieces = parsePieces(pattern)
  const search = { chars, pieces, budget, isLongest: operator !== '#' && operator !== '%' }
  if (operator.startsWith('#')) return chars.slice(findEnd(search, 0) ?? 0).join('')
  if (operator.startsWith('%')) {
    const mirrored = pieces.map((piece) => piece.toReversed()).toReversed()
    const length = findEnd({ ...search, chars: chars.toReversed(), pieces: mirrored }, 0) ?? 0
    return chars.slice(0, chars.length - length).join('')
  }
  let text = ''
  let copied = 0
  for (let at = 0; at <= chars.length; at = Math.max(at + 1, copied)) {
    const end = findEnd(search, at)
    if (end === undefined) continue
    budget.spendText(replacement.length)
    text += chars.slice(copied, at).join('') + replacement
    copied = end
    if (operator === '/' || end === chars.length) break
  }
  return text + chars.slice(copied).join('')
}

function parsePieces(pattern: string): readonly Piece[] {
  const pieces: (string | undefined)[][] = [[]]
  for (const [part] of pattern.matchAll(/\\?./gsu)) {
    if (part === '*') pieces.push([])
    else if (/^\\(?![*?\\/}])/.test(part))
      throw refusal(`invalid escape '${part}' in the pattern ${pattern}: remove the backslash`)
    else pieces.at(-1)?.push(part === '?' ? undefined : part.replace(/^\\/, ''))
  }
  return pieces
}

type Search = {
  readonly chars: readonly string[]
  readonly pieces: readonly Piece[]
  readonly isLongest: boolean
  readonly budget: Budget
}

/** Returns the end of the match that begins at `start`, or undefined if there is none. */
function findEnd({ chars, pieces, isLongest, budget }: Search, start: number): number | undefined {
  let end = start
  for (const [index, piece] of pieces.entries()) {
    const last = Math.min(chars.length - piece.length, index === 0 ? start : chars.length)
    // The earliest place of a piece leaves the most room for the others, so none is tried twice.
    const step = isLongest && index === pieces.length - 1 ? -1 : 1
    let at = step > 0 ? end : last
    for (; ; at += step) {
      if (at < end || at > last) return undefined
      budget.spendText(piece.length + 1)
      if (piece.every((char, offset) => char === undefined || char === chars[at + offset])) break
    }
    end = at + piece.length
  }
  return end
}
