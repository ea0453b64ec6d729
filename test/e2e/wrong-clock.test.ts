/**
 * Tests managers whose wall clock is off by more than the certificate lifetime. The managers run
 * without containers. Only JavaScript's `Date` is shifted, so OpenSSL still uses the machine's
 * clock.
 */
import { X509Certificate } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, expect, test } from 'vitest'
import { waitFor } from '../../deploy/quickstart/cluster.ts'
import { DAY_MS, HOUR_MS } from '../../lib/clock.ts'
import { asJson } from './cluster.ts'
import { CLOCK_ENVIRONMENT, setWallClock } from './kill/wall-clock.ts'
import { type ManagerView, ProcessCluster } from './process-cluster.ts'

const FAR_MS = 100 * DAY_MS
/**
 * How long the test watches the nodes. It exceeds the timeout for marking a silent node as down.
 */
const WATCH_MS = 40_000

let cluster: ProcessCluster

afterEach(() => cluster.close())

async function open(net: number, count: number): Promise<void> {
  cluster = new ProcessCluster(net, count, undefined, CLOCK_ENVIRONMENT)
  await cluster.form()
}

const areReady = (nodes: readonly ManagerView[]): boolean =>
  nodes.length === cluster.hosts.length && nodes.every(({ state }) => state === 'ready')

/** Checks every 500 ms that no node is marked as down, until `WATCH_MS` have passed. */
async function watchNodes(through: ProcessCluster['hosts'][number]): Promise<void> {
  const endMs = performance.now() + WATCH_MS
  await waitFor('the end of the observation', 2 * WATCH_MS, async () => {
    const nodes = await cluster.listNodes(through).catch(() => undefined)
    if (nodes !== undefined) expect(nodes.map(({ state }) => state)).not.toContain('down')
    return performance.now() > endMs ? true : undefined
  })
}

test('a leader whose clock jumps by 100 days hands over, and no node is marked as down', async () => {
  await open(113, 3)
  const wrong = await cluster.leader()
  const other = cluster.hosts.find((host) => host !== wrong) ?? wrong

  setWallClock(wrong, FAR_MS)

  await watchNodes(other)
  expect(await cluster.leader(other)).not.toBe(wrong)
  await cluster.createConfig(wrong, 'through-the-wrong-one')
  await cluster.untilNodes(other, 'three ready nodes', areReady)
  setWallClock(wrong, 0)
  await cluster.untilManagers(wrong, 3)
})

test('a single manager keeps working with a wrong clock, also after a restart', async () => {
  await open(114, 1)
  const manager = cluster.host(1)

  setWallClock(manager, FAR_MS)
  await watchNodes(manager)
  await cluster.end(manager, 'SIGTERM')
  await cluster.start(manager)

  await cluster.untilNodes(manager, 'a ready node', areReady)
  await cluster.createConfig(manager, 'later')
})

test('a single manager renews its own certificate after it has expired', async () => {
  await open(115, 1)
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

  await cluster.untilNodes(manager, 'a ready node', areReady)
  expect(expiry()).toBeGreaterThan(Date.now())
})
