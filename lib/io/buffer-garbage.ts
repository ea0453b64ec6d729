/**
 * Frees the buffers of a fast stream early. V8 starts a minor collection when its own heap fills, and
 * buffers are outside of it. So they pile up until V8 starts a full collection, which costs fifty times
 * as much. Without this file, such collections take more than half of the daemon's time in a pull.
 *
 * It needs `--expose-gc`, which `cli/tsswarm` gives the daemon.
 */
import { MIB } from '../amount.ts'

/**
 * This many streamed bytes leave about 20 MiB of dead buffers, which is too little to start a full
 * collection. A buffer that survives two minor collections is only freed by a full one, so all streams
 * together must have fewer bytes than this in flight.
 */
const INTERVAL_BYTES: number = 4 * MIB

let streamedBytes = 0

/** Counts bytes that a stream has passed on, and starts a minor collection at each interval. */
export function noteStreamed(bytes: number): void {
  streamedBytes += bytes
  if (streamedBytes < INTERVAL_BYTES) return
  streamedBytes = 0
  globalThis.gc?.({ type: 'minor' })
}
