/**
 * Tests how the host's network is configured for tasks and published ports. Covers the desired
 * state (the plan), the differences between two plans, and the commands that apply these
 * differences.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { publishedPort } from '../../test/build.ts'
import { findClosedLinks, formatClosedLinks, NONE_CLOSED } from './blocked-forwarding.ts'
import type { LinkChange, NetworkChange, SegmentLinkChange } from './change.ts'
import { formatChange, formatHostSides, formatMarks, formatTaskSide } from './commands/commands.ts'
import type { NetworkInput, NetworkPlan } from './desired-network.ts'
import { diffNetwork, type KnownNetwork, removeNetwork, toKnownNetwork } from './diff.ts'
import { planNetwork } from './plan.ts'
import type { PublishedPort } from './published.ts'
import type { TaskLink } from './task-link.ts'

const link = (taskId: string, last: number): TaskLink => ({
  taskId,
  address: `172.28.0.${last}`,
  mtu: 1_450,
  isConfined: false,
  networks: [],
})

const port = (number: number, protocol: 'tcp' | 'udp' = 'tcp') =>
  publishedPort({ protocol, publishedPort: number })

function plan(changes: Partial<NetworkInput> = {}): NetworkPlan {
  return planNetwork({
    hash: 'abc1234',
    pool: '172.28.0.0/20',
    links: [],
    ports: [],
    droppingFirewalls: [],
    closedLinks: NONE_CLOSED,
    segments: [],
    virtualIps: new Map(),
    ingressPorts: undefined,
    dnsPort: undefined,
    vxlanPort: 4_789,
    ...changes,
  })
}

/** The state of a kernel that has no tsswarm objects. */
const nothing: KnownNetwork = {
  ...toKnownNetwork(plan()),
  hostTable: '',
  gateway: '',
  last: undefined,
}

const kinds = (changes: readonly NetworkChange[]): readonly string[] =>
  changes.map((change) => change.kind)

test('a new host gets its gateway and its table before any link', () => {
  const changes = diffNetwork(nothing, plan({ links: [link('t1', 2)] }))

  expect(kinds(changes)).toEqual(['set-gateway', 'set-table', 'set-host-timeout', 'add-link'])
})

test('an applied plan needs no changes, whatever the order of its parts', () => {
  const parts = { links: [link('t1', 2), link('t2', 3)], ports: [port(80), port(53, 'udp')] }
  const turned = { links: parts.links.toReversed(), ports: parts.ports.toReversed() }

  const changes = diffNetwork(toKnownNetwork(plan(parts)), plan(turned))

  expect(changes).toEqual([])
})

test('applying the changes one by one leads from any set of links to any other', async () => {
  const sets = fc.uniqueArray(fc.integer({ min: 2, max: 9 }), { maxLength: 8 })
  await fc.assert(
    fc.property(sets, sets, (before, after) => {
      const links = before.map((last) => link(`t${last}`, last))
      const wanted = after.map((last) => link(`t${last}`, last))
      const present = new Set(links.map((each) => each.taskId))

      for (const change of diffNetwork(toKnownNetwork(plan({ links })), plan({ links: wanted }))) {
        if (change.kind === 'remove-link') present.delete(change.namespace.slice(-2))
        if (change.kind === 'add-link') present.add(change.taskId)
      }

      expect([...present].sort()).toEqual(wanted.map((each) => each.taskId).sort())
    }),
  )
})

test('an address passes from one task to another: removed before it is added', () => {
  const before = { links: [link('old', 2)] }

  const changes = diffNetwork(toKnownNetwork(plan(before)), plan({ links: [link('new', 2)] }))

  expect(changes).toMatchObject([
    { kind: 'remove-link', link: 'tsabc1234-2', namespace: 'ts-abc1234-old' },
    { kind: 'add-link', link: 'tsabc1234-2', namespace: 'ts-abc1234-new' },
  ])
})

test('a published port changes the table only; a UDP one flushes its entries', () => {
  const links = [link('t1', 2)]

  const changes = diffNetwork(
    toKnownNetwork(plan({ links })),
    plan({ links, ports: [port(8080), port(5353, 'udp')] }),
  )

  expect(changes).toMatchObject([
    { kind: 'set-table', table: 'tsswarm-abc1234' },
    { kind: 'flush-udp', publishedPort: 5353 },
  ])
})

test.each<[string, Partial<PublishedPort>, Partial<PublishedPort>, Partial<NetworkChange>[]]>([
  ['another task', {}, { backends: ['172.28.0.9'] }, [{ kind: 'flush-udp', publishedPort: 8_080 }]],
  ['another address', {}, { openOn: ['192.0.2.7'] }, [{ kind: 'flush-udp' }]],
  ['the first task', { backends: [] }, {}, [{ kind: 'flush-udp' }]],
  ['another target port', {}, { targetPort: 81 }, [{ kind: 'flush-udp' }]],
  ['one more task', {}, { backends: ['172.28.0.2', '172.28.0.3'] }, []],
  [
    'one task less',
    { backends: ['172.28.0.2', '172.28.0.3'] },
    {},
    [{ kind: 'flush-backends', namespace: '', addresses: ['172.28.0.3'] }],
  ],
])('UDP clients get a new destination if their port has %s', (_name, before, after, expected) => {
  const ports = (part: Partial<PublishedPort>) => [publishedPort({ protocol: 'udp', ...part })]

  const changes = diffNetwork(
    toKnownNetwork(plan({ ports: ports(before) })),
    plan({ ports: ports(after) }),
  )

  expect(changes.filter((change) => change.kind !== 'set-table')).toMatchObject(expected)
})

test('rules in Docker’s chain are added when they are needed, and removed again', () => {
  const inTheWay = plan({ droppingFirewalls: ['docker'] })

  expect(diffNetwork(toKnownNetwork(plan()), inTheWay)).toEqual([
    {
      kind: 'set-firewall-rules',
      firewall: 'docker',
      linkPrefix: 'tsabc1234-',
      isWanted: true,
    },
  ])
  expect(kinds(removeNetwork(inTheWay, []))).toContain('set-firewall-rules')
})

test('removal deletes links, table and gateway', () => {
  const changes = removeNetwork(plan({ links: [link('t1', 2)] }), [])

  expect(kinds(changes)).toEqual(['remove-link', 'set-table', 'remove-gateway'])
  expect(changes[1]).toMatchObject({
    text: 'table inet tsswarm-abc1234\ndelete table inet tsswarm-abc1234\n',
  })
})

test('the table forwards published ports and replies, and drops everything else', () => {
  const { text } = plan({ ports: [port(8081), port(8080), port(53, 'udp')] }).hostTable

  expect(text).toContain(
    [
      'tcp . 8080 : 172.28.0.2 . 80',
      'tcp . 8081 : 172.28.0.2 . 80',
      'udp . 53 : 172.28.0.2 . 80',
    ].join(',\n      '),
  )
  const forward = text.slice(text.indexOf('chain forward'))
  expect(forward.match(/oifname "tsabc1234-\*" .*/g)).toEqual([
    'oifname "tsabc1234-*" ct state established,related accept',
    'oifname "tsabc1234-*" ct status dnat accept',
    'oifname "tsabc1234-*" drop',
  ])
})

test('a link is created with its MACs and without IPv6, and marked when it is complete', () => {
  const change: LinkChange = {
    kind: 'add-link',
    link: 'tsabc1234-2',
    namespace: 'ts-abc1234-t1',
    hasNamespace: false,
    place: 0,
    isConfined: false,
    taskId: 't1',
    address: '172.28.0.2',
    gateway: '172.28.0.1',
    mtu: 1_450,
    lans: [],
  }

  expect(formatHostSides([change])).toEqual({
    kind: 'run',
    argv: ['ip', '-force', '-batch', '-'],
    mayFail: false,
    input: `netns add ts-abc1234-t1
link add name eth0 index 1000000000 netns ts-abc1234-t1 address 02:54:ac:1c:00:02 mtu 1450 type veth peer name tsabc1234-2 address 06:54:ac:1c:00:02 mtu 1450
link set tsabc1234-2 addrgenmode none
link set tsabc1234-2 up
neighbour replace 172.28.0.2 lladdr 02:54:ac:1c:00:02 dev tsabc1234-2 nud permanent
route replace 172.28.0.2/32 dev tsabc1234-2 src 172.28.0.1
`,
  })
  expect(formatTaskSide(change)).toEqual([
    { kind: 'sysctl', path: 'net/ipv4/conf/tsabc1234-2/rp_filter', value: '1' },
    {
      kind: 'run',
      argv: ['ip', '-netns', 'ts-abc1234-t1', '-batch', '-'],
      mayFail: false,
      input: `link set lo up
link set eth0 addrgenmode none
address add 172.28.0.2/32 dev eth0
link set eth0 up
neighbour replace 172.28.0.1 lladdr 06:54:ac:1c:00:02 dev eth0 nud permanent
route add 172.28.0.1/32 dev eth0 scope link src 172.28.0.2
route add default via 172.28.0.1 dev eth0 src 172.28.0.2
`,
    },
  ])
  expect(formatMarks([change]).input).toBe('link set tsabc1234-2 alias t1\n')
})

test.each<[Exclude<NetworkChange, LinkChange | SegmentLinkChange>, readonly string[]]>([
  [{ kind: 'remove-link', link: 'l', namespace: 'n' }, ['ip netns delete n']],
  [{ kind: 'remove-link', link: 'l', namespace: '' }, ['ip link delete l']],
  [{ kind: 'set-table', namespace: '', table: 't', version: '', text: 'x' }, ['nft -f -']],
  [
    { kind: 'set-table', namespace: 'n', table: 't', version: '', text: 'x' },
    ['nsenter --net=/run/netns/n -- nft -f -'],
  ],
  [
    { kind: 'flush-backends', namespace: 'n', addresses: ['10.0.1.5'] },
    ['nsenter --net=/run/netns/n -- conntrack -D -p udp --reply-src 10.0.1.5'],
  ],
  [
    { kind: 'flush-backends', namespace: 'n', addresses: ['10.0.1.5', '10.0.1.6'] },
    ['10.0.1.5', '10.0.1.6'].map(
      (address) => `nsenter --net=/run/netns/n -- conntrack -D -p udp --reply-src ${address}`,
    ),
  ],
  [
    { kind: 'remove-gateway', address: '10.0.0.1', isForwardingEnded: false },
    ['ip address delete 10.0.0.1/32 dev lo'],
  ],
  [
    { kind: 'flush-udp', namespace: '', publishedPort: 53 },
    ['conntrack -D -p udp --orig-port-dst 53'],
  ],
  [
    { kind: 'set-firewall-rules', firewall: 'docker', linkPrefix: 'tsx-', isWanted: true },
    [
      'iptables -w -I DOCKER-USER -i tsx-+ -j ACCEPT',
      'iptables -w -I DOCKER-USER -o tsx-+ -j ACCEPT',
    ],
  ],
])('change %o is made by %o', (change, expected) => {
  const commands = formatChange(change)

  expect(
    commands.map((command) => (command.kind === 'sysctl' ? command.path : command.argv.join(' '))),
  ).toEqual(expected)
})

test.each([
  ['its own links alone', ['lo', 'eth0', 'tsabc1234-2'], true],
  ['a link that came later', ['lo', 'eth0', 'docker0'], false],
])(
  'a host that forwarded only for tasks and has %s stops forwarding: %s',
  (_what, names, isEnded) => {
    const closedLinks = { links: ['eth0'], bridges: [] }

    expect(removeNetwork(plan({ closedLinks }), names)).toContainEqual(
      expect.objectContaining({ kind: 'remove-gateway', isForwardingEnded: isEnded }),
    )
  },
)

test('a host that was not a router forwards only within its bridges', () => {
  const closed = { links: ['br0', 'br1', 'eth0'], bridges: ['br0', 'br1'] }

  expect(formatClosedLinks(closed)).toEqual([
    'meta nfproto ipv4 iifname { "eth0" } oifname { "br0", "br1", "eth0" } drop',
    'meta nfproto ipv4 iifname { "br0", "br1", "eth0" } oifname { "eth0" } drop',
    'meta nfproto ipv4 iifname "br0" oifname { "br1" } drop',
    'meta nfproto ipv4 iifname "br1" oifname { "br0" } drop',
  ])
  expect(findClosedLinks({ isForwarding: true, linkNames: ['eth0'], bridgeNames: [] })).toEqual(
    NONE_CLOSED,
  )
})
