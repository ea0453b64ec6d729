/**
 * Generates odd input for the tests of parsers (`*.fuzz.test.ts`), and checks what every parser
 * must guarantee: it returns or refuses, and it does not block the thread. A text is generated as a
 * short recipe, so that fast-check can shrink and print a failing input of a megabyte.
 */
import * as fc from 'fast-check'
import { expect } from 'vitest'
import { SwarmError } from '../lib/errors.ts'
import { readCpuMs } from './cpu-time.ts'

const CPU_MS_MAX = 1_000

/** A piece of text and the number of its repetitions. `§` stands for the repetition's number. */
export type Run = readonly [piece: string, count: number]
export type Recipe = readonly Run[]

/** Generates a number of repetitions. Most are small, and some are far beyond real needs. */
export const repetitions: fc.Arbitrary<number> = fc.oneof(
  { weight: 6, arbitrary: fc.integer({ min: 1, max: 3 }) },
  { weight: 2, arbitrary: fc.constantFrom(20, 40, 90, 400) },
  { weight: 2, arbitrary: fc.constantFrom(3_000, 7_000, 60_000, 1_000_000) },
)

/** Returns the text of a recipe. Its long runs are shortened to fit into about `lengthMax`. */
export function formatRecipe(recipe: Recipe, lengthMax: number): string {
  const share = lengthMax / Math.max(1, recipe.filter(([, count]) => count > 3).length)
  const format = ([piece, count]: Run): string => {
    const times = Math.max(1, Math.min(count, Math.floor(share / numbered(piece, 9_999).length)))
    if (!piece.includes('§')) return piece === '' ? '' : piece.repeat(times)
    return Array.from({ length: times }, (_, at) => numbered(piece, at)).join('')
  }
  return recipe.map(format).join('')
}

/** Replaces `§` with the number, and `§+` with the following number. */
function numbered(piece: string, at: number): string {
  return piece.replaceAll('§+', String(at + 1)).replaceAll('§', String(at))
}

/** Generates a run of one of the pieces. */
export function runOf(pieces: readonly string[]): fc.Arbitrary<Run> {
  return fc.tuple(fc.constantFrom(...pieces), repetitions)
}

/** Generates `inner` between equal numbers of opening and closing pieces. */
export function nestingOf(
  pairs: readonly (readonly [string, string])[],
  inner: fc.Arbitrary<Recipe>,
): fc.Arbitrary<Recipe> {
  return fc.tuple(fc.constantFrom(...pairs), repetitions, inner).map(([[open, close], n, runs]) => {
    const count = Math.min(n, 10_000)
    return [
      [open.repeat(Math.min(count, 3)), Math.ceil(count / 3)],
      ...runs,
      [close.repeat(Math.min(count, 3)), Math.ceil(count / 3)],
    ]
  })
}

/** Generates the parts one after the other. A string stands for itself. */
export function sequenceOf(
  ...parts: readonly (string | fc.Arbitrary<Recipe>)[]
): fc.Arbitrary<Recipe> {
  const each = parts.map((part) =>
    typeof part === 'string' ? fc.constant<Recipe>([[part, 1]]) : part,
  )
  return fc.tuple(...each).map((recipes) => recipes.flat())
}

/** Generates changes of a valid text: parts of it are removed, and runs of pieces are inserted. */
export function mutationOf(valid: string, pieces: readonly string[]): fc.Arbitrary<Recipe> {
  const change = fc.tuple(fc.nat(valid.length), fc.nat(4), runOf(pieces))
  return fc.array(change, { minLength: 1, maxLength: 3 }).map((changes) => {
    const recipe: Run[] = []
    let from = 0
    for (const [at, removed, run] of changes.toSorted(([a], [b]) => a - b)) {
      recipe.push([valid.slice(from, at), 1], run)
      from = at + removed
    }
    return [...recipe, [valid.slice(from), 1]]
  })
}

/** Generates the positions and new values of a few bytes. */
export const byteChanges: fc.Arbitrary<readonly (readonly [number, number])[]> = fc.array(
  fc.tuple(fc.nat(1 << 20), fc.oneof(fc.constantFrom(0, 0x7f, 0x80, 0xc0, 0xff), fc.nat(255))),
  { maxLength: 4 },
)

export function changeBytes(
  bytes: Uint8Array,
  changes: readonly (readonly [number, number])[],
): Buffer {
  const copy = Buffer.from(bytes)
  if (copy.length > 0) for (const [at, value] of changes) copy[at % copy.length] = value
  return copy
}

/** Generates the sizes for `cutChunks`. */
export const chunkSizes: fc.Arbitrary<readonly number[]> = fc.array(
  fc.oneof(fc.integer({ min: 1, max: 9 }), fc.constantFrom(511, 512, 513, 16_384)),
  { minLength: 1, maxLength: 4 },
)

/**
 * Cuts the bytes into chunks of the given sizes, in turn. Large inputs get larger chunks, so that
 * there are at most about 2,000.
 */
export function cutChunks(bytes: Buffer, sizes: readonly number[]): readonly Buffer[] {
  const chunks: Buffer[] = []
  for (let at = 0; at < bytes.length;) {
    const size = (sizes[chunks.length % sizes.length] ?? 1) + Math.floor(bytes.length / 2_000)
    chunks.push(bytes.subarray(at, at + size))
    at += size
  }
  return chunks
}

/**
 * Returns the parser's result or its refusal. Fails the test if the parser throws anything else, or
 * uses more than a second of processor time. Unlike the clock, that time ignores other processes.
 */
export function parseOrRefuse<T>(parse: () => T): T | SwarmError {
  const startMs = readCpuMs()
  try {
    return parse()
  } catch (error) {
    return expectRefusal(error)
  } finally {
    expect(readCpuMs() - startMs, 'processor time in ms').toBeLessThan(CPU_MS_MAX)
  }
}

/** Like `parseOrRefuse`, for a parser that reads a stream. */
export async function readOrRefuse<T>(read: () => Promise<T>): Promise<T | SwarmError> {
  const startMs = readCpuMs()
  const result = await read().catch(expectRefusal)
  expect(readCpuMs() - startMs, 'processor time in ms').toBeLessThan(CPU_MS_MAX)
  return result
}

/** Returns the message of the parser's refusal, or `accepted`. See `parseOrRefuse`. */
export function refusalOf(parse: () => unknown): string {
  const result = parseOrRefuse(parse)
  return result instanceof SwarmError ? result.message : 'accepted'
}

function expectRefusal(error: unknown): SwarmError {
  if (error instanceof SwarmError && error.code !== 'internal' && error.code !== 'unknown')
    return error
  throw error
}
