/** Tests the words and the fixes for the faults of nodes and of the network between them. */
import { expect, test } from 'vitest'
import { emptyLostPath } from '../../proto/gen/container-streams.ts'
import type { Node } from '../../proto/gen/objects.ts'
import {
  cluster,
  network,
  node,
  type Part,
  service,
  storeWith,
  task,
  type World,
} from '../../test/build.ts'
import { HEALTHY_HOST, listNow, summarize } from '../../test/problems.ts'
import { newPatientRunner } from '../../test/runner.ts'
import { formatFull } from '../model/networks.ts'
import type { Host } from './facts.ts'

type Scene = World & {
  readonly hosts?: Readonly<Record<string, Partial<Host>>>
  readonly parts?: Readonly<Record<string, Part<Node>>>
}

const LED = { hasLeader: true, faults: [], unreachedIds: [] }
const BARRIER = { family: 'inet', table: 'fw', chain: 'in', links: 'ts-*' }
const to = (number: number, more = {}) => ({ ...emptyLostPath, addr: `10.0.0.${number}`, ...more })
const misses = (...unreachedIds: string[]) => ({
  raft: { hasLeader: true, faults: [], unreachedIds },
})
const DISK = { stateDirectory: '/s', freeBytes: 0, totalBytes: 9, freeInodes: 0, totalInodes: 0 }
const failing = (isOfHost: boolean, hasAnswered: boolean) => ({
  nameServers: [{ addresses: ['192.0.2.53'], isOfHost, hasAnswered }],
})
const DNS_USER = service({
  id: 'web',
  spec: {
    task: { container: { dns: { nameservers: ['192.0.2.53'] } } },
    mode: { kind: 'replicated', replicated: { replicas: 0 } },
  },
})

/** Returns the list of h1, which is one of three managers. */
function judge({ hosts = {}, parts = {}, ...world }: Scene): readonly string[] {
  const ids = ['h1', 'h2', 'h3']
  const nodes = ids.map((id, at) =>
    node({
      id,
      spec: { role: 'manager' },
      member: { nodeId: id, raftAddr: `10.0.0.${at + 1}:7946` },
      status: { state: 'ready', addr: `10.0.0.${at + 1}`, ...parts[id]?.status },
      description: { hostname: id, ...parts[id]?.description },
    }),
  )
  const reports = {
    nodeId: 'h1',
    raft: hosts['h1']?.raft ?? LED,
    hosts: new Map(ids.map((id) => [id, { ...HEALTHY_HOST, raft: LED, ...hosts[id] }])),
  }
  return listNow(storeWith({ ...world, nodes }).view(), 0, { reports }).map(
    (each) => `${summarize(each)} | ${each.fix}`,
  )
}

test.each<readonly [string, Scene, RegExp]>([
  [
    'a blocked Raft port',
    { hosts: { h1: misses('h3'), h2: misses('h3') } },
    /^problem h3: its Raft port 7946 cannot be reached from h1, h2 \| open TCP port 7946 /,
  ],
  [
    'the rule that blocks it, as seen by the manager that is cut off',
    {
      hosts: {
        h1: {
          raft: { hasLeader: false, faults: [], unreachedIds: [] },
          barriers: [{ ...BARRIER, traffic: 'raft', port: 7_946 }],
        },
        h2: misses('h1'),
      },
    },
    /^problem h1: its Raft .* nft insert rule inet fw in tcp dport 7946 accept;/,
  ],
  [
    'a manager that cannot connect to the others',
    { hosts: { h2: misses('h1', 'h3') } },
    /^problem h2: it cannot reach the Raft port 7946 of h1, h3 /,
  ],
  [
    'a dead manager',
    { hosts: { h1: { ...misses('h3'), lostPaths: [to(3)] }, h3: { isAlive: false } } },
    /^problem node h3 is an unreachable manager \| start its daemon/,
  ],
  [
    'a lost quorum',
    {
      hosts: {
        h1: { raft: { hasLeader: false, faults: [], unreachedIds: ['h2', 'h3'] } },
        h2: { isAlive: false },
        h3: { isAlive: false },
      },
    },
    /no leader.*h2, h3 do not answer, and a quorum needs 2 \| start the daemon of h2 or h3;.*--force-new-cluster$/,
  ],
  [
    'a manager that is down',
    { parts: { h2: { status: { state: 'down' } } }, hosts: { h1: { lostPaths: [to(2)] } } },
    /^problem node h2 is down .*tsswarm node demote h2 && tsswarm node rm --force h2$/,
  ],
  [
    'lost overlay packets',
    { hosts: { h1: { lostPaths: [to(2)] }, h3: { lostPaths: [to(2)] } } },
    /^problem h2: .* do not reach h1, h3.*open UDP port 4789 between 10.0.0.2 and 10.0.0.1, 10.0.0.3/,
  ],
  [
    'lost encrypted packets',
    {
      parts: {
        h2: { description: { pathKeys: [{ publicKey: '', port: 51_821, generation: 1 }] } },
      },
      hosts: { h1: { lostPaths: [to(2, { isEncrypted: true })] } },
    },
    /^problem h2: encrypted .* open UDP port 51821 /,
  ],
  [
    'a firewall that drops everything',
    {
      hosts: {
        h1: { lostPaths: [to(2)] },
        h2: {
          barriers: (['tunnel', 'names'] as const).map((traffic) => ({
            ...BARRIER,
            traffic,
            port: 4_789,
          })),
        },
      },
    },
    /^problem h2: chain in .* nft insert rule inet fw in udp dport 4789 accept;/,
  ],
  [
    'a small MTU',
    { hosts: { h1: { lostPaths: [to(2, { largest: 1_350, mtu: 1_450 })] } } },
    /more than 1350 bytes .* to 1500, or recreate the networks with --opt com.docker.network.driver.mtu=1350$/,
  ],
  [
    'a hung containerd',
    { hosts: { h2: { silentRuntime: { pid: 77, socket: '' } } } },
    /^problem h2: containerd does not answer.* kill -KILL 77;/,
  ],
  [
    'a hung external containerd',
    { hosts: { h2: { silentRuntime: { pid: 0, socket: 'unix:///c' } } } },
    /unix:\/\/\/c .* systemctl restart containerd/,
  ],
  [
    'a nearly full disk',
    { hosts: { h2: { disk: DISK } } },
    /^problem h2: the disk of \/s is nearly/,
  ],
  [
    'a full disk',
    { parts: { h2: { description: { diskFull: true } } }, hosts: { h2: { disk: DISK } } },
    /^problem h2: the disk of \/s is full: no task can start there/,
  ],
  [
    'a wrong clock on this manager',
    { hosts: { h2: { aheadMs: 9_000 }, h3: { aheadMs: 9_000 } } },
    /^problem h1: the clock is 9 s behind/,
  ],
  [
    'a warning on two nodes',
    {
      parts: {
        h1: { description: { warnings: ['old'] } },
        h3: { description: { warnings: ['old'] } },
      },
    },
    /^warning h1, h3: old /,
  ],
  [
    "a service's name server",
    { services: [DNS_USER], hosts: { h1: failing(false, false), h2: failing(false, false) } },
    /^problem the name server 192.0.2.53 does not .* --dns-rm 192.0.2.53 web$/,
  ],
  [
    "a host's name server",
    { hosts: { h2: failing(true, true) } },
    /^problem .* tasks on h2 cannot/,
  ],
  ['a host that has never had one', { hosts: { h2: failing(true, false) } }, /^warning the name/],
  [
    'a network without addresses',
    { networks: [network({ id: 'front', error: 'no subnet is free' })] },
    /^problem network front has no addresses: no subnet is free /,
  ],
])('%s is one entry', (_, scene, expected) => {
  expect(judge(scene)).toEqual([expect.stringMatching(expected)])
})

test('tasks that wait for an address are a warning', () => {
  const full = network({ spec: { annotations: { name: 'front' } } })
  const tasks = [task({ status: { state: 'new', error: formatFull(full) } })]

  expect(judge({ networks: [full], tasks })).toContainEqual(
    expect.stringMatching(/^warning .*short of addresses.*network create --subnet/),
  )
})

test.each<readonly [string, Scene, RegExp]>([
  [
    'a public address',
    {
      clusters: [cluster()],
      networks: [network()],
      parts: { h2: { status: { addr: '203.0.113.2' } } },
    },
    /^warning h2: .* unencrypted.*swarm update --encrypt-networks/,
  ],
  [
    'a missing WireGuard',
    {
      clusters: [cluster({ spec: { encryptsNetworks: true } })],
      parts: { h2: { description: { plugins: [{ type: 'Network', name: 'overlay' }] } } },
    },
    /^problem .*h2.*: WireGuard is missing/,
  ],
  [
    'a pending reboot',
    { parts: { h1: { description: { outdated: ['system'] } } } },
    /^warning h1: a reboot is pending.*machine reboot --all --if-required$/,
  ],
  [
    'an old containerd',
    { parts: { h1: { description: { outdated: ['containerd'] } } } },
    /^warning h1: an outdated containerd runs/,
  ],
])('%s is reported with its fix', (_, scene, expected) => {
  expect(judge(scene)).toEqual([expect.stringMatching(expected)])
})

test('a healthy swarm, and a name server that no service uses any more, are no problem', () => {
  expect([...judge({}), ...judge({ hosts: { h1: failing(false, true) } })]).toEqual([])
})

test('an object that a search cannot handle does not hide the other problems', () => {
  const view = storeWith({ nodes: [node({ status: { state: 'down' } })] }).view()
  const list = (): never => {
    throw new Error('broken')
  }

  const runner = newPatientRunner(() => view)
  const search = () => {
    const reports = {
      nodeId: 'h1',
      raft: { ...LED, faults: runner.listFaults() },
      hosts: new Map(),
    }
    return runner.run('problems', () =>
      listNow({ ...view, tokens: { ...view.tokens, list } }, 0, { reports }),
    )
  }
  search()

  expect(search()?.map(summarize)).toEqual(
    expect.arrayContaining([
      expect.stringContaining('is down'),
      expect.stringMatching(/bug.*broken/),
    ]),
  )
})
