/** Measures processor time for tests. Unlike the clock, it ignores the load of other processes. */
import { readThreadCpuMs } from '../lib/io/clock.ts'

/** Tests import it from here, because `unit-files.ts` then gives them a process of their own. */
export const readCpuMs: () => number = readThreadCpuMs
