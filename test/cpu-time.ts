/** Measures processor time for tests. Unlike the clock, it ignores the load of other processes. */

/** Returns the processor time that this thread has used so far. */
export function readCpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}
