/**
 * Tests a rolling upgrade of three managers while a client writes.
 * - No acknowledged write may be lost.
 * - Until all managers are upgraded, the newer version must write only data that the older version
 *   can read.
 * - Older managers must pass on new fields unchanged.
 * - After the upgrade, a downgrade must be refused.
 */
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { TSSWARM } from '../../deploy/quickstart/cluster.ts'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import { asJson, asList, Writer } from './cluster.ts'
import { makeNewerTree } from './newer-tree.ts'
import { ProcessCluster, type ProcessHost } from './process-cluster.ts'

const cluster = new ProcessCluster(94, 3)
// The host that creates the swarm is its leader, and is upgraded last.
const [first, second, third] = [cluster.host(2), cluster.host(3), cluster.host(1)]
let newer = ''
let writer: Writer | undefined

beforeAll(async () => {
  newer = makeNewerTree(join(cluster.folder, 'newer'))
  await cluster.form()
  const hosts = cluster.hosts.map((host) => ({ ...host, netns: '', metrics: '', flags: [] }))
  writer = new Writer(hosts, 'live')
})

afterAll(async () => {
  await writer?.stop()
  cluster.close()
})

async function change(host: ProcessHost, program: string): Promise<void> {
  await cluster.end(host, 'SIGTERM')
  host.program = program
  await cluster.start(host)
  await cluster.untilManagers(host, 3)
}

/**
 * Creates a config through the given host. Returns its `Note` field, which only the newer tsswarm
 * knows.
 */
async function noteOf(host: ProcessHost, name: string): Promise<unknown> {
  await cluster.createConfig(host, name)
  return asJson(await cluster.call(host, 'GET', `/configs/${name}`))['Note']
}

/**
 * Returns the `Motd` field of each node's description, as listed by the host's API. Only newer
 * agents report this field.
 */
async function motds(host: ProcessHost): Promise<readonly unknown[]> {
  const nodes = asList(await cluster.call(host, 'GET', '/nodes'))
  return nodes.map((node) => asJson(node['Description'])['Motd']).sort()
}

test('during an upgrade nothing is written that the older version cannot read', async () => {
  await change(first, newer)
  // A field that only the newer version knows must stay empty until all managers are upgraded.
  expect(await noteOf(first, 'mixed-1')).toBe('')
  await change(second, newer)
  expect(await noteOf(second, 'mixed-2')).toBe('')
  expect(await cluster.listConfigs(third)).toEqual(expect.arrayContaining(['mixed-1', 'mixed-2']))
})

test('new fields pass through the older version', async () => {
  // The third host still runs the older version, and must be the leader. If it has lost the
  // leadership, keep restarting the current leader until the third host wins an election.
  for (let leader = await cluster.leader(third); leader !== third;) {
    await change(leader, newer)
    leader = await cluster.leader(third)
  }
  // The leader now runs the older version. Restart an agent of the newer version, so that it
  // reports its node's details again. The leader must store them, including the `motd` field that
  // it does not know.
  await cluster.end(first, 'SIGKILL')
  await cluster.start(first)
  await cluster.untilManagers(first, 3)

  expect(await motds(first)).toEqual(['', 'newer', 'newer'])
})

test('a newer leader writes nothing that an older manager cannot read', async () => {
  await cluster.end(third, 'SIGTERM')
  // Only newer managers are running, so one of them handles this write.
  await cluster.untilNodes(first, 'a newer leader', (nodes) =>
    nodes.some(({ isLeader, address }) => isLeader && address !== third.address),
  )
  expect(await noteOf(first, 'mixed-3')).toBe('')

  await cluster.start(third)
  await cluster.untilManagers(third, 3)
  expect(await noteOf(first, 'mixed-4')).toBe('')
  expect(await cluster.listConfigs(third)).toEqual(expect.arrayContaining(['mixed-3', 'mixed-4']))
})

test('the newer version is used once all managers have it, and no write is lost', async () => {
  await change(third, newer)

  let count = 0
  await cluster.untilNodes(first, 'the next version to be spoken', () => true)
  for (let note: unknown = ''; note !== 'newer';) note = await noteOf(first, `after-${++count}`)
  const written = (await writer?.stop()) ?? []
  expect(written.length).toBeGreaterThan(100)
  for (const host of cluster.hosts) {
    const stored = new Set(await cluster.listConfigs(host))
    expect(written.filter((name) => !stored.has(name))).toEqual([])
  }
})

test('a manager that is downgraded refuses to start and says why', async () => {
  await cluster.end(third, 'SIGTERM')
  third.program = TSSWARM

  const { exitCode, said } = await cluster.startRefused(third)
  expect(exitCode).toBe(1)
  expect(said).toContain(
    `supports version ${CLUSTER_VERSION}, but the cluster needs version ${CLUSTER_VERSION + 1}`,
  )

  await change(third, newer)
  expect(await cluster.listConfigs(third)).toEqual(expect.arrayContaining(['after-1']))
})
