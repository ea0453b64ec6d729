/**
 * Gives fast-check a fixed seed, so a commit is always tested with the same random values.
 * `vitest.config.ts` loads this file before each test file. To search for new failures, set the
 * environment variable `FAST_CHECK_SEED` to another number.
 */
import * as fc from 'fast-check'

fc.configureGlobal({ seed: Number(process.env['FAST_CHECK_SEED'] ?? 1) })
