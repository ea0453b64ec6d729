/**
 * fast-check with a fixed seed. `vitest.config.ts` replaces the package `fast-check` with this
 * file, so a commit is always tested with the same random values. To search for new failures, set
 * the environment variable `FAST_CHECK_SEED` to another number.
 */
import { createRequire } from 'node:module'
import type fastCheck from 'fast-check'

/**
 * The real `fast-check` package. vitest redirects every `import` of it to this file, but does not
 * redirect `require`.
 */
const fc: typeof fastCheck = createRequire(import.meta.url)('fast-check')

const seed = Number(process.env['FAST_CHECK_SEED'] ?? 1)
fc.configureGlobal({ ...fc.readConfigureGlobal(), seed })

export default fc
