/** Measures processor time for tests. Unlike the clock, it ignores the load of other processes. */
import { readThreadCpuMs } from '../lib/io/clock.ts'

/**
 * Returns the processor time of this thread. `unit-files.ts` gives each test that imports this file a
 * process of its own.
 */
export const readCpuMs: () => number = readThreadCpuMs
