/**
 * Tests ports that are published on every node, and how the ingress sandbox (a separate network
 * namespace) forwards their connections to tasks.
 */
import { expect, test } from 'vitest'
import { emptyEndpoint, emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyIpamConfig } from '../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../proto/gen/types.ts'
import { network } from '../../test/build.ts'
import { newSandboxTable, planIngress, planIngressPorts } from './ingress.ts'
import { newSegmentTable } from './segment-table.ts'
import type { NetworkTable } from './swarm/network-table.ts'

function table(ports: readonly Partial<PortConfig>[], isIngress = true): NetworkTable {
  const endpoint = (id: string, last: number, serving = false) => ({
    ...emptyEndpoint,
    id,
    addresses: [`10.0.0.${last}`, `fd00::${last}`],
    serving,
    serviceId: id.startsWith('t') ? 'web' : '',
  })
  const endpoints = [endpoint('n1', 2), endpoint('t1', 6, true), endpoint('t2', 5, true)]
  const ipam = ['10.0.0.0/24', 'fd00::/64'].map((subnet) => ({ ...emptyIpamConfig, subnet }))
  const web = { ...emptyNetworkService, id: 'web' }
  return {
    network: network({ id: 'ingress', ipam, spec: { ingress: isIngress } }),
    endpoints: new Map([...endpoints, endpoint('t3', 7)].map((each) => [each.id, each])),
    services: new Map([
      ['web', { ...web, ports: ports.map((port) => ({ ...emptyPortConfig, ...port })) }],
    ]),
  }
}

test('planIngress() returns this node’s endpoint and the ports with their backends', () => {
  const ports = [
    { publishedPort: 8_080, targetPort: 80 },
    { publishedPort: 53, targetPort: 5_300, protocol: 'udp' as const },
    { publishedPort: 9_000, targetPort: 90, publishMode: 'host' as const },
  ]

  const backends = ['10.0.0.5', '10.0.0.6']
  expect(planIngress([table([], false), table(ports)], 'n1')).toEqual({
    end: { networkId: 'ingress', addresses: ['10.0.0.2/24', 'fd00::2/64'] },
    ports: [
      { protocol: 'udp', publishedPort: 53, targetPort: 5_300, backends },
      { protocol: 'tcp', publishedPort: 8_080, targetPort: 80, backends },
    ],
  })
})

test('a router has a sandbox without a published port', () => {
  expect(planIngress([table([])], 'n1')).toBeUndefined()
  expect(planIngress([table([])], 'n1', false, true)).toMatchObject({ ports: [] })
})

test('other tasks may connect only to the ports that everybody can reach', () => {
  const published = table([
    { publishedPort: 8_080, targetPort: 80 },
    { publishedPort: 8_081, targetPort: 81, address: '127.0.0.1' },
    { publishedPort: 8_082, targetPort: 82, interface: 'eth1' },
    { publishedPort: 8_083, targetPort: 83, publishMode: 'host' },
  ])
  const rulesOf = (part: Partial<NetworkTable>): string =>
    newSegmentTable([], [], [], { ...published, ...part }).text
  const rule = 'ip daddr { 10.0.0.5, 10.0.0.6, 10.0.0.7 } ip saddr != { 10.0.0.2 } ct state new'
  const routed = { ...emptyNetworkService, ...published.services.get('web'), routed: true }

  expect(rulesOf({})).toContain(rule)
  expect(
    rulesOf({})
      .match(/.* accept$/gm)
      ?.filter((each) => each.includes('dport')),
  ).toEqual([
    '    ip daddr { 10.0.0.5, 10.0.0.6, 10.0.0.7 } tcp dport { 80 } accept',
    '    ip6 daddr { fd00::5, fd00::6, fd00::7 } tcp dport { 80 } accept',
  ])
  for (const services of [new Map([['web', routed]]), new Map()]) {
    expect(rulesOf({ services })).toContain(rule)
    expect(rulesOf({ services })).not.toMatch(/dport .* accept/)
  }
  expect(rulesOf({ ...table([], false), services: new Map() })).not.toContain('ct state new')
})

test('planIngressPorts() forwards to the sandbox, or to local tasks if the client address is preserved', () => {
  const ports = [
    { publishedPort: 8_080, targetPort: 80, address: '192.0.2.7' },
    { publishedPort: 8_081, targetPort: 81, preserveSource: true, interface: 'eth1' },
    { publishedPort: 5_000, targetPort: 50, protocol: 'sctp' as const },
    { publishedPort: 9_000, targetPort: 90, publishMode: 'host' as const },
  ]
  const links = ['ingress', 't1', 't3'].map((id, at) => [id, `172.28.0.${at + 2}`] as const)

  const planned = planIngressPorts([table(ports)], new Map(links))

  const all = { protocol: 'tcp', preserveSource: false, hostAddress: '', hostInterface: '' }
  expect(Object.fromEntries(planned)).toEqual({
    'ingress-tcp-8080': {
      ...all,
      publishedPort: 8_080,
      targetPort: 8_080,
      backends: ['172.28.0.2'],
      hostAddress: '192.0.2.7',
    },
    'ingress-tcp-8081': {
      ...all,
      publishedPort: 8_081,
      targetPort: 81,
      backends: ['172.28.0.3'],
      preserveSource: true,
      hostInterface: 'eth1',
    },
    'ingress-sctp-5000': {
      ...all,
      publishedPort: 5_000,
      targetPort: 5_000,
      backends: ['172.28.0.2'],
      protocol: 'sctp',
    },
  })
  expect(planIngress([table(ports)], 'n1')?.ports.map((port) => port.publishedPort)).toEqual([
    5_000, 8_080,
  ])
})

test.each([
  ['nothing is published', [table([])], 'n1'],
  ['there is no ingress network', [table([{ publishedPort: 80 }], false)], 'n1'],
  ['tasks are to see who calls', [table([{ publishedPort: 80, preserveSource: true }])], 'n1'],
  ['the node has no end of it', [table([{ publishedPort: 80 }])], 'n2'],
])('planIngress() returns undefined if %s', (_name, tables, nodeId) => {
  expect(planIngress(tables, nodeId)).toBeUndefined()
})

test('the sandbox forwards ports to serving tasks, and refuses ports without one', () => {
  const port = { protocol: 'tcp' as const, targetPort: 80 }

  const { text } = newSandboxTable([
    { ...port, publishedPort: 8_080, backends: ['10.0.0.5', '10.0.0.6'] },
    { ...port, publishedPort: 8_081, backends: [] },
  ])

  expect(text).toContain('vmap { tcp . 8080 : goto tcp-8080 }')
  expect(text).toContain('numgen random mod 2 map { 0 : 10.0.0.5 . 80, 1 : 10.0.0.6 . 80 }')
  expect(newSandboxTable([]).text).not.toContain('vmap')
})
