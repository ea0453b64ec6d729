/**
 * Tests hosts that return with new addresses: one manager, then all managers and a worker at once.
 * The hosts use loopback addresses, so they send no broadcasts and need the operator's help.
 * `renumbered-lan.test.ts` tests hosts on one subnet.
 */

import { afterAll, beforeAll, expect, test } from 'vitest'
import { tsswarm } from '../../deploy/quickstart/cluster.ts'
import { HOUR_MS } from '../../lib/clock.ts'
import { asJson, asList } from './cluster.ts'
import { type ManagerView, ProcessCluster, type ProcessHost } from './process-cluster.ts'

const NET = 92
const cluster = new ProcessCluster(NET, 4)
let hosts = [...cluster.hosts]
const hostAt = (at: number): ProcessHost => {
  const host = hosts[at]
  if (host === undefined) throw new Error(`no host ${at}`)
  return host
}

beforeAll(async () => {
  await Promise.all(hosts.map((host) => cluster.start(host)))
  await cluster.call(hostAt(0), 'POST', '/swarm/init', {})
  for (const at of [1, 2]) await cluster.join(hostAt(at), hostAt(0), 'Manager')
  await cluster.join(hostAt(3), hostAt(0), 'Worker')
  await cluster.untilManagers(hostAt(0), 3)
  const service = {
    Name: 'sleep',
    Mode: { Replicated: { Replicas: 4 } },
    TaskTemplate: {
      ContainerSpec: { Image: 'process', Command: ['/bin/sleep', '100000'] },
      // On a busy machine, a killed daemon needs more than five heartbeats to start again. Its node
      // is then down for a moment, and would get a replacement beside its task.
      Disconnect: { LostAfter: HOUR_MS * 1e6 },
    },
  }
  await cluster.call(hostAt(0), 'POST', '/services/create', service)
})

afterAll(() => cluster.close())

async function listRunning(): Promise<readonly string[]> {
  const tasks = asList(await cluster.call(hostAt(0), 'GET', '/tasks'))
  return tasks
    .filter((task) => asJson(task['Status'])['State'] === 'running')
    .map((task) => String(task['ID']))
    .sort()
}

async function restartAt(at: number, address: string, ...flags: string[]): Promise<void> {
  await cluster.end(hostAt(at), 'SIGKILL')
  hosts = hosts.map((host, place) => (place === at ? { ...host, address } : host))
  cluster.spawn(hostAt(at), ...flags)
}

function areAt(...addresses: readonly string[]): (nodes: readonly ManagerView[]) => boolean {
  return (nodes) =>
    nodes.length === 4 &&
    nodes.every(({ state }) => state === 'ready') &&
    nodes.some(({ isLeader }) => isLeader) &&
    addresses.every((address) => nodes.some((node) => node.address === address && node.isReachable))
}

test('a manager with a new address is reachable there, and its tasks stay', async () => {
  await expect.poll(listRunning, { timeout: 60_000 }).toHaveLength(4)
  const before = await listRunning()

  await restartAt(2, `127.${NET}.0.33`)
  await cluster.untilNodes(hostAt(0), 'the manager at its new address', areAt(`127.${NET}.0.33`))

  expect(await listRunning()).toEqual(before)
})

test('managers with new addresses find each other through the settings', async () => {
  const before = await listRunning()
  const moved = [41, 42, 43].map((number) => `127.${NET}.0.${number}`)
  const flags = moved.flatMap((address) => ['--manager-addr', address])

  await Promise.all([...moved, `127.${NET}.0.44`].map((to, at) => restartAt(at, to, ...flags)))
  await cluster.untilNodes(hostAt(0), 'all at their new addresses', areAt(...moved))

  expect(await listRunning()).toEqual(before)
})

test('managers with new addresses find each other through one command on each host', async () => {
  const before = await listRunning()
  const moved = [51, 52, 53].map((number) => `127.${NET}.0.${number}`)
  await Promise.all([...moved, `127.${NET}.0.54`].map((to, at) => restartAt(at, to)))

  for (const host of hosts.toReversed())
    await expect
      .poll(async () => (await tsswarm(host, ['swarm', 'reconnect', ...moved])).stdout)
      .toMatch(/^(Found manager \w+ at [\d.]+:2377\.\n){3}$/)
  await cluster.untilNodes(hostAt(0), 'all at their new addresses', areAt(...moved))

  expect(await listRunning()).toEqual(before)
})

test('reconnect warns about addresses without a manager, and fails if it finds none', async () => {
  const [manager, worker] = [hostAt(0), hostAt(3)]

  const some = await tsswarm(worker, ['swarm', 'reconnect', manager.address, worker.address])
  const none = await tsswarm(worker, ['swarm', 'reconnect', worker.address])

  expect(some).toMatchObject({ exitCode: 0, stderr: expect.stringContaining('1 of the 2') })
  expect(none.stderr).toContain(`no manager of this swarm answers at ${worker.address}`)
  expect(none.exitCode).toBe(1)
})
