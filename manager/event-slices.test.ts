/**
 * Tests how a large batch of committed log entries is split into slices, so that applying the batch
 * does not block the main thread. Every entry must end up in a slice, and each slice must be as
 * large as the size limit allows.
 */
import { expect, test } from 'vitest'
import type { MainEvent } from './consensus/consensus-interface.ts'
import { SLICE_BYTES, sliceEvent } from './event-slices.ts'

test('sliceEvent() splits committed entries by their size and keeps their order', () => {
  const sizes = [SLICE_BYTES / 2, SLICE_BYTES / 2, 1, 3 * SLICE_BYTES, 0, 5]

  const slices = sliceEvent(committed(sizes))

  const cut = slices.map((piece) =>
    piece.kind === 'committed' ? piece.entries.map(({ index }) => index) : [],
  )
  expect(cut).toEqual([[0, 1], [2], [3], [4, 5]])
})

test('sliceEvent() does not change other events', () => {
  const event: MainEvent = { kind: 'read-ready', id: 1, index: 2 }

  expect(sliceEvent(event)).toEqual([event])
  expect(sliceEvent(committed([]))).toEqual([])
})

function committed(sizes: readonly number[]): MainEvent {
  const entries = sizes.map((size, index) => ({ index, term: 1, data: new Uint8Array(size) }))
  return { kind: 'committed', entries }
}
