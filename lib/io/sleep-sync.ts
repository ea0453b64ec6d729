/** Blocks the calling thread for a short time, for code that must not yield while it waits. */

/** The value of this array never changes, so `Atomics.wait` on it blocks until the timeout. */
const SLEEP_ARRAY = new Int32Array(new SharedArrayBuffer(4))

export function sleepSync(delayMs: number): void {
  Atomics.wait(SLEEP_ARRAY, 0, 0, delayMs)
}
