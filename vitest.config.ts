/**
 * Defines two vitest projects. `unit` contains the tests that need neither special privileges nor a
 * container runtime. `e2e` contains the end-to-end tests, which simulate hosts with network
 * namespaces and run only as root on Linux.
 */
import { join } from 'node:path'
import type { ViteUserConfig } from 'vitest/config'

/**
 * The settings that the `unit` and `e2e` projects share. `test/patience.ts` applies the same
 * timeout to `vi.waitFor`.
 */
const common = {
  setupFiles: ['test/patience.ts'],
  expect: { poll: { timeout: 30_000 } },
}
/**
 * Replaces `fast-check` with a wrapper that has a fixed seed, so that tests always get the same
 * random values.
 */
const alias = [
  {
    find: /^fast-check$/,
    replacement: join(import.meta.dirname, 'test', 'seeded-fast-check.ts'),
  },
]

const config: ViteUserConfig = {
  test: {
    projects: [
      {
        resolve: { alias },
        test: {
          ...common,
          name: 'unit',
          include: [
            '{lib,proto,manager,agent,node,cli,test,bench,deploy}/**/*.test.ts',
            'ui/**/*.test.js',
          ],
          exclude: ['test/e2e/**'],
          testTimeout: 60_000,
          hookTimeout: 60_000,
        },
      },
      {
        resolve: { alias },
        test: {
          ...common,
          name: 'e2e',
          include: ['test/e2e/**/*.test.ts'],
          testTimeout: 240_000,
          hookTimeout: 240_000,
          fileParallelism: false,
        },
      },
    ],
  },
}

export default config
