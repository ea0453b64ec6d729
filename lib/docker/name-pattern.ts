/**
 * Matches names against the glob patterns of Docker's image filters, which follow Go's path.Match.
 * `*` and `?` match anything except a slash. `[a-z]` matches a character in the range, and `[^a-z]`
 * one outside it. A backslash escapes the next character. The matcher tracks all possible matches
 * at once instead of backtracking, so even a malicious pattern cannot slow it down.
 */
import { refusal, type SwarmError } from '../errors.ts'

type Part =
  | { readonly kind: 'star' }
  | { readonly kind: 'letter'; readonly accepts: (letter: string) => boolean }

const LENGTH_MAX = 1_000

/**
 * Returns whether the name matches the pattern. Throws SwarmError 'invalid-argument' if the pattern
 * is malformed.
 */
export function matchesPattern(pattern: string, name: string): boolean {
  const parts = parsePattern(pattern)
  let places = skipStars(parts, new Set([0]))
  for (const letter of name) {
    const next = new Set<number>()
    for (const place of places) {
      const part = parts[place]
      if (part?.kind === 'star' && letter !== '/') next.add(place)
      if (part?.kind === 'letter' && part.accepts(letter)) next.add(place + 1)
    }
    places = skipStars(parts, next)
  }
  return places.has(parts.length)
}

/**
 * Extends `places`, the pattern indexes from which glob matching can continue. A `*` can match
 * nothing, so for each index that points to a `*`, the next index is added.
 */
function skipStars(parts: readonly Part[], places: Set<number>): Set<number> {
  // This loop also visits the indexes that it adds to the Set, so one pass skips a whole run of
  // stars, such as `***`.
  for (const place of places) if (parts[place]?.kind === 'star') places.add(place + 1)
  return places
}

function parsePattern(pattern: string): readonly Part[] {
  if (pattern.length > LENGTH_MAX) throw malformed(pattern.slice(0, LENGTH_MAX))
  const parts: Part[] = []
  const token = /\*|\?|\[(\^?)((?:\\.|[^\\\]])+)\]|\\(.)|([^[\\])/suy
  while (token.lastIndex < pattern.length) {
    const match = token.exec(pattern)
    if (match === null) throw malformed(pattern)
    const [text, not, range, escaped, plain] = match
    if (text === '*') parts.push({ kind: 'star' })
    else if (text === '?') parts.push({ kind: 'letter', accepts: (letter) => letter !== '/' })
    else if (range !== undefined) {
      const isWithin = parseRange(range, pattern)
      parts.push({ kind: 'letter', accepts: (letter) => isWithin(letter) !== (not === '^') })
    } else parts.push({ kind: 'letter', accepts: (letter) => letter === (escaped ?? plain) })
  }
  return parts
}

function parseRange(range: string, pattern: string): (letter: string) => boolean {
  const spans: (readonly [string, string])[] = []
  const token = /(?:\\(.)|([^\\-]))(?:-(?:\\(.)|([^\\-])))?/suy
  while (token.lastIndex < range.length) {
    const match = token.exec(range)
    if (match === null) throw malformed(pattern)
    const low = match[1] ?? match[2] ?? ''
    spans.push([low, match[3] ?? match[4] ?? low])
  }
  return (letter) => spans.some(([low, high]) => low <= letter && letter <= high)
}

function malformed(pattern: string): SwarmError {
  return refusal(`syntax error in pattern: "${pattern}"`)
}
