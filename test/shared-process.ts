/**
 * Undoes a test file's fake timers, spies and stubs, because the next file runs in the same process.
 * `vitest.config.ts` loads this file before each test file of the project `unit`.
 */
import { afterAll, vi } from 'vitest'

afterAll(() => {
  vi.restoreAllMocks()
  vi.useRealTimers()
  vi.unstubAllEnvs()
  vi.unstubAllGlobals()
})
