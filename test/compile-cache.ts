/** Saves the code that a test process has compiled. vitest kills the process before Node.js would. */
import { enableCompileCache, flushCompileCache } from 'node:module'
import { join } from 'node:path'
import { afterAll } from 'vitest'

// The end-to-end tests do not set NODE_COMPILE_CACHE, because their hosts would inherit it.
enableCompileCache(join(import.meta.dirname, '..', '.cache', 'compiled'))

afterAll(() => flushCompileCache())
