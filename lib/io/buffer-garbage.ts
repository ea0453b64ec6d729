/**
 * Frees the buffers of a fast stream early. V8 starts a minor collection when its own heap fills, and
 * buffers are outside of it. So they pile up until V8 starts a full collection, which costs fifty times
 * as much. Without this file, such collections took more than half of the daemon's time in a pull.
 *
 * It needs `--expose-gc`, which `cli/tsswarm` gives the daemon.
 */
import { MIB } from '../amount.ts'

/**
 * Sockets and gRPC copy each byte about five times, and 30 MiB of buffers start a full collection. So
 * do buffers that outlive two minor ones, so the streams must have less than this in flight.
 */
const INTERVAL_BYTES: number = 4 * MIB

let streamedBytes = 0

export function noteStreamed(bytes: number): void {
  streamedBytes += bytes
  if (streamedBytes < INTERVAL_BYTES) return
  streamedBytes = 0
  globalThis.gc?.({ type: 'minor' })
}
