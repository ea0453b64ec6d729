/**
 * Raises the one-second default timeout of `vi.waitFor` and `vi.waitUntil`, because a process on a
 * busy machine can stall for longer. `vitest.config.ts` loads this file before each test file. The
 * timeout of `expect.poll` is set in that config.
 */
import { vi } from 'vitest'

/** The default timeout for tests that wait for a condition. */
const PATIENCE_MS = 30_000
const { waitFor, waitUntil } = vi

type Options = Parameters<typeof waitFor>[1]

function withLimit(options: Options = {}): Options {
  return typeof options === 'number' ? options : { timeout: PATIENCE_MS, ...options }
}

vi.waitFor = (look, options) => waitFor(look, withLimit(options))
vi.waitUntil = (look, options) => waitUntil(look, withLimit(options))
