/**
 * Tests these problem cases when nodes join, leave or change roles:
 * - A port is in use.
 * - A node is removed while it is down.
 * - A manager is promoted again right after its demotion.
 * - A reinstalled manager joins with its old name and address.
 */
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { connect } from 'node:tls'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { callApi } from '../../deploy/quickstart/api.ts'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { type Identity, loadIdentity } from '../../node/identity/identity.ts'
import { KeyVault } from '../../node/identity/key-vault.ts'
import { asJson, type Cluster, joinTokens, messageOf, openCluster } from './cluster.ts'
import { endServers, outputIn, serve } from './namespaces.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 90_000
let cluster: Cluster

beforeAll(async () => {
  cluster = await openCluster(47, { hosts: 4, managers: 3, strangers: 1, runtime: 'process' })
})

afterAll(() => {
  endServers()
  cluster.close()
})

function untilManager(host: Host, name: string): Promise<unknown> {
  return waitFor(`${name} to be a manager`, WAIT_MS, async () => {
    const nodes = await cluster.listNodes(host).catch(() => [])
    return nodes.find((node) => node.hostname === name)?.isReachable === true ? true : undefined
  })
}

test.each([
  ['init', 2_377],
  ['init', 7_946],
  ['join', 2_377],
])('%s names the program that uses port %i, and leaves nothing behind', async (command, port) => {
  const [first, stranger] = [cluster.host(1), cluster.host(4)]
  const { manager } = await joinTokens(cluster, first)
  const args = command === 'join' ? ['--token', manager, first.address] : []
  await serve(stranger.netns, port)

  const { exitCode, stderr } = await tsswarm(stranger, [command, ...args])
  endServers()

  expect(exitCode).toBe(1)
  expect(stderr).toMatch(new RegExp(`port ${port} is in use by \\S+ \\(pid \\d+\\): `))
  const info = asJson(await cluster.call(stranger, 'GET', '/info'))
  expect(info['Swarm']).toMatchObject({ LocalNodeState: 'inactive' })
  expect(await cluster.listNodes(first)).toHaveLength(3)
  await expect.poll(() => outputIn(stranger.netns, 'ss', '-Htln', `sport = ${port}`)).toBe('')
})

test('a join with a port in use names the program and changes nothing; then HOST alone is enough', async () => {
  const [first, stranger] = [cluster.host(1), cluster.host(4)]
  const { manager } = await joinTokens(cluster, first)
  const body = { RemoteAddrs: [first.address], JoinToken: manager, ListenAddr: '0.0.0.0:2377' }
  await serve(stranger.netns, 7_946)

  const answer = await callApi({
    socket: stranger.socket,
    method: 'POST',
    path: '/swarm/join',
    body,
  })

  expect(messageOf(answer.body)).toMatch(/^port 7946 is in use by \S+ \(pid \d+\): /)
  expect(await cluster.listNodes(first)).toHaveLength(3)
  endServers()
  await cluster.insist(stranger, 'POST', '/swarm/join', body)
  await untilManager(first, stranger.name)
})

test.for([
  ['leader', 0],
  ['follower', 0],
  ['follower', 1_000],
] as const)('a %s that is demoted, and promoted %d ms later, is a manager again', async (given) => {
  const [role, delayMs] = given
  const leader = await cluster.leader()
  const managers = cluster.hosts.filter((host) => host !== leader && host !== cluster.host(4))
  const [asked = leader, other = leader] = managers
  const target = role === 'leader' ? leader : other
  const { id } = await cluster.nodeOf(asked, target)

  const demote = (): Promise<void> => cluster.updateNode(asked, id, { Role: 'worker' })
  await demote().catch((error: unknown) => {
    // When the leader is demoted, it may step down before replying to the manager that forwarded
    // the request. The outcome is then unknown, so the test retries.
    if (role === 'leader' && String(error).includes('outcome unknown')) return demote()
    throw error
  })
  await delay(delayMs)
  await mustTsswarm(asked, 'node', 'promote', target.name)

  // The next demotion needs a quorum in the view of whichever manager leads then.
  for (const host of [leader, ...managers]) await untilManager(host, target.name)
})

/** Greets the host's Raft port with an unused Raft ID, and waits until the connection is closed. */
async function greetRaftPort(host: Host, identity: Identity): Promise<void> {
  const { certificatePem: cert, keyPem: key, rootPem: ca, claims, record } = identity
  const socket = connect({
    host: host.address,
    port: 7_946,
    cert,
    key,
    ca,
    checkServerIdentity: () => undefined,
  })
  const hello = JSON.stringify({ cluster: claims.clusterId, from: 99, epoch: record.epoch })
  // A frame starts with its length and its kind. The kind of a greeting is 0.
  const head = Buffer.alloc(5)
  head.writeUInt32BE(hello.length + 1)
  socket.on('error', () => undefined).resume()
  socket.write(Buffer.concat([head, Buffer.from(hello)]))
  await new Promise((resolve) => socket.on('close', resolve))
}

test('a manager that was removed while it was down is refused, and explains how to join again', async () => {
  const [first, other] = [cluster.host(1), cluster.host(3)]
  const { id } = await cluster.nodeOf(first, other)
  await cluster.end(other, 'SIGKILL')
  const identity = defined(loadIdentity(new KeyVault(other.stateDirectory)), 'it has joined')
  await cluster.updateNode(first, id, { Role: 'worker' })
  await cluster.insist(first, 'DELETE', `/nodes/${id}?force=true`)
  const skipped = cluster.readLog(first).length
  await waitFor('the old certificate to be refused', WAIT_MS, async () => {
    await greetRaftPort(first, identity)
    return (
      cluster.readLog(first).includes(`node ${id} is no longer a manager`, skipped) || undefined
    )
  })

  await cluster.start(other)
  const said = await waitFor('the reason', WAIT_MS, async () => {
    const info = asJson(await cluster.call(other, 'GET', '/info'))
    return String(asJson(info['Swarm'])['Error'] ?? '') || undefined
  })

  expect(said).toMatch(/^This node was removed from the swarm\. .*tsswarm leave --force/)
  await expect(cluster.call(other, 'GET', '/nodes')).rejects.toThrow('was removed from the swarm')
  await cluster.call(other, 'POST', '/swarm/leave?force=1')
  const { worker } = await joinTokens(cluster, first)
  const body = { RemoteAddrs: [first.address], JoinToken: worker }
  await cluster.call(other, 'POST', '/swarm/join', body)
  await cluster.untilReady(first, 4)
})

test('a reinstalled manager is told how to remove its old node', async () => {
  const [first, other] = [cluster.host(1), cluster.host(2)]
  const { id } = await cluster.nodeOf(first, other)
  const { manager } = await joinTokens(cluster, first)
  cluster.cutPower(other)
  for (const name of readdirSync(other.stateDirectory))
    rmSync(join(other.stateDirectory, name), { recursive: true })
  await cluster.start(other)
  await cluster.insist(first, 'GET', '/nodes')

  const { stderr } = await tsswarm(other, ['join', '--token', manager, first.address])

  expect(stderr).toContain(`tsswarm node demote ${id} && tsswarm node rm --force ${id}`)
  await cluster.untilLogged(first, `is node ${id}, not`)
  await cluster.updateNode(first, id, { Role: 'worker' })
  await cluster.insist(first, 'DELETE', `/nodes/${id}?force=true`)
  await untilManager(other, other.name)
  expect((await tsswarm(other, ['info'])).stderr).not.toContain(id)
  expect(cluster.readLog(first).split(`is node ${id}, not`)).toHaveLength(2)
})
