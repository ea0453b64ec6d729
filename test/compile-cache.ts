/** Saves the code that a test process has compiled. vitest kills the process before Node.js would. */
import { flushCompileCache } from 'node:module'
import { afterAll } from 'vitest'

afterAll(() => flushCompileCache())
