/** Tests that a container's output is split into the same lines regardless of how it is chunked. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { LINE_BYTES_MAX, splitLines } from '../../lib/lines.ts'
import { LineJoiner } from './line-joiner.ts'
import type { LogPiece } from './log-file.ts'

function piece(text: Uint8Array, stream: LogPiece['stream'] = 'stdout'): LogPiece {
  return { stream, timestampMs: 1, timestampNs: 0, text }
}

function linesOf(texts: readonly Uint8Array[]): readonly string[] {
  const joiner = new LineJoiner()
  const joined = texts.flatMap((text) => joiner.add(piece(text)) ?? [])
  return [...joined, ...joiner.end()]
    .flatMap(({ text }) => splitLines(text))
    .map(({ data, partial }) => Buffer.from(data).toString('latin1') + (partial ? '…' : ''))
}

test('LineJoiner returns the same lines wherever the text was split', async () => {
  const line = fc
    .tuple(fc.constantFrom(0, 1, 7, LINE_BYTES_MAX - 1, LINE_BYTES_MAX, 40_000), fc.nat(3))
    .map(([length, more]) => 'x'.repeat(length + more))
  const texts = fc.tuple(fc.array(line, { maxLength: 5 }), fc.boolean())
  await fc.assert(
    fc.property(texts, fc.array(fc.nat(100_000), { maxLength: 6 }), ([lines, isEnded], cuts) => {
      const text = Buffer.from(lines.join('\n') + (isEnded ? '\n' : ''))
      const places = [0, ...cuts.map((cut) => cut % (text.length + 1)), text.length]
      const sorted = places.sort((a, b) => a - b)
      const pieces = sorted.slice(1).map((end, at) => text.subarray(sorted[at], end))

      expect(linesOf(pieces)).toEqual(linesOf([text]))
    }),
    { numRuns: 60 },
  )
})

test('LineJoiner separates the streams and keeps the time at which a line ended', () => {
  const joiner = new LineJoiner()

  expect(joiner.add(piece(Buffer.from('beg')))).toBeUndefined()
  expect(joiner.add(piece(Buffer.from('oh\n'), 'stderr'))?.text.toString()).toBe('oh\n')
  const joined = joiner.add({ ...piece(Buffer.from('un\nne')), timestampMs: 5 })

  expect(joined).toMatchObject({ timestampMs: 5, stream: 'stdout' })
  expect(Buffer.from(joined?.text ?? []).toString()).toBe('begun\n')
  expect(joiner.end().map(({ text }) => Buffer.from(text).toString())).toEqual(['ne'])
  expect(joiner.end()).toEqual([])
})
