/**
 * Tests how a cluster recovers from losing managers (docs/disasters.md). It covers reads without a
 * quorum, forcing a new cluster from one survivor, the return of old members, and restoring an
 * outdated state directory. The managers are plain processes without containers.
 * `cluster-failover.test.ts` tests the effects on containers.
 */
import { cpSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { messageOf } from './cluster.ts'
import { ProcessCluster, type ProcessHost } from './process-cluster.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000
const cluster = new ProcessCluster(93, 3)
let survivor: ProcessHost
let gone: readonly ProcessHost[]
let written: readonly string[] = []

beforeAll(async () => {
  await cluster.form()
  const leader = await cluster.leader()
  // A follower is chosen as the survivor because it is the harder case: it may not know that its
  // last entries were committed.
  survivor = cluster.hosts.find((host) => host !== leader) ?? cluster.host(1)
  gone = cluster.hosts.filter((host) => host !== survivor)
})

afterAll(() => cluster.close())

async function write(host: ProcessHost, name: string): Promise<void> {
  await cluster.createConfig(host, name)
  written = [...written, name].sort()
}

test('without a quorum, info, ping and stale reads work, and errors of writes name the missing managers', async () => {
  for (let count = 1; count <= 5; count++) await write(survivor, `before-${count}`)
  for (const host of gone) await cluster.end(host, 'SIGKILL')

  expect((await cluster.ask(survivor, 'GET', '/_ping')).status).toBe(200)
  expect(await cluster.info(survivor)).toMatchObject({ LocalNodeState: 'active' })
  expect(await cluster.listConfigs(survivor, 'stale')).toEqual(expect.arrayContaining(['before-4']))
  const ls = { ...survivor, netns: '', metrics: '', flags: [] }
  expect(await mustTsswarm(ls, '--consistency', 'stale', 'config', 'ls')).toContain('before-4')

  // The survivor can win an election between the two deaths. A write that it accepts before it
  // steps down has an unknown outcome.
  await expect
    .poll(() => mustTsswarm(ls, '--consistency', 'stale', 'node', 'ls'))
    .not.toContain('Leader')

  // Both requests wait for a leader until their deadline.
  const [answer, read] = await Promise.all([
    cluster.ask(survivor, 'POST', '/configs/create', { Name: 'x', Data: '' }),
    cluster.ask(survivor, 'GET', '/configs'),
  ])
  expect(answer.status).toBe(503)
  expect(messageOf(answer.body)).toContain('The swarm does not have a leader')
  expect(messageOf(answer.body)).toContain('--force-new-cluster')
  expect({ status: read.status, message: messageOf(read.body) }).toMatchObject({
    status: 503,
    message: expect.stringContaining('consistency=stale'),
  })
})

test('one command makes a survivor a cluster of its own, with all acknowledged writes', async () => {
  const nodeId = String((await cluster.info(survivor))['NodeID'])

  const ls = { ...survivor, netns: '', metrics: '', flags: [] }
  expect(await mustTsswarm(ls, 'init', '--force-new-cluster')).toContain(nodeId)
  // The command returns only when the swarm works, so the first write needs no retry.
  await write(survivor, 'after-1')

  expect(await cluster.listConfigs(survivor)).toEqual(written)
  const nodes = await cluster.listNodes(survivor)
  expect(nodes).toHaveLength(3)
  expect(nodes.filter((node) => node.isManager)).toMatchObject([{ nodeId, isLeader: true }])
})

test('the survivor keeps its state over a restart', async () => {
  await cluster.end(survivor, 'SIGKILL')
  await cluster.start(survivor)

  await write(survivor, 'after-2')
  expect(await cluster.listConfigs(survivor)).toEqual(written)
})

test('returning members are excluded as managers, and their agents work', async () => {
  await Promise.all(gone.map((host) => cluster.start(host)))

  for (const host of gone) {
    await cluster.untilInfo(host, 'to be shut out', (info) => info['ControlAvailable'] === false)
    expect(String((await cluster.info(host))['Error'])).toContain('--rebuild')
    const answer = await cluster.ask(host, 'GET', '/nodes')
    expect(answer.status).toBe(503)
    expect(messageOf(answer.body)).toContain('--rebuild')
  }
  await cluster.untilNodes(survivor, 'three ready nodes, one of them a manager', (nodes) => {
    const ready = nodes.filter((node) => node.state === 'ready')
    return ready.length === 3 && nodes.filter((node) => node.isManager).length === 1
  })
  await write(survivor, 'after-3')
  expect(await cluster.listConfigs(survivor)).toEqual(written)
})

test('a returning member stays excluded over a restart, and joins again by a rebuild', async () => {
  const [first] = gone
  if (first === undefined) throw new Error('three managers')
  await cluster.end(first, 'SIGKILL')
  await cluster.start(first)
  expect(await cluster.info(first)).toMatchObject({ ControlAvailable: false })

  await cluster.end(first, 'SIGTERM')
  await cluster.start(first, '--rebuild')
  await cluster.untilManagers(survivor, 2)
  expect(await cluster.listConfigs(first)).toEqual(written)
})

test('a returning member joins again after an immediate demotion and promotion', async () => {
  const [, second] = gone
  if (second === undefined) throw new Error('three managers')
  const id = String((await cluster.info(second))['NodeID'])
  const ls = { ...survivor, netns: '', metrics: '', flags: [] }

  // The daemon is down during both commands, so it never receives the demotion.
  await cluster.end(second, 'SIGKILL')
  await mustTsswarm(ls, 'node', 'demote', id)
  await mustTsswarm(ls, 'node', 'promote', id)
  await cluster.start(second)

  await cluster.untilManagers(survivor, 3)
  for (const host of cluster.hosts) expect(await cluster.listConfigs(host)).toEqual(written)
})

test('force-new-cluster is refused while there is a quorum', async () => {
  const answer = await cluster.ask(survivor, 'POST', '/swarm/init', { ForceNewCluster: true })

  expect(answer.status).toBe(400)
  expect(messageOf(answer.body)).toContain('has a leader')
})

/**
 * Starts a follower on a copy of its log that lacks entries which it has acknowledged. Only the leader
 * that got them knows of them, so the story begins again if a busy machine has caused an election.
 */
async function startOldCopy(round = 1): Promise<{ old: ProcessHost; said: string }> {
  const leader = await cluster.leader(survivor)
  const old = cluster.hosts.find((host) => host !== leader) ?? cluster.host(1)
  // Back up `log.mark` too, which names the Raft log's newest record. Otherwise a mismatch with the
  // log would make the restore trivial to detect.
  const copied = ['raft', 'identity/log.mark']
  const copy = join(cluster.folder, `copy-${round}`)
  const copyAll = (from: string, to: string): void => {
    for (const name of copied) cpSync(join(from, name), join(to, name), { recursive: true })
  }
  const hasAll = async (): Promise<boolean> =>
    (await cluster.listConfigs(old, 'stale').catch(() => [])).length === written.length
  const countElections = (): number =>
    cluster.hosts.flatMap((host) => cluster.readLog(host).match(/became leader/g) ?? []).length
  await cluster.end(old, 'SIGTERM')
  copyAll(old.stateDirectory, copy)
  await cluster.start(old)
  const elections = countElections()
  for (let count = 1; count <= 5; count++) {
    await write(old, `copied-${round}-${count}`)
    await waitFor('the write on the follower', WAIT_MS, async () => (await hasAll()) || undefined)
  }
  await cluster.end(old, 'SIGKILL')
  rmSync(join(old.stateDirectory, 'raft'), { recursive: true })
  copyAll(copy, old.stateDirectory)

  const logged = cluster.readLog(old).length
  cluster.spawn(old)
  await waitFor(
    `${old.name} to end or to catch up`,
    WAIT_MS,
    async () => old.exitCode !== undefined || (await hasAll()) || undefined,
  )
  if (old.exitCode !== undefined) return { old, said: cluster.readLog(old).slice(logged) }
  expect(countElections()).toBeGreaterThan(elections)
  await cluster.untilManagers(survivor, 3)
  return startOldCopy(round + 1)
}

test('a manager with an old copy of its directory refuses to start and names the remedy', async () => {
  const { old, said } = await startOldCopy()

  expect(old.exitCode).not.toBe(0)
  expect(said).toContain('reverted to an older copy')
  expect(said).toContain('--rebuild')
  expect(said).not.toContain('assertion')

  await cluster.start(old, '--rebuild')
  await cluster.untilManagers(old, 3)
  expect(await cluster.listConfigs(old)).toEqual(written)
})

test('managers that never return can be removed', async () => {
  for (const host of gone) await cluster.end(host, 'SIGKILL')
  const ls = { ...survivor, netns: '', metrics: '', flags: [] }
  // The surviving manager refuses `force-new-cluster` until it notices that it has no leader, so
  // the command is retried.
  await waitFor('force-new-cluster', WAIT_MS, () =>
    mustTsswarm(ls, 'init', '--force-new-cluster').catch(() => undefined),
  )

  const nodes = await cluster.listNodes(survivor)
  for (const { nodeId } of nodes.filter((node) => !node.isManager)) {
    await mustTsswarm(ls, 'node', 'demote', nodeId)
    await mustTsswarm(ls, 'node', 'rm', '--force', nodeId)
  }
  expect(await cluster.listNodes(survivor)).toMatchObject([{ isLeader: true, isManager: true }])
  expect(await cluster.listConfigs(survivor)).toEqual(written)
})

test('a former only manager stops leading when it is reconnected to its restored swarm', async () => {
  const [spare = survivor] = gone
  const file = join(cluster.folder, 'swarm.backup')
  const run = async (host: ProcessHost, ...args: readonly string[]): Promise<void> => {
    const { exitCode, stderr } = await tsswarm(host, args, { TSSWARM_BACKUP_PASSWORD: 'password' })
    expect(exitCode, stderr).toBe(0)
  }
  await run(survivor, 'backup', 'create', file)
  for (const name of ['raft', 'identity'])
    rmSync(join(spare.stateDirectory, name), { recursive: true })
  await cluster.start(spare)
  await run(spare, 'backup', 'restore', file, '--survivor', '*', '--yes')

  await run(survivor, 'swarm', 'reconnect', spare.address)

  await cluster.untilInfo(survivor, 'to be shut out', (info) => info['ControlAvailable'] === false)
  await cluster.untilNodes(
    spare,
    'two ready nodes',
    (nodes) => nodes.filter((node) => node.state === 'ready').length === 2,
  )
  expect(await cluster.listConfigs(spare)).toEqual(written)
})
