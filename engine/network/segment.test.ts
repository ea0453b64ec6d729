/**
 * Tests which namespaces, interfaces and firewall rules are created from the managers' network
 * tables. The result must be correct regardless of the host's previous state.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type Endpoint, emptyEndpoint, emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyIpamConfig } from '../../proto/gen/specs.ts'
import { network } from '../../test/build.ts'
import { SimKernel } from '../../test/sim/kernel.ts'
import { NONE_CLOSED } from './blocked-forwarding.ts'
import type { NetworkPlan } from './desired-network.ts'
import { diffNetwork, type KnownNetwork, toKnownNetwork } from './diff.ts'
import { planIngress } from './ingress.ts'
import { planNetwork } from './plan.ts'
import { planSegments, type Segment } from './segment.ts'
import { SEGMENT_MAC } from './segment-setup.ts'
import { planVirtualIps } from './segment-table.ts'
import type { NetworkTable } from './swarm/network-table.ts'
import type { TaskLink } from './task-link.ts'

const HERE = '192.0.2.1'

function endpoint(last: number, part: Partial<Endpoint> = {}): Endpoint {
  const addresses = [`10.0.1.${last}`, `fd00::${last}`]
  return { ...emptyEndpoint, id: `t${last}`, nodeAddr: HERE, serviceId: 'web', addresses, ...part }
}

function table(endpoints: readonly Endpoint[], id = 'front', vni = 1_048_577): NetworkTable {
  const web = { ...emptyNetworkService, id: 'web', virtualIps: ['10.0.1.200', 'fd00::200'] }
  const ipam = [{ ...emptyIpamConfig, subnet: '10.0.1.0/24', gateway: '10.0.1.1' }]
  return {
    network: network({ id, vni, mtu: 1_450, ipam }),
    endpoints: new Map(endpoints.map((each) => [each.id, each])),
    services: new Map([[web.id, web]]),
  }
}

function link(last: number, networkIds: readonly string[] = ['front']): TaskLink {
  return {
    taskId: `t${last}`,
    address: `172.28.0.${last}`,
    mtu: 1_500,
    isConfined: false,
    networks: networkIds.map((networkId, at) => ({
      networkId,
      place: at,
      addresses: [`10.0.1.${last}/24`, `fd00::${last}/64`],
    })),
  }
}

function plan(
  tables: readonly NetworkTable[],
  links: readonly TaskLink[],
  known: readonly Segment[] = [],
): NetworkPlan {
  const place = { vxlanPort: 4_789, hostAddresses: [HERE], nodeId: 'n1' }
  return planNetwork({
    hash: 'abc1234',
    pool: '172.28.0.0/20',
    links,
    ports: [],
    droppingFirewalls: [],
    closedLinks: NONE_CLOSED,
    dnsPort: 5_300,
    vxlanPort: 4_789,
    segments: planSegments({ tables, links, known, ...place }),
    ingressPorts: planIngress(tables, 'n1')?.ports ?? [],
    virtualIps: new Map(tables.map((each) => [each.network.id, planVirtualIps(each)])),
  })
}

const nothing: KnownNetwork = {
  ...toKnownNetwork(plan([], [])),
  hostTable: '',
  gateway: '',
  last: undefined,
}

test('a segment has entries for remote and local endpoints', () => {
  const far = endpoint(7, { nodeAddr: '192.0.2.2' })
  const notYetHere = endpoint(3)

  const [segment, ...others] = planSegments({
    tables: [table([endpoint(2), notYetHere, far]), table([far], 'back')],
    links: [link(2)],
    known: [],
    vxlanPort: 4_789,
    nodeId: 'n1',
    hostAddresses: [HERE],
  })

  expect(others).toEqual([])
  expect(segment).toMatchObject({
    networkId: 'front',
    mtu: 1_450,
    tunnel: { vni: 1_048_577, port: 4_789, local: HERE },
    forwards: new Map([['02:42:0a:00:01:07', '192.0.2.2']]),
    neighbours: new Map([
      ['10.0.1.2', '02:42:0a:00:01:02'],
      ['fd00::2', '02:42:0a:00:01:02'],
      ['10.0.1.3', '02:42:0a:00:01:03'],
      ['fd00::3', '02:42:0a:00:01:03'],
      ['10.0.1.7', '02:42:0a:00:01:07'],
      ['fd00::7', '02:42:0a:00:01:07'],
      ['10.0.1.200', SEGMENT_MAC],
      ['fd00::200', SEGMENT_MAC],
    ]),
  })
})

test('a node with an address of the other family is left out', () => {
  const [segment] = plan(
    [table([endpoint(2), endpoint(7, { nodeAddr: '2001:db8::2' })])],
    [link(2)],
  ).segments

  expect(segment?.forwards.size).toBe(0)
})

test('a node behind address translation sends from its own address', () => {
  const nodeAddr = '203.0.113.9'

  const [segment] = plan(
    [table([endpoint(2, { nodeAddr }), endpoint(3, { nodeAddr })])],
    [link(2)],
  ).segments

  expect(segment?.tunnel?.local).toBe('')
  expect(segment?.forwards.size).toBe(0)
})

test('a node behind translation of IPv6 addresses still gets a tunnel for IPv6', () => {
  const nodeAddr = '2001:db8::9'
  const input = {
    links: [link(2)],
    known: [],
    vxlanPort: 4_789,
    nodeId: 'n1',
    tables: [
      table([
        endpoint(2, { nodeAddr }),
        endpoint(7, { nodeAddr: '2001:db8::2' }),
        endpoint(8, { nodeAddr: '192.0.2.2' }),
      ]),
    ],
  }
  const planOn = (...hostAddresses: readonly string[]): Segment | undefined =>
    planSegments({ ...input, hostAddresses: [HERE, '::1', 'fe80::1', ...hostAddresses] })[0]
  const present = planOn('fd00:1::9')
  const known = present === undefined ? [] : [present]

  expect(present).toMatchObject({
    tunnel: { local: 'fd00:1::9' },
    forwards: new Map([['02:42:0a:00:01:07', '2001:db8::2']]),
  })
  // The host gains a temporary IPv6 address. VXLAN must keep its source address, or traffic would
  // be interrupted.
  const hostAddresses = [HERE, 'fd00:1::77', 'fd00:1::9']
  expect(planSegments({ ...input, known, hostAddresses })[0]).toBe(present)
  // If the host has no IPv6 address, the VXLAN tunnel uses IPv4. The plan must then leave out nodes
  // with IPv6 addresses, because the kernel would reject forwarding entries for them.
  expect(planOn()).toMatchObject({
    tunnel: { local: '' },
    forwards: new Map([['02:42:0a:00:01:08', '192.0.2.2']]),
  })
})

test('a segment without a table stays until its last task is gone', () => {
  const before = plan([table([endpoint(2)])], [link(2)])

  const untold = plan([], [link(2)], before.segments)

  expect(untold.segments).toEqual(before.segments)
  expect(diffNetwork(toKnownNetwork(before), untold)).toEqual([])
  expect(plan([], [], before.segments).segments).toEqual([])
})

test('a virtual IP is translated to serving tasks of its family, and refused without one', () => {
  const serving = [endpoint(2, { serving: true }), endpoint(4, { serving: true })]

  const served = plan([table([...serving, endpoint(3)])], [link(2)]).segmentTables.get(
    'front',
  )?.text
  const unserved = plan([table([endpoint(2)])], [link(2)]).segmentTables.get('front')?.text

  expect(served).toContain('ip daddr vmap { 10.0.1.200 : goto vip-a0001c8 }')
  expect(served).toContain('dnat ip to numgen random mod 2 map { 0 : 10.0.1.2, 1 : 10.0.1.4 }')
  expect(served).toContain('dnat ip6 to numgen random mod 2 map { 0 : fd00::2, 1 : fd00::4 }')
  expect(served).toContain(
    'ip saddr . ip daddr { 10.0.1.2 . 10.0.1.2, 10.0.1.4 . 10.0.1.4 } snat ip to 10.0.1.1',
  )
  expect(unserved).not.toContain('vmap')
  expect(unserved).toContain('ip daddr { 10.0.1.200 } jump refuse')
})

test('a task that stops serving is removed from the rules, and UDP clients get another one', () => {
  const first = endpoint(4, { serving: true, nodeAddr: '192.0.2.2' })
  const second = endpoint(5, { serving: true, nodeAddr: '192.0.2.2' })
  const links = [link(2)]
  const before = plan([table([endpoint(2), first, second])], links)

  const changes = diffNetwork(
    toKnownNetwork(before),
    plan([table([endpoint(2), { ...first, serving: false }, second])], links),
  )

  const namespace = 'ts-abc1234-net-front'
  expect(changes).toMatchObject([
    { kind: 'set-table', namespace, table: 'tsswarm' },
    { kind: 'flush-backends', namespace, addresses: ['10.0.1.4', 'fd00::4'] },
  ])
})

test('a stopping task keeps its connections, and a lost one does not', () => {
  const endpoints = [endpoint(2), endpoint(3, { lost: true }), endpoint(4, { serving: false })]

  const text = plan([table(endpoints)], [link(2)]).segmentTables.get('front')?.text

  expect(text?.match(/elements = .*/g)).toEqual([
    'elements = { 10.0.1.2, 10.0.1.4 }',
    'elements = { fd00::2, fd00::4 }',
  ])
})

test('a restarted daemon flushes the UDP flows of tasks that stopped serving without it', () => {
  const serving = (last: number): Endpoint => endpoint(last, { serving: true })
  const { segments } = plan([table([2, 3, 4].map(serving))], [link(2)])

  const changes = diffNetwork(
    toKnownNetwork(plan([], [link(2)], segments)),
    plan([table([serving(2), endpoint(3)])], [link(2)]),
  )

  expect(changes.filter(({ kind }) => kind === 'flush-backends')).toMatchObject([
    { addresses: ['10.0.1.3', 'fd00::3', '10.0.1.4', 'fd00::4'] },
  ])
})

test('VXLAN packets are accepted from nodes on the network, and never from tasks', () => {
  const far = endpoint(7, { nodeAddr: '192.0.2.2' })

  const { text } = plan([table([endpoint(2), far])], [link(2)]).hostTable

  const rules = text.split('\n').filter((line) => line.includes('4789') && line.includes('drop'))
  expect(rules.map((line) => line.trim())).toEqual([
    'iifname "ts*" udp dport 4789 drop',
    'iifname "ts*" udp dport 4789 drop',
    'udp dport 4789 @th,96,24 { 1048577 } ip saddr != { 192.0.2.2 } drop',
    'meta nfproto ipv6 udp dport 4789 @th,96,24 { 1048577 } drop',
  ])
})

test('a task that is only on internal networks may only send DNS queries', () => {
  const { text } = plan([table([endpoint(2)])], [{ ...link(2), isConfined: true }]).hostTable

  const rules = text.split('\n').filter((line) => line.includes('ip saddr { 172.28.0.2 }'))
  expect(rules.map((line) => line.trim())).toEqual([
    'ip saddr { 172.28.0.2 } ct state new drop',
    'ip saddr { 172.28.0.2 } udp dport 5300 accept',
    'ip saddr { 172.28.0.2 } tcp dport 5300 accept',
    'ip saddr { 172.28.0.2 } ct state new drop',
  ])
})

/**
 * Generates a random placement for six tasks. Each task is absent, on another node, or on this
 * node. `isLinked` says whether a local task is connected to its networks.
 */
const world = fc.array(
  fc.record({
    place: fc.constantFrom('away', HERE, '192.0.2.2', '192.0.2.3'),
    isLinked: fc.boolean(),
    serving: fc.boolean(),
  }),
  { minLength: 6, maxLength: 6 },
)

test('a standalone container leaves a network while it runs', () => {
  const tables = [table([endpoint(2)]), table([endpoint(2)], 'back', 1_048_578)]
  const before = plan(tables, [link(2, ['front', 'back'])])
  const after = plan(tables, [link(2)])

  const removals = diffNetwork(toKnownNetwork(before), after).filter(
    ({ kind }) => kind === 'remove-segment-link',
  )
  expect(removals).toHaveLength(1)
  expect(diffNetwork(toKnownNetwork(after), after)).toEqual([])
})

test('only standalone containers on the default network reach each other there', () => {
  const open = [2, 3].map((last) => ({ ...link(last, []), isOnBridge: true }))
  const tableOf = (links: readonly TaskLink[]): string => plan([], links).hostTable.text

  const both = '{ 172.28.0.2, 172.28.0.3 }'
  expect(tableOf([...open, link(4, [])])).toContain(`ip saddr ${both} ip daddr ${both} accept`)
  expect(tableOf([link(2, []), link(3, [])])).not.toContain(both)
})

test('the result depends only on the last tables and tasks', async () => {
  const planWorld = (
    tasks: typeof world extends fc.Arbitrary<infer T> ? T : never,
    known: readonly Segment[],
  ): NetworkPlan => {
    const on = (id: string, at: number): boolean => id === 'front' || at % 2 === 0
    const tables = ['front', 'back'].map((id, vni) => {
      const present = tasks.flatMap(({ place, serving }, at) =>
        place === 'away' || !on(id, at) ? [] : [endpoint(at + 2, { nodeAddr: place, serving })],
      )
      return table(present, id, 1_048_577 + vni)
    })
    const links = tasks.flatMap(({ place, isLinked }, at) =>
      place === HERE && isLinked
        ? [
            link(
              at + 2,
              ['front', 'back'].filter((id) => on(id, at)),
            ),
          ]
        : [],
    )
    return plan(tables, links, known)
  }
  await fc.assert(
    fc.property(fc.array(world, { minLength: 1, maxLength: 6 }), async (worlds) => {
      const kernel = new SimKernel()
      let known = nothing
      for (const tasks of worlds) {
        const next = planWorld(tasks, known.segments)
        expect(await kernel.apply(diffNetwork(known, next))).toEqual([])
        known = toKnownNetwork(next)
        expect(diffNetwork(known, planWorld(tasks, known.segments))).toEqual([])

        const fresh = new SimKernel()
        await fresh.apply(diffNetwork(nothing, planWorld(tasks, [])))
        expect(kernel.state()).toEqual(fresh.state())
      }
    }),
  )
})
