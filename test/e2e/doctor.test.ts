/**
 * Tests the list of problems and `tsswarm doctor` on three managers. A healthy cluster has no problem.
 * Each planted fault is one entry and one notification, and its fix works as printed. Faults that do
 * not depend on each other are planted together, to save time.
 */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { readText } from '../../lib/io/read-text.ts'
import { findContainerdPid } from '../../node/keeper/containerd.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { findKeeperPid } from '../../node/keeper/launch.ts'
import type { Cluster } from './cluster.ts'
import { ip, outputIn } from './namespaces.ts'
import { block, type FaultName, FaultySwarm, SERVICE_FAULTS } from './planted-faults.ts'
import type { Entry, ProblemObserver } from './problem-list.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 90_000
let swarm: FaultySwarm
let cluster: Cluster
let observer: ProblemObserver
let first: Host
let second: Host
let third: Host
/** Cleanup functions that undo a test's changes. */
const repairs: (() => void)[] = []

beforeAll(async () => {
  swarm = await FaultySwarm.open(31)
  cluster = swarm.cluster
  observer = swarm.observer
  first = cluster.host(1)
  second = cluster.host(2)
  third = cluster.host(3)
}, 180_000)

/**
 * Plants the faults, and waits until the list has exactly them and the `known` ones, and until each new
 * one has caused one message.
 */
async function plant<K extends FaultName>(
  names: readonly K[],
  known: readonly FaultName[] = [],
): Promise<(name: K) => Entry> {
  for (const name of names) await swarm.faults[name].plant()
  const patterns = [...names, ...known].map((name) => swarm.faults[name].pattern)
  const entries = await observer.untilListed(patterns)
  await observer.expectOneMessageEach(entries.slice(0, names.length))
  return (name) => defined(entries[names.indexOf(name)], 'each fault has an entry')
}

async function repair<K extends FaultName>(
  names: readonly K[],
  get: (name: K) => Entry,
): Promise<void> {
  await Promise.all(names.map((name) => swarm.faults[name].repair(get(name))))
}

afterEach(() => {
  for (const undo of repairs.splice(0)) undo()
})

afterAll(() => swarm?.close())

test('a healthy cluster has no problem, and `doctor` knows whether its processes come first', async () => {
  const { exitCode, stdout } = await tsswarm(first, ['doctor'])

  expect(stdout).toContain('3 nodes, no problem')
  expect(exitCode).toBe(0)
  expect(await observer.list()).toEqual([])
  const paths = openHostPaths(first.stateDirectory)
  const pids = [first.pid, findKeeperPid(paths), findContainerdPid(paths)]
  const cgroups = pids.map((pid) => /:cpu(?:,cpuacct)?:(.*)/.exec(readText(`/proc/${pid}/cgroup`)))
  // Only with cgroup v1 does a daemon without the systemd units get a cgroup of its own.
  const isAhead = /:cpu(?:,cpuacct)?:\/$/m.test(readText('/proc/self/cgroup'))
  expect(cgroups.map((found) => found?.[1] === '/tsswarmd')).toEqual(Array(3).fill(isAhead))
  expect(/containers that use all (?:processor time|memory)/.test(stdout)).toBe(!isAhead)
}, 120_000)

test('a small MTU, a dead name server, a taken port and ten broken services', async () => {
  const names = ['mtu', ...SERVICE_FAULTS] as const

  const get = await plant(names)
  const listed = await observer.list()
  const { exitCode, stdout } = await tsswarm(first, ['doctor'])

  expect(listed.slice(0, 3).map(({ key }) => key)).toEqual(
    (['mtu', 'asker', 'taken'] as const).map((name) => get(name).key),
  )
  expect(get('taken').text).toContain(`(pid ${swarm.holder?.pid})`)
  expect(exitCode).toBe(1)
  expect(stdout).toMatch(
    /^h2 \(manager\)\n.*\n {2}PROBLEM {2}network: packets of more than 135[04] /,
  )
  expect(stdout).toMatch(/--opt com.docker.network.driver.mtu=135[04]/)
  for (const name of ['asker', 'taken', 'hog', 'trainer'] as const)
    expect(stdout).toContain(get(name).fix)
  expect(stdout).toContain('3 nodes, 13 problems')
  // Each manager keeps its own list, so this one may be a few seconds behind.
  await expect.poll(() => cluster.metric(second, 'tsswarm_problems'), { timeout: WAIT_MS }).toBe(13)

  await repair(names, get)
  // No update has ended this loop, so it would stay listed for another 30 s.
  await cluster.call(first, 'DELETE', '/services/mounter')
  await observer.untilListed([])
  await cluster.scale(first, 'asker', 0)
  await observer.runFix(get('asker'), 'tsswarm service update')
  for (const name of [
    'taken',
    'hog',
    'sick',
    'greedy',
    'puller',
    'trainer',
    'shop',
    'typo',
    'asker',
  ])
    await cluster.call(first, 'DELETE', `/services/${name}`)
}, 600_000)

test('blocked overlay and Raft ports, a hung containerd, a full disk and a wrong clock', async () => {
  const names = ['overlay', 'raft', 'runtime', 'disk', 'clock'] as const

  const get = await plant(names)
  const { stdout } = await tsswarm(first, ['doctor'])
  const listKeys = async (host: Host) => (await observer.list(host)).map(({ key }) => key).sort()

  expect((await observer.list()).slice(2).map(({ key }) => key)).toEqual(
    (['runtime', 'disk', 'clock'] as const).map((name) => get(name).key),
  )
  // The manager that is cut off has no leader, but it knows why.
  await expect.poll(() => listKeys(third)).toEqual(await listKeys(first))
  expect(stdout).toContain('PROBLEM  firewall: its Raft port 7946')
  expect(stdout).toContain('PROBLEM  runtime: containerd does not answer')
  expect(stdout).toMatch(/^3 nodes, 5 problems$/m)

  await repair(names, get)
  await observer.untilListed([])
}, 600_000)

test('a dead daemon with its consequences, and then a lost quorum', async () => {
  await plant(['node'])

  await expect
    .poll(async () => (await observer.list())[0]?.consequences, { timeout: WAIT_MS })
    .toContain('"pinned" has 0 of 1 tasks running')
  const { stdout } = await tsswarm(first, ['doctor'])
  expect(stdout).toMatch(/^h3 \(manager\)\n {2}PROBLEM {2}node: is down/)
  expect(stdout).toMatch(/^ {2}follows {2}"pinned" has 0 of 1 tasks running/m)
  expect(stdout).toContain('3 nodes, 1 problem')

  const get = await plant(['quorum'], ['node'])

  expect((await observer.list())[0]?.key).toBe('quorum')
  expect((await tsswarm(first, ['doctor'])).stdout).toMatch(/^swarm\n {2}PROBLEM {2}quorum: /)
  await repair(['quorum'], get)
  await cluster.insist(first, 'DELETE', '/services/pinned')
  await cluster.untilRunning(first, 'web', 3)
  await observer.untilListed([])
  await observer.expectOneMessageEach([])
}, 600_000)

test('blocked VXLAN between two hosts is reported with the port to open', async () => {
  const logged = cluster.readLog(first).length
  block(second, `ip saddr ${first.address} udp dport 4789 drop`)
  repairs.push(() => void outputIn(second.netns, 'nft', 'delete', 'table', 'inet', 'block'))
  await cluster.untilLogged(first, 'new connections skip nodes', logged)

  const { exitCode, stdout } = await tsswarm(first, ['doctor'])

  expect(exitCode).toBe(1)
  // A host that skips an unreachable node does not have an outdated table.
  expect(stdout).not.toContain('virtual IP')
  expect(stdout).toContain(`open UDP port 4789 between ${first.address} and ${second.address}`)
  expect(stdout).not.toContain(`do not reach ${cluster.host(3).name}`)
}, 120_000)

test('subnets avoid a route that a host has just got, and an explicit one that overlaps is reported', async () => {
  const subnetOf = (name: string): Promise<string> =>
    mustTsswarm(first, 'network', 'inspect', '-f', '{{(index .IPAM.Config 0).Subnet}}', name)
  ip('-n', second.netns, 'route', 'add', '10.0.0.0/16', 'via', first.address)
  repairs.push(() => void ip('-n', second.netns, 'route', 'delete', '10.0.0.0/16'))

  await mustTsswarm(first, 'network', 'create', 'chosen')
  const given = await tsswarm(first, ['network', 'create', '--subnet', '10.0.7.0/24', 'given'])
  const { exitCode, stdout } = await tsswarm(first, ['doctor'])

  expect(await subnetOf('chosen')).toBe('10.1.0.0/24\n')
  expect(await subnetOf('given')).toBe('10.0.7.0/24\n')
  expect(given.stderr).toContain(`10.0.0.0/16 (${second.name})`)
  expect(stdout).toMatch(/warning +subnets: networks .*"given" \(10\.0\.7\.0\/24\)/)
  expect(exitCode).toBe(0)
  await mustTsswarm(first, 'network', 'rm', 'chosen', 'given')
}, 120_000)

test('a deleted neighbour entry is reported by doctor and by inspect', async () => {
  const { hash } = openHostPaths(second.stateDirectory)
  // Finds the namespace of the test's overlay network, skipping the temporary network that `tsswarm
  // doctor` creates for its own checks.
  const segment = ip('netns').match(new RegExp(`ts-${hash}-net-(?!doctor)\\S+`, 'g')) ?? []
  // The test deletes the neighbour entries repeatedly, because the node restores them every ten
  // seconds.
  const deleteAll = (): void => {
    for (const name of segment)
      ip('-n', name, 'neighbour', 'flush', 'dev', 'vx0', 'nud', 'permanent')
  }
  const untilNamed = (...args: readonly string[]): Promise<string> =>
    waitFor('the entry to be named', WAIT_MS, async () => {
      deleteAll()
      const { stdout } = await tsswarm(first, args)
      return stdout.includes('the kernel lacks endpoint') ? stdout : undefined
    })

  expect(await untilNamed('doctor')).toContain('network "front"')
  const shown = await untilNamed('network', 'inspect', '--verbose', '--pretty', 'front')
  expect(shown).toMatch(new RegExp(`^${second.name} +different`, 'm'))
}, 240_000)

test('the ingress network of a new swarm avoids a route of its first node, which init reports', async () => {
  await mustTsswarm(third, 'leave', '--force')
  ip('-n', third.netns, 'route', 'add', '10.0.0.0/16', 'via', first.address)

  const { exitCode, stderr } = await tsswarm(third, ['init'])

  expect(exitCode).toBe(0)
  expect(stderr).toContain('so the ingress network uses 10.1.0.0/24')
  expect(stderr).toContain('--default-addr-pool')
  const format = '{{(index .IPAM.Config 0).Subnet}}'
  expect(await mustTsswarm(third, 'network', 'inspect', '-f', format, 'ingress')).toBe(
    '10.1.0.0/24\n',
  )
}, 120_000)
