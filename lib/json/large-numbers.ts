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

/** Like `JSON.parse`, but an integer from 2^53 to 2^64 becomes a `RawNumber`. */
export function parseExactly(text: string): unknown {
  // A reviver makes the parser several times slower.
  if (!/": ?\d{16}/.test(text)) return JSON.parse(text)
  return JSON.parse(text, (_key, value: unknown, { source = '' }: { source?: string } = {}) =>
    /^\d{16,20}$/.test(source) && !Number.isSafeInteger(value) && BigInt(source) < 2n ** 64n
      ? rawNumber(source)
      : value,
  )
}
