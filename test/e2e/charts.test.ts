/**
 * Tests that the usage history lasts, with real daemons and a browser. The swarm begins with clocks
 * that are 23 hours behind, so what it measures then is yesterday's chart.
 */
import { existsSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { launchBrowser, openLink } from '../browser.ts'
import { asJson, asList, serviceSpec } from './cluster.ts'
import { CLOCK_ENVIRONMENT, setWallClock } from './kill/wall-clock.ts'
import { ProcessCluster, type ProcessHost } from './process-cluster.ts'
import { waitFor } from './waits.ts'

const cluster = new ProcessCluster(168, 3, undefined, CLOCK_ENVIRONMENT)
const [first, second, third] = [cluster.host(1), cluster.host(2), cluster.host(3)]
const [DAY, MONTH] = [86_400, 2_592_000]
let nodeId: string

beforeAll(async () => {
  for (const host of cluster.hosts) setWallClock(host, -23 * HOUR_MS)
  await Promise.all(cluster.hosts.map((host) => cluster.start(host)))
  await cluster.call(first, 'POST', '/swarm/init', { ListenAddr: '0.0.0.0:2377' })
  await cluster.join(second, first, 'Manager')
  await cluster.join(third, first, 'Worker')
  await cluster.untilManagers(first, 2)
  nodeId = String((await cluster.info(first))['NodeID'])
})

afterAll(() => cluster.close())

function fileOf({ stateDirectory }: ProcessHost): string {
  return join(stateDirectory, 'usage', 'history')
}

async function read(host: ProcessHost, query: string, seconds: number) {
  const path = `/tsswarm/v1/usage/history?${query}&seconds=${seconds}`
  return asJson(await cluster.call(host, 'GET', path))
}

/** Counts the points of the first node's memory that are from yesterday. */
async function countOld(host: ProcessHost, seconds: number): Promise<number> {
  const { Times, Memory } = await read(host, `node=${nodeId}`, seconds)
  if (!Array.isArray(Times) || !Array.isArray(Memory)) throw new Error('the reply has no points')
  return Times.filter((time, at) => Memory[at] > 0 && time < Date.now() / 1_000 - DAY / 2).length
}

async function listMarks(host: ProcessHost): Promise<readonly unknown[]> {
  const marks = asList((await read(host, 'service=web', MONTH))['Marks'])
  return marks.filter(({ Kind }) => Kind === 'deployment').map(({ Text }) => Text)
}

async function update(path: string, change: object): Promise<void> {
  const { Version, Spec } = asJson(await cluster.call(first, 'GET', path))
  const query = `version=${asJson(Version)['Index']}`
  await cluster.call(first, 'POST', `${path}/update?${query}`, { ...asJson(Spec), ...change })
}

async function expectYesterday(host: ProcessHost): Promise<void> {
  expect(await countOld(host, DAY)).toBeGreaterThan(0)
  expect(await countOld(host, MONTH)).toBeGreaterThan(0)
  expect(await listMarks(host)).toHaveLength(12)
}

test("yesterday's chart survives when all managers are killed", async () => {
  const specOf = (number: number) => serviceSpec({ name: 'web', replicas: 0, env: [`N=${number}`] })
  await cluster.call(first, 'POST', '/services/create', specOf(1))
  // The store keeps only ten revisions.
  for (let number = 2; number <= 12; number++) {
    await update('/services/web', specOf(number))
    await expect.poll(() => listMarks(first)).toHaveLength(number)
  }
  await expect.poll(() => listMarks(second)).toHaveLength(12)
  for (const host of [first, second]) await expect.poll(() => countOld(host, DAY)).not.toBe(0)
  const measuredMs = Date.now()
  await waitFor('both files to be saved', 3 * MINUTE_MS, async () => {
    const times = [first, second].map((host) => statSync(fileOf(host), { throwIfNoEntry: false }))
    return times.every((each) => each && each.mtimeMs > measuredMs) || undefined
  })

  await Promise.all(cluster.hosts.map((host) => cluster.end(host, 'SIGKILL')))
  for (const host of cluster.hosts) setWallClock(host, 0)
  await Promise.all(cluster.hosts.map((host) => cluster.start(host)))
  await cluster.untilManagers(first, 2)

  for (const host of [first, second]) await expectYesterday(host)
})

test('a promoted manager gets the history, and the dashboard shows it there', async () => {
  await update(`/nodes/${(await cluster.info(third))['NodeID']}`, { Role: 'manager' })
  await cluster.untilManagers(third, 3)
  await expectYesterday(third)

  const link = await openLink(third.socket)
  await using cleanup = new AsyncDisposableStack()
  cleanup.defer(link.close)
  const page = await cleanup.use(await launchBrowser()).newPage()
  await page.goto(link.url, { waitUntil: 'commit' })
  await page.getByRole('heading', { name: 'Cluster' }).waitFor()
  await page.goto(new URL('#/services/web', page.url()).href)
  await page.getByLabel('Last').selectOption('30 days')
  await page.getByText('12 deployments').click()
  await page.getByText('revision 1: created').waitFor()
  await expect.poll(() => page.locator('.chart').first().locator('.u-under i').count()).toBe(12)
})

test('a manager with a damaged file starts, and gets the history from the others', async () => {
  await cluster.end(second, 'SIGTERM')
  writeFileSync(fileOf(second), 'damaged')

  await cluster.start(second)
  await cluster.untilManagers(second, 3)

  await expectYesterday(second)
  expect(cluster.readLog(second)).toContain('could not read all of the usage history')
})

test('a manager that is demoted or leaves deletes its history', async () => {
  const hosts = [second, third]
  await expect.poll(() => hosts.map((host) => existsSync(fileOf(host)))).toEqual([true, true])

  await update(`/nodes/${(await cluster.info(third))['NodeID']}`, { Role: 'worker' })
  await expect.poll(() => existsSync(fileOf(third))).toBe(false)
  await cluster.call(second, 'POST', '/swarm/leave?force=true')

  expect(existsSync(fileOf(second))).toBe(false)
})

test('the Raft log does not hold the history', async () => {
  await cluster.untilManagers(first, 1)
  await cluster.end(first, 'SIGTERM')
  writeFileSync(fileOf(first), '')

  await cluster.start(first)
  await cluster.untilManagers(first, 1)

  expect(await countOld(first, MONTH)).toBe(0)
})
