/** Makes vitest's waits pause like `waitFor`. `vitest.config.ts` loads this for the end-to-end tests. */
import { expect, vi } from 'vitest'
import { paced } from './waits.ts'

const { poll } = expect
const { waitFor } = vi

expect.poll = (look, options) => poll(paced(look), options)
vi.waitFor = (look, options) => waitFor(paced(look), options)
