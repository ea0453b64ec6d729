/**
 * Tests a daemon whose main thread hangs forever. The consensus thread must terminate the process
 * so that the daemon can be restarted.
 */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { kill } from '../../deploy/quickstart/processes.ts'
import { isGone, openCluster } from './cluster.ts'
import { waitFor } from './waits.ts'

/**
 * How long the test waits for the daemon to exit. The daemon must exit 30 s after its main thread
 * hangs, but a busy machine may need longer.
 */
const WAIT_MS = 90_000

test('a main thread that hangs forever ends the process with the reason', async () => {
  const environment = { TSSWARM_DEBUG_STALL_MS: String(10 * WAIT_MS) }
  const cluster = await openCluster(46, {
    hosts: 1,
    managers: 1,
    runtime: 'process',
    environment,
  })
  try {
    const host = cluster.host(1)
    kill(host.pid, 'SIGUSR2')

    await waitFor('the daemon to end', WAIT_MS, async () => (isGone(host.pid) ? true : undefined))

    const log = readFileSync(join(cluster.state.place.folder, `${host.name}.log`), 'utf8')
    expect(log).toContain('the main thread made no progress for 30 s')
    await cluster.start(host)
    await cluster.untilReady(host, 1)
  } finally {
    cluster.close()
  }
})
