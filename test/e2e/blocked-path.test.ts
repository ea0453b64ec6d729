/**
 * Tests a firewall that blocks the overlay traffic to one of two nodes, while the managers still
 * hear from both. One node's packets are lost on the way out, and the other's on the way back. Each
 * node must notice this by itself and use its own task. On a macvlan network, the link is cut.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Host, mustTsswarm, sleep } from '../../deploy/quickstart/cluster.ts'
import { defined } from '../../lib/assert.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'
import { type Cluster, IMAGE, joinTokens, openCluster, placesOf } from './cluster.ts'
import { ip, outputIn } from './namespaces.ts'
import {
  blockInput,
  HARM_MS,
  listAnswering,
  listLateFailures,
  publishWeb,
} from './skipped-nodes.ts'

/** Starts a swarm of two hosts that uses IPv4 or IPv6 addresses on its data path. */
async function openPair(family: 4 | 6): Promise<Cluster> {
  const cluster = await openCluster(35, { hosts: 2, managers: 0, strangers: 2 })
  const [first, second] = [cluster.host(1), cluster.host(2)]
  const addressOf = (host: Host): string => {
    if (family === 4) return host.address
    const address = `fd00:35::${cluster.hosts.indexOf(host) + 1}`
    ip('-n', host.netns, 'address', 'add', `${address}/64`, 'dev', 'eth0', 'nodad')
    return address
  }
  await cluster.call(first, 'POST', '/swarm/init', { DataPathAddr: addressOf(first) })
  await cluster.call(second, 'POST', '/swarm/join', {
    RemoteAddrs: [first.address],
    DataPathAddr: addressOf(second),
    JoinToken: (await joinTokens(cluster, first)).worker,
  })
  await cluster.untilReady(first, 2)
  return cluster
}

async function expectBothToSkip(cluster: Cluster, rule: string): Promise<void> {
  const unblock = blockInput(cluster.host(2), rule)
  const failures = await Promise.all(cluster.hosts.map(listLateFailures))
  unblock()

  expect(failures).toEqual([[], []])
  for (const host of cluster.hosts) expect(await listAnswering(host, 2)).toHaveLength(2)
}

describe.each([4, 6] as const)('VXLAN over IPv%i', (family) => {
  let cluster: Cluster

  beforeAll(async () => {
    cluster = await openPair(family)
    await publishWeb(cluster)
    // The probes must work even if no ICMP error gets through.
    blockInput(
      cluster.host(1),
      `${family === 4 ? 'icmp' : 'icmpv6'} type destination-unreachable drop`,
    )
  })

  afterAll(() => cluster?.close())

  test.each(family === 4 ? ['drop', 'reject'] : ['drop'])(
    'both nodes skip each other within two seconds of a block (%s), and not afterward',
    (verdict) => expectBothToSkip(cluster, `meta nfproto ipv${family} udp dport 4789 ${verdict}`),
  )
})

describe('WireGuard', () => {
  let cluster: Cluster

  /** Returns the ids of the host's probing processes. */
  const listWorkers = ({ stateDirectory }: Host): readonly string[] => {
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

  beforeAll(async () => {
    cluster = await openPair(4)
    const first = cluster.host(1)
    await cluster.call(first, 'DELETE', '/networks/ingress')
    await mustTsswarm(first, 'network', 'create', '--ingress', '--opt', 'encrypted', 'ingress')
    await publishWeb(cluster)
  })

  afterAll(() => cluster?.close())

  test('both nodes skip each other within two seconds of a block, and not afterward', () =>
    expectBothToSkip(cluster, 'udp dport 51820-51821 drop'))

  test('the probing process is replaced after a crash, and ends with its daemon', async () => {
    const second = cluster.host(2)
    const crashed = defined(listWorkers(second)[0], 'the host has a probing process')
    process.kill(Number(crashed), 'SIGKILL')

    await expect.poll(() => listWorkers(second).filter((pid) => pid !== crashed)).toHaveLength(1)
    await cluster.end(second, 'SIGKILL')
    await expect.poll(() => listWorkers(second)).toEqual([])
  })
})

test('on a macvlan network, a name omits the task of a silent host within two seconds', async () => {
  const cluster = await openPair(4)
  onTestFinished(() => cluster.close())
  const [first, second] = [cluster.host(1), cluster.host(2)]
  const prefix = first.address.replace(/\d+$/, '')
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
  const asker = (await placesOf(cluster, first, 'web')).find(({ host }) => host === first)
  const lookUp = (): readonly string[] =>
    outputIn(asker?.namespace ?? '', 'busybox', 'nslookup', '-type=a', 'web.', '127.0.0.11')
      .split('\n')
      .filter((line) => line.includes(prefix))
  await expect.poll(lookUp).toHaveLength(2)
  // A host is skipped only if it has answered a probe. The answer is an ICMP error.
  const countAnswers = (): number =>
    Number(/\d+/.exec(outputIn(first.netns, 'nstat', '-asz', 'IcmpInDestUnreachs'))?.[0])
  const answers = countAnswers()
  await expect.poll(countAnswers).toBeGreaterThan(answers)

  cluster.setLink(second, false)
  await sleep(HARM_MS)

  expect(lookUp()).toHaveLength(1)
})
