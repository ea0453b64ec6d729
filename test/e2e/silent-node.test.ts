/**
 * Tests a node that suddenly stops responding. Requests to a service's published port on the other
 * nodes are allowed to fail only briefly. Those nodes must therefore notice the silent node
 * themselves, long before the managers mark it as down.
 */
import { connect } from 'node:net'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, sleep } from '../../deploy/quickstart/cluster.ts'
import { kill } from '../../deploy/quickstart/processes.ts'
import { tableName } from '../../engine/network/names.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Cluster, openCluster } from './cluster.ts'
import { outputIn } from './namespaces.ts'
import {
  blockInput,
  listAnswering,
  listLateFailures,
  PATIENCE_MS,
  PORT,
  publishWeb,
  slowDownHeartbeats,
} from './skipped-nodes.ts'
import { untilAllAnswered } from './web-load.ts'

/** The probes notice a silent node within this time. */
const NOTICE_MS = 2_000

let cluster: Cluster

beforeAll(async () => {
  cluster = await openCluster(34, { hosts: 3, managers: 1 })
  await slowDownHeartbeats(cluster)
  await publishWeb(cluster)
}, 240_000)

afterAll(() => cluster?.close())

test('a node whose link is down is skipped while it still counts as ready, and used again when it returns', async () => {
  const [first, , third] = cluster.hosts
  if (first === undefined || third === undefined) throw new Error('there are three hosts')

  cluster.setLink(third, false)
  expect(await listLateFailures(cluster, first)).toEqual([])
  expect(await cluster.nodeOf(first, third)).toMatchObject({ state: 'ready' })

  cluster.setLink(third, true)
  expect(await listAnswering(first, 3)).toHaveLength(3)
})

test('a restarted daemon skips a node that was already silent', async () => {
  const [second, third] = [cluster.host(2), cluster.host(3)]
  await cluster.end(second, 'SIGKILL')
  const logged = cluster.readLog(second).length
  const unblock = blockInput(third, 'udp dport 4789 drop')
  await cluster.start(second)
  await cluster.untilLogged(second, 'new connections skip nodes', logged)

  const harm = await listLateFailures(cluster, second)
  unblock()

  expect(harm).toEqual([])
  expect(await listAnswering(second, 3)).toHaveLength(3)
})

test('a node skips nobody when another program removes its firewall rules', async () => {
  const first = cluster.host(1)
  const logged = cluster.readLog(first).length

  const table = `table inet ${tableName(openHostPaths(first.stateDirectory).hash)}`
  // A periodic repair could hide the fault once, but not several times in a row.
  for (const flushed of ['ruleset', table, 'ruleset']) {
    outputIn(first.netns, 'nft', `flush ${flushed}`)
    await expect.poll(() => outputIn(first.netns, 'nft', 'list ruleset')).toContain('udp dport set')
  }

  expect(await listAnswering(first, 3)).toHaveLength(3)
  expect(cluster.readLog(first).slice(logged)).not.toContain('new connections skip nodes')
})

test('a node whose daemon is stopped keeps getting connections', async () => {
  const [first, third] = [cluster.host(1), cluster.host(3)]
  await cluster.end(third, 'SIGTERM')

  await sleep(NOTICE_MS)
  const tasks = await listAnswering(first, 3)
  await cluster.start(third)

  expect(tasks).toHaveLength(3)
})

/** Connects from a fixed client port, and returns whether the connection was accepted in time. */
function connectsFrom(localPort: number, { address }: Host, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: address, port: PORT, localPort })
    const end = (isConnected: boolean): void => {
      socket.destroy()
      resolve(isConnected)
    }
    socket.on('connect', () => end(true)).on('error', () => end(false))
    socket.setTimeout(timeoutMs, () => end(false))
  })
}

test('a client that reuses the port of a failed attempt is not sent to the silent node again', async () => {
  const [first, third] = [cluster.host(1), cluster.host(3)]
  const ports = Array.from({ length: 40 }, (_, at) => 21_000 + at)
  const listFailed = async (from: readonly number[], timeoutMs: number): Promise<number[]> => {
    const results = await Promise.all(from.map((port) => connectsFrom(port, first, timeoutMs)))
    return from.filter((_, at) => results[at] !== true)
  }

  // A suspended daemon cannot skip the node before the first attempts have failed.
  kill(first.pid, 'SIGSTOP')
  cluster.setLink(third, false)
  const failed = await listFailed(ports, 500)
  kill(first.pid, 'SIGCONT')
  await untilAllAnswered(first.address, PORT)
  const failedAgain = await listFailed(failed, PATIENCE_MS)
  cluster.setLink(third, true)
  expect(await listAnswering(first, 3)).toHaveLength(3)

  expect(failed).not.toEqual([])
  expect(failedAgain).toEqual([])
})

test('a node without power is skipped while it still counts as ready', async () => {
  const [first, second] = cluster.hosts
  if (first === undefined || second === undefined) throw new Error('there are three hosts')

  cluster.cutPower(second)

  expect(await listLateFailures(cluster, first)).toEqual([])
  expect(await cluster.nodeOf(first, second)).toMatchObject({ state: 'ready' })
})

test('two of three managers without power are skipped, although the swarm has no leader', async () => {
  cluster.close()
  cluster = await openCluster(34, { hosts: 3, managers: 3 })
  await publishWeb(cluster)

  for (const number of [1, 2]) cluster.cutPower(cluster.host(number))

  expect(await listLateFailures(cluster, cluster.host(3))).toEqual([])
})
