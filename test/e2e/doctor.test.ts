/**
 * Tests `tsswarm doctor`, the cluster diagnostics command, on three hosts. It must report nothing
 * for a healthy cluster, and must report each real problem along with a fix.
 */
import { spawn } from 'node:child_process'
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, tsswarm, waitFor } from '../../deploy/quickstart/cluster.ts'
import { netnsOf } from '../../deploy/quickstart/hosts.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { ip, outputIn } from './namespaces.ts'

const WAIT_MS = 90_000
const HTTPD = ['busybox', 'httpd', '-f', '-p']
/** The image's web server ignores SIGTERM, so a grace period would only delay the tests. */
const CREATE = ['service', 'create', '--detach', '--stop-grace-period', '0s']
let cluster: Cluster
let first: Host
let second: Host
/** Cleanup functions that undo a test's changes. */
const repairs: (() => void)[] = []

beforeAll(async () => {
  cluster = await openCluster(31, { hosts: 3, managers: 1 })
  first = cluster.host(1)
  second = cluster.host(2)
  await mustTsswarm(first, 'network', 'create', 'front')
  const flags = ['--name', 'web', '--mode', 'global', '--network', 'front']
  await mustTsswarm(first, ...CREATE, ...flags, IMAGE)
  await cluster.untilRunning(first, 'web', 3)
}, 180_000)

afterEach(() => {
  for (const repair of repairs.splice(0)) repair()
})

afterAll(() => cluster.close())

test('a healthy cluster has no problem', async () => {
  const { exitCode, stdout } = await tsswarm(first, ['doctor'])

  expect(stdout).toContain('3 nodes, no problem')
  expect(exitCode).toBe(0)
}, 120_000)

test('blocked VXLAN between two hosts is reported with the port to open', async () => {
  const rule = `ip saddr ${first.address} udp dport 4789 drop`
  const table = `table inet block { chain in { type filter hook input priority 0; ${rule}; }; }`
  const logged = cluster.readLog(first).length
  outputIn(second.netns, 'nft', table)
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

test('a published port in use by another program is reported until it is free', async () => {
  const holder = spawn('ip', ['netns', 'exec', second.netns, ...HTTPD, '8086'])
  repairs.push(() => holder.kill())
  const untilReported = (isReported: boolean): Promise<true> =>
    waitFor(`the report of the port: ${isReported}`, WAIT_MS, async () => {
      const { stdout } = await tsswarm(first, ['service', 'ls'])
      return stdout.includes(`(not open on ${second.name}: busybox`) === isReported || undefined
    })

  await mustTsswarm(first, ...CREATE, '--name', 'taken', '-p', '8086:80', IMAGE)

  await untilReported(true)
  const { exitCode, stdout } = await tsswarm(first, ['doctor'])
  expect(exitCode).toBe(1)
  expect(stdout).toContain(
    `port 8086/tcp is not open on this node: busybox (pid ${holder.pid}) uses it`,
  )
  holder.kill()
  await untilReported(false)
}, 120_000)

test('a stopped daemon is reported as one problem, with its consequences', async () => {
  const third = cluster.host(3)
  const pinned = ['--name', 'pinned', '--constraint', `node.hostname==${third.name}`]
  await mustTsswarm(first, ...CREATE, ...pinned, IMAGE)
  await cluster.untilRunning(first, 'pinned', 1)
  await cluster.end(third, 'SIGKILL')

  const stdout = await waitFor('the consequence for the service', WAIT_MS, async () => {
    const report = await tsswarm(first, ['doctor'])
    return report.stdout.includes('"pinned" has 0 of 1') ? report.stdout : undefined
  })

  expect(stdout).toMatch(new RegExp(`^${third.name} \\(worker\\)\n {2}PROBLEM {2}node: is down`))
  expect(stdout).toMatch(/^ {2}follows {2}"pinned" has 0 of 1 tasks running/m)
  expect(stdout).toContain('3 nodes, 1 problem')
  await cluster.start(third)
  await mustTsswarm(first, 'service', 'rm', 'pinned')
  await cluster.untilReady(first, 3)
}, 240_000)

test('a link with a smaller MTU between the hosts is found', async () => {
  const bridge = netnsOf(cluster.state.place.net, 'net')
  const setMtu = (mtu: string): void =>
    void ip('-n', bridge, 'link', 'set', second.name, 'mtu', mtu)
  setMtu('1400')
  repairs.push(() => setMtu('1500'))

  const { exitCode, stdout } = await tsswarm(first, ['doctor'])

  expect(exitCode).toBe(1)
  // The largest packet is 1,354 bytes: the link's MTU (1,400), minus the overlay header (50), plus
  // the 4 extra bytes that a bridge allows for a VLAN tag.
  expect(stdout).toContain(`packets of more than 1354 bytes do not reach ${first.name}`)
  expect(stdout).toContain('--opt com.docker.network.driver.mtu=1354')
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
  const third = cluster.host(3)
  await mustTsswarm(third, 'leave')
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
