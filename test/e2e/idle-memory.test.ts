/**
 * Tests that each long-lived thread of a real manager collects its garbage when it is idle. The
 * rules for this are tested in `node/io/idle-memory.test.ts`.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { openCluster } from './cluster.ts'

/** This script lets every heap look mostly unused, and logs each full collection that is asked for. */
const PRELOAD = `
import { writeSync } from 'node:fs'
import { isMainThread } from 'node:worker_threads'
const { gc, process: { memoryUsage } } = globalThis
process.memoryUsage = Object.assign(() => ({ ...memoryUsage(), heapTotal: 2 ** 30 }), memoryUsage)
if (gc !== undefined)
  globalThis.gc = (options) => {
    if (options?.type === 'major') writeSync(2, isMainThread ? 'main collects\\n' : 'worker collects\\n')
    gc(options)
  }`

test('the main thread, the consensus thread and the keeper collect their garbage', async () => {
  const NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(PRELOAD)}`
  const cluster = await openCluster(78, {
    hosts: 1,
    managers: 1,
    runtime: 'process',
    environment: { NODE_OPTIONS },
  })
  onTestFinished(() => cluster.close())
  const host = cluster.host(1)
  const daemonLog = join(cluster.state.place.folder, `${host.name}.log`)
  const { keeperLog } = openHostPaths(host.stateDirectory)
  const listCollections = (path: string): readonly string[] =>
    [...new Set(readFileSync(path, 'utf8').match(/^\w+ collects$/gm))].toSorted()

  await expect
    .poll(() => [daemonLog, keeperLog].map(listCollections), { timeout: 90_000 })
    .toEqual([['main collects', 'worker collects'], ['main collects']])
})
