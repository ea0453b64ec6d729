/**
 * Splits a large batch of committed log entries into slices, which the main thread applies in
 * order. After a stall, several megabytes of entries can be committed at once. Applying them in one
 * step would block the main thread for too long. Between slices, the main thread can check the
 * elapsed time and yield.
 */
import type { CommittedEntry, MainEvent } from './consensus/consensus-interface.ts'

/**
 * The maximum total size of the log entries that the main thread applies in one step, in bytes. A
 * single larger entry is applied in a step of its own.
 */
export const SLICE_BYTES = 65_536

export function sliceEvent(event: MainEvent): readonly MainEvent[] {
  if (event.kind !== 'committed') return [event]
  const slices: CommittedEntry[][] = []
  let bytes = Number.POSITIVE_INFINITY
  for (const entry of event.entries) {
    if (bytes + entry.data.length > SLICE_BYTES) {
      slices.push([])
      bytes = 0
    }
    slices.at(-1)?.push(entry)
    bytes += entry.data.length
  }
  return slices.map((entries) => ({ kind: 'committed', entries }))
}
