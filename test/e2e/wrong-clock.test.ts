/**
 * Tests managers whose wall clock is off by more than the certificate lifetime. The managers run
 * without containers. Only JavaScript's `Date` is shifted, so OpenSSL still uses the machine's
 * clock.
 */
import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import { asJson } from './cluster.ts'
import { CLOCK_ENVIRONMENT, setWallClock } from './kill/wall-clock.ts'
import { ProcessCluster, type ProcessHost } from './process-cluster.ts'
import { waitFor } from './waits.ts'

const FAR_MS = 100 * DAY_MS
/**
 * How long the test watches the nodes. It exceeds the timeout for marking a silent node as down.
 */
const WATCH_MS = 40_000

// The tests mostly wait, so each has its own cluster and they run at the same time.
const trio = new ProcessCluster(113, 3, undefined, CLOCK_ENVIRONMENT)
const single = new ProcessCluster(114, 1, undefined, CLOCK_ENVIRONMENT)
const expired = new ProcessCluster(115, 1, undefined, CLOCK_ENVIRONMENT)
const clusters = [trio, single, expired]

beforeAll(async () => {
  await Promise.all(clusters.map((cluster) => cluster.form()))
})

afterAll(() => {
  for (const cluster of clusters) cluster.close()
})

function untilReady(cluster: ProcessCluster, through: ProcessHost): Promise<unknown> {
  return cluster.untilNodes(
    through,
    'all nodes to be ready',
    (nodes) =>
      nodes.length === cluster.hosts.length && nodes.every(({ state }) => state === 'ready'),
  )
}

/** Checks repeatedly that no node is marked as down, until `WATCH_MS` have passed. */
async function watchNodes(cluster: ProcessCluster, through: ProcessHost): Promise<void> {
  const endMs = performance.now() + WATCH_MS
  await waitFor('the end of the observation', 2 * WATCH_MS, async () => {
    const nodes = await cluster.listNodes(through).catch(() => undefined)
    if (nodes !== undefined) expect(nodes.map(({ state }) => state)).not.toContain('down')
    return performance.now() > endMs ? true : undefined
  })
}

test.concurrent('a leader whose clock jumps by 100 days hands over, and no node is marked as down', async () => {
  const cluster = trio
  const wrong = await cluster.leader()
  const other = cluster.hosts.find((host) => host !== wrong) ?? wrong

  setWallClock(wrong, FAR_MS)

  await watchNodes(cluster, other)
  expect(await cluster.leader(other)).not.toBe(wrong)
  await cluster.createConfig(wrong, 'through-the-wrong-one')
  await untilReady(cluster, other)
  setWallClock(wrong, 0)
  await cluster.untilManagers(wrong, 3)
})

test.concurrent('a single manager keeps working with a wrong clock, also after a restart', async () => {
  const cluster = single
  const manager = cluster.host(1)

  setWallClock(manager, FAR_MS)
  await watchNodes(cluster, manager)
  await cluster.end(manager, 'SIGTERM')
  await cluster.start(manager)

  await untilReady(cluster, manager)
  await cluster.createConfig(manager, 'later')
})

test.concurrent('a single manager renews its own certificate after it has expired', async ({
  expect,
}) => {
  const cluster = expired
  const manager = cluster.host(1)
  const expiry = (): number =>
    new X509Certificate(
      readFileSync(join(manager.stateDirectory, 'identity', 'node.pem')),
    ).validToDate.getTime()
  // Make the manager issue itself an expired certificate: set its clock back by 12 hours, and
  // rotate the root CA with a certificate lifetime of one hour.
  setWallClock(manager, -12 * HOUR_MS)
  const readClock = async (): Promise<number> =>
    Date.parse(String(asJson(await cluster.call(manager, 'GET', '/info'))['SystemTime']))
  await expect.poll(readClock).toBeLessThan(Date.now() - HOUR_MS)
  const swarm = asJson(await cluster.call(manager, 'GET', '/swarm'))
  const spec = asJson(swarm['Spec'])
  const version = String(asJson(swarm['Version'])['Index'])
  await cluster.call(manager, 'POST', `/swarm/update?version=${version}`, {
    ...spec,
    CAConfig: { ...asJson(spec['CAConfig']), ForceRotate: 1, NodeCertExpiry: HOUR_MS * 1e6 },
  })
  await expect.poll(expiry, { timeout: 30_000 }).toBeLessThan(Date.now())

  setWallClock(manager, 0)
  await cluster.end(manager, 'SIGTERM')
  await cluster.start(manager)

  await untilReady(cluster, manager)
  expect(expiry()).toBeGreaterThan(Date.now())
})
