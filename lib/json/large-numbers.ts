/**
 * Keeps the digits of Docker's 64-bit integers, which a JavaScript number would round.
 * `JSON.stringify` writes them out again.
 */

declare global {
  interface JSON {
    rawJSON(text: string): RawNumber
    isRawJSON(value: unknown): value is RawNumber
  }
}

export type RawNumber = { readonly rawJSON: string }

export function rawNumber(digits: string): RawNumber {
  return JSON.rawJSON(digits)
}

/** A string, or an integer that may be too large. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|(?<![\d.eE+-])\d{16,20}(?![\d.eE])/g

/** Like `JSON.parse`, but an integer from 2^53 to 2^64 becomes a `RawNumber`. */
export function parseExactly(text: string): unknown {
  const rounded: unknown = JSON.parse(text)
  if (!/": ?\d{16}/.test(text)) return rounded
  // A reviver would take seconds for a long list. So a second parse gets these integers as strings.
  const quoted = text.replace(TOKEN, (token) => (token.startsWith('"') ? token : `"${token}"`))
  return withDigits(rounded, JSON.parse(quoted))
}

/** Changes `value`, which nobody else has yet. */
function withDigits(value: unknown, twin: unknown): unknown {
  if (typeof value === 'number' && typeof twin === 'string')
    return Number.isSafeInteger(value) || BigInt(twin) >= 2n ** 64n ? value : rawNumber(twin)
  if (typeof value !== 'object' || value === null) return value
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const own: unknown = Reflect.get(value, key)
    const exact = withDigits(own, Reflect.get(Object(twin), key))
    if (exact !== own) Reflect.set(value, key, exact)
  }
  return value
}
