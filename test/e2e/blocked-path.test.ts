/**
 * Tests a firewall that blocks the overlay traffic to one of two nodes, while the managers still
 * hear from both. One node's packets are lost on the way out, and the other's on the way back. Each
 * node must notice this by itself and use its own task. On a macvlan network, the link is cut.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Cluster, IMAGE, joinTokens, openCluster, placesOf, untilAllOpen } from './cluster.ts'
import { ip, outputIn } from './namespaces.ts'
import {
  blockInput,
  listAnswering,
  listLateFailures,
  publishWeb,
  slowDownHeartbeats,
} from './skipped-nodes.ts'

const PAIR = { hosts: 2, managers: 0, strangers: 2 }

// The tests mostly wait, so each kind of network has its own swarm and they run at the same time.
let clusters: readonly Cluster[] = []
let ipv4: Cluster
let ipv6: Cluster
let encrypted: Cluster
let macvlan: Cluster

beforeAll(async () => {
  const opened = await untilAllOpen([
    openCluster(35, PAIR),
    openCluster(38, PAIR),
    openCluster(39, PAIR),
    openCluster(40, PAIR),
  ])
  clusters = opened
  ;[ipv4, ipv6, encrypted, macvlan] = opened
  await Promise.all([
    useVxlan(ipv4, 4),
    useVxlan(ipv6, 6),
    useWireGuard(encrypted),
    useMacvlan(macvlan),
  ])
})

afterAll(() => {
  for (const cluster of clusters) cluster.close()
})

/** Forms a swarm of two hosts that uses IPv4 or IPv6 addresses on its data path. */
async function formPair(cluster: Cluster, family: 4 | 6): Promise<void> {
  const [first, second] = [cluster.host(1), cluster.host(2)]
  const addressOf = (host: Host): string => {
    if (family === 4) return host.address
    const address = `fd00:35::${cluster.hosts.indexOf(host) + 1}`
    ip('-n', host.netns, 'address', 'add', `${address}/64`, 'dev', 'eth0', 'nodad')
    return address
  }
  await cluster.call(first, 'POST', '/swarm/init', { DataPathAddr: addressOf(first) })
  await slowDownHeartbeats(cluster)
  await cluster.call(second, 'POST', '/swarm/join', {
    RemoteAddrs: [first.address],
    DataPathAddr: addressOf(second),
    JoinToken: (await joinTokens(cluster, first)).worker,
  })
  await cluster.untilReady(first, 2)
}

async function useVxlan(cluster: Cluster, family: 4 | 6): Promise<void> {
  await formPair(cluster, family)
  await publishWeb(cluster)
  // The probes must work even if no ICMP error gets through.
  blockInput(
    cluster.host(1),
    `${family === 4 ? 'icmp' : 'icmpv6'} type destination-unreachable drop`,
  )
}

async function useWireGuard(cluster: Cluster): Promise<void> {
  await formPair(cluster, 4)
  const first = cluster.host(1)
  await cluster.call(first, 'DELETE', '/networks/ingress')
  await mustTsswarm(first, 'network', 'create', '--ingress', '--opt', 'encrypted', 'ingress')
  await publishWeb(cluster)
}

/** Returns the host's address without its last number. */
function prefixOf({ address }: Host): string {
  return address.replace(/\d+$/, '')
}

async function useMacvlan(cluster: Cluster): Promise<void> {
  await formPair(cluster, 4)
  const first = cluster.host(1)
  const prefix = prefixOf(first)
  for (const [at, host] of cluster.hosts.entries()) {
    const range = ['--subnet', `${prefix}0/24`, '--ip-range', `${prefix}${64 + 32 * at}/27`]
    await mustTsswarm(
      host,
      'network',
      'create',
      '--config-only',
      ...range,
      '-o',
      'parent=eth0',
      'own',
    )
  }
  const lan = ['-d', 'macvlan', '--scope', 'swarm', '--config-from', 'own', 'lan']
  await mustTsswarm(first, 'network', 'create', ...lan)
  const web = ['--name', 'web', '--mode', 'global', '--network', 'lan', IMAGE]
  await mustTsswarm(first, 'service', 'create', '--detach', ...web)
  await cluster.untilRunning(first, 'web', 2)
}

async function expectBothToSkip(cluster: Cluster, rule: string): Promise<void> {
  const unblock = blockInput(cluster.host(2), rule)
  const failures = await Promise.all(cluster.hosts.map((host) => listLateFailures(cluster, host)))
  unblock()

  expect(failures, rule).toEqual([[], []])
  for (const host of cluster.hosts) expect(await listAnswering(host, 2)).toHaveLength(2)
}

test.concurrent('with VXLAN over IPv4, both nodes skip each other during a drop or a reject, and not afterward', async () => {
  for (const verdict of ['drop', 'reject'])
    await expectBothToSkip(ipv4, `meta nfproto ipv4 udp dport 4789 ${verdict}`)
})

test.concurrent('with VXLAN over IPv6, both nodes skip each other during a block, and not afterward', () =>
  expectBothToSkip(ipv6, 'meta nfproto ipv6 udp dport 4789 drop'))

test.concurrent('with WireGuard, both nodes skip each other during a block, and not afterward', () =>
  expectBothToSkip(encrypted, 'udp dport 51820-51821 drop'))

test.concurrent('on a macvlan network, a name omits the task of a silent host that still counts as ready', async ({
  expect,
}) => {
  const [first, second] = [macvlan.host(1), macvlan.host(2)]
  const asker = (await placesOf(macvlan, first, 'web')).find(({ host }) => host === first)
  const lookUp = (): readonly string[] =>
    outputIn(asker?.namespace ?? '', 'busybox', 'nslookup', '-type=a', 'web.', '127.0.0.11')
      .split('\n')
      .filter((line) => line.includes(prefixOf(first)))
  await expect.poll(lookUp).toHaveLength(2)
  // A host is skipped only if it has answered a probe. The answer is an ICMP error.
  const countAnswers = (): number =>
    Number(/\d+/.exec(outputIn(first.netns, 'nstat', '-asz', 'IcmpInDestUnreachs'))?.[0])
  const answers = countAnswers()
  await expect.poll(countAnswers).toBeGreaterThan(answers)

  macvlan.setLink(second, false)

  await expect.poll(lookUp).toHaveLength(1)
  expect(await macvlan.nodeOf(first, second)).toMatchObject({ state: 'ready' })
})

/** Returns the ids of the host's probing processes. */
function listWorkers({ stateDirectory }: Host): readonly string[] {
  const { probeSocket } = openHostPaths(stateDirectory)
  return readdirSync('/proc').filter((pid) => {
    try {
      const [, program, socket] = readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0')
      return program?.includes('wireguard-probe-worker') === true && socket === probeSocket
    } catch {
      // This entry is not a process, or the process has just ended.
      return false
    }
  })
}

test('WireGuard’s probing process is replaced after a crash, and ends with its daemon', async () => {
  const second = encrypted.host(2)
  const crashed = defined(listWorkers(second)[0], 'the host has a probing process')
  process.kill(Number(crashed), 'SIGKILL')

  await expect.poll(() => listWorkers(second).filter((pid) => pid !== crashed)).toHaveLength(1)
  await encrypted.end(second, 'SIGKILL')
  await expect.poll(() => listWorkers(second)).toEqual([])
})
