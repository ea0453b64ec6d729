/**
 * Raises the default timeout of `vi.waitFor` and `vi.waitUntil` from one second, because a process
 * on a busy machine may stall for longer. `vitest.config.ts` loads this file before each test file,
 * and itself sets the timeout of `expect.poll`.
 */
import { vi } from 'vitest'

/** How long tests wait for a condition if they give no limit of their own. */
const PATIENCE_MS = 30_000
const { waitFor, waitUntil } = vi

type Options = Parameters<typeof waitFor>[1]

function withLimit(options: Options = {}): Options {
  return typeof options === 'number' ? options : { timeout: PATIENCE_MS, ...options }
}

vi.waitFor = (look, options) => waitFor(look, withLimit(options))
vi.waitUntil = (look, options) => waitUntil(look, withLimit(options))
