/**
 * Defines ten groups of tests, called projects:
 * - `unit`: tests that need neither root nor a container runtime. The files share a few processes.
 * - `unit-isolated`: unit tests that need a process of their own (`test/unit-files.ts`).
 * - `e2e`: end-to-end tests, which simulate hosts with network namespaces and need root on Linux.
 *   They spend much of their time waiting, so two files run at once.
 * - `e2e-long`: more of those, of which CI runs one share (`test/shares.ts`).
 * - `e2e-main`: the end-to-end tests of the main job, which `npm test` runs.
 * - `e2e-waiting`: end-to-end tests that use little CPU time, so they run beside `e2e-alone`.
 * - `e2e-alone`: end-to-end tests that must run without other load.
 * - `site`: the manual's website in Chromium. No `e2e` project may run beside it (see `ALONE`).
 * - `kernel`: the network commands on Debian 12's kernel, in a virtual machine.
 * - `vm`: all tests in virtual machines, which only `npm run test:vm` runs.
 */

import { join } from 'node:path'
import type { ViteUserConfig } from 'vitest/config'
import { LONG_ALONE_FILES, LONG_FILES } from './test/long-files.ts'
import { LongestFirst } from './test/sequencer.ts'
import { listUnitFiles, needsOwnProcess } from './test/unit-files.ts'

/**
 * The settings that all test projects share. `test/patience.ts` applies the same timeout to
 * `vi.waitFor`.
 */
const common = {
  setupFiles: ['test/patience.ts', 'test/seeded-fast-check.ts', 'test/compile-cache.ts'],
  expect: { poll: { timeout: 30_000 } },
  // No folder can exist here, so a command that inherits the environment sees no user's contexts.
  env: { TSSWARM_CONFIG: '/dev/null/tsswarm', TSSWARM_CONTEXT: '' },
}
const unit = {
  ...common,
  // Each test process, and each thread or program that it starts, would otherwise strip all types.
  env: { ...common.env, NODE_COMPILE_CACHE: join(import.meta.dirname, '.cache', 'compiled') },
  // These limits only catch hangs. They are far above what a test needs on a busy machine.
  testTimeout: 300_000,
  hookTimeout: 300_000,
  maxWorkers: '100%',
  // Node.js loads the modules itself. Vite's loader slows down every call between modules.
  experimental: { viteModuleRunner: false },
}
const UNIT = listUnitFiles()
const ISOLATED = UNIT.filter(needsOwnProcess)
const e2e = {
  ...common,
  setupFiles: [...common.setupFiles, 'test/e2e/pacing.ts'],
  testTimeout: 240_000,
  hookTimeout: 240_000,
  experimental: { ...unit.experimental, nodeLoader: false },
}
/** An emulated processor is about thirty times slower, and the first run builds the machines. */
const vm = {
  ...common,
  expect: { poll: { timeout: 600_000, interval: 3_000 } },
  testTimeout: 1_800_000,
  hookTimeout: 1_800_000,
}
const KERNEL = 'test/vm/kernel.test.ts'
const MAIN = ['cluster', 'rolling-update', 'routes', 'stack'].map(
  (name) => `test/e2e/${name}.test.ts`,
)
/**
 * Tests that must run alone. They expect every request to succeed, or every heartbeat to arrive in
 * time. The load from another cluster on the same CPUs could make them fail. The dashboard's tests
 * run alone because Chromium aborts its requests when another cluster creates a network interface.
 */
const ALONE = ['blocked-path', 'cluster-failover', 'dashboard', 'idle-connections', 'short-outage']
  .map((name) => `test/e2e/${name}.test.ts`)
  .concat(LONG_ALONE_FILES)
/** Tests whose daemons run no containers, and that spend most of their time waiting for timeouts. */
const WAITING = [
  ...['disaster', 'disconnect', 'joining', 'new-address', 'root-rotation', 'stalled-main'],
  ...['idle-memory', 'notifications', 'slow-link', 'unknown-leader', 'wrong-clock'],
].map((name) => `test/e2e/${name}.test.ts`)

const config: ViteUserConfig = {
  test: {
    sequence: { sequencer: LongestFirst },
    projects: [
      {
        test: {
          ...unit,
          name: 'unit',
          include: UNIT.filter((path) => !ISOLATED.includes(path)),
          setupFiles: [...common.setupFiles, 'test/shared-process.ts'],
          isolate: false,
          // These files mock no modules, so they need no hook in Node's loader.
          experimental: { ...unit.experimental, nodeLoader: false },
        },
      },
      { test: { ...unit, name: 'unit-isolated', include: ISOLATED } },
      {
        test: {
          ...e2e,
          name: 'e2e',
          include: ['test/e2e/**/*.test.ts'],
          exclude: [...MAIN, ...WAITING, ...ALONE, ...LONG_FILES],
          maxWorkers: 2,
          sequence: { groupOrder: 1 },
        },
      },
      {
        test: {
          ...e2e,
          name: 'e2e-long',
          include: LONG_FILES.filter((path) => !ALONE.includes(path) && !UNIT.includes(path)),
          maxWorkers: 2,
          sequence: { groupOrder: 1 },
        },
      },
      {
        test: {
          ...e2e,
          name: 'e2e-waiting',
          include: WAITING,
          maxWorkers: 2,
          sequence: { groupOrder: 2 },
        },
      },
      {
        test: {
          ...e2e,
          name: 'e2e-alone',
          include: ALONE,
          fileParallelism: false,
          sequence: { groupOrder: 3 },
        },
      },
      {
        test: {
          ...e2e,
          name: 'e2e-main',
          include: MAIN,
          fileParallelism: false,
          sequence: { groupOrder: 3 },
        },
      },
      { test: { ...vm, name: 'kernel', include: [KERNEL], sequence: { groupOrder: 4 } } },
      {
        test: {
          ...vm,
          name: 'vm',
          include: ['test/vm/*.test.ts'],
          exclude: [KERNEL],
          fileParallelism: false,
          sequence: { groupOrder: 5 },
        },
      },
      {
        test: {
          ...unit,
          name: 'site',
          include: ['test/site/*.test.ts'],
          sequence: { groupOrder: 6 },
        },
      },
    ],
  },
}

export default config
