/**
 * Defines three groups of tests, called projects:
 * - `unit`: tests that need neither root nor a container runtime.
 * - `e2e`: end-to-end tests, which simulate hosts with network namespaces and need root on Linux.
 *   They spend much of their time waiting, so two files run at once.
 * - `e2e-alone`: end-to-end tests that must run without other load.
 */
import { join } from 'node:path'
import type { ViteUserConfig } from 'vitest/config'

/**
 * The settings that all test projects share. `test/patience.ts` applies the same timeout to
 * `vi.waitFor`.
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
const e2e = { ...common, testTimeout: 240_000, hookTimeout: 240_000 }
/**
 * Tests that must run alone. They expect every request to succeed, or every heartbeat to arrive in
 * time. The load from another cluster on the same CPUs could make them fail. The dashboard's tests
 * run alone because Chromium aborts its requests when another cluster creates a network interface.
 */
const ALONE = [
  ...['blocked-path', 'cluster-failover', 'dashboard', 'idle-connections', 'no-gap'],
  ...['published-ports', 'released-upgrade', 'rolling-update', 'short-outage', 'silent-node'],
  'stalled-main',
].map((name) => `test/e2e/${name}.test.ts`)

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
          ...e2e,
          name: 'e2e',
          include: ['test/e2e/**/*.test.ts'],
          exclude: ALONE,
          maxWorkers: 2,
          sequence: { groupOrder: 1 },
        },
      },
      {
        resolve: { alias },
        test: {
          ...e2e,
          name: 'e2e-alone',
          include: ALONE,
          fileParallelism: false,
          sequence: { groupOrder: 2 },
        },
      },
    ],
  },
}

export default config
