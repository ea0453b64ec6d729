/**
 * Tests how the allocator assigns subnets, addresses and ports, and which errors it reports. One
 * test makes random changes and checks that no address is ever assigned twice.
 */

import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { findAddress, findSubnet, isInSubnet } from '../../lib/cidr.ts'
import {
  type Attachment,
  emptyAttachment,
  type Network,
  type NetworkAddress,
  type Node,
  type Task,
} from '../../proto/gen/objects.ts'
import { emptyIpamConfig, emptyNetworkAttachment } from '../../proto/gen/specs.ts'
import { emptyPortConfig, type PortConfig } from '../../proto/gen/types.ts'
import { Desk } from '../../test/allocator-desk.ts'
import { network, node, type Part, service, storeWith, task } from '../../test/build.ts'
import { hasLeftNetworks } from '../model/networks.ts'
import type { Change } from '../store/change.ts'
import type { View } from '../store/view.ts'

const on = (...targets: readonly string[]) => ({
  networks: targets.map((target) => ({ ...emptyNetworkAttachment, target })),
})
const ingressPort = (part: Partial<PortConfig> = {}): PortConfig => ({
  ...emptyPortConfig,
  publishMode: 'ingress',
  targetPort: 80,
  ...part,
})
/** Returns a network that a user has just created. The allocator has not given it a subnet yet. */
const asked = (part: Part<Network> = {}): Network =>
  network({ vni: 0, ipam: [], mtu: 0, ...part } as Part<Network>)

test('new tasks that should run become pending, and others do not change', () => {
  const tasks = [
    task({ id: 't1' }),
    task({ id: 't2', slot: 2, desiredState: 'shutdown' }),
    task({ id: 't3', slot: 3, nodeId: 'n1', status: { state: 'running' } }),
    task({ id: 't4', slot: 4, desiredState: 'ready' }),
  ]
  const desk = new Desk(storeWith({ tasks }))

  desk.settle()

  const states = [...desk.view.tasks.list()].map(({ status }) => status?.state)
  expect(states).toEqual(['pending', 'new', 'running', 'pending'])
  expect(desk.view.tasks.get('t1')?.status?.message).toBe('pending task scheduling')
})

test('networks get the next subnet and VNI, and keep requested values', () => {
  const given = { ...emptyIpamConfig, subnet: '10.0.1.0/24', gateway: '10.0.1.254' }
  const networks = [
    asked({ id: 'a', spec: { ingress: true } }),
    asked({ id: 'b', spec: { ipam: [given] } }),
    asked({ id: 'c', spec: { ipv6: true, options: new Map([['encrypted', '']]) } }),
    asked({ id: 'd', spec: { ipam: [{ ...given, subnet: '10.0.0.0/16' }] } }),
  ]
  const plugins = ['overlay', 'wireguard'].map((name) => ({ type: 'Network', name }))
  const desk = new Desk(
    storeWith({ networks, nodes: [node({ description: { dataPathMtu: 1_400, plugins } })] }),
  )

  desk.settle()

  const found = [...desk.view.networks.list()]
  expect(found.map(({ vni }) => vni)).toEqual([2 ** 20, 2 ** 20 + 1, 2 ** 20 + 2, 0])
  expect(
    found.map(({ ipam }) => ipam.map(({ subnet, gateway }) => `${subnet} ${gateway}`)),
  ).toEqual([
    ['10.0.0.0/24 10.0.0.1'],
    ['10.0.1.0/24 10.0.1.254'],
    ['10.0.2.0/24 10.0.2.1', expect.stringMatching(/^fd[0-9a-f:]+::\/64 fd/)],
    [],
  ])
  expect(found.map(({ mtu }) => mtu)).toEqual([1_350, 1_350, 1_270, 0])
  expect(found[3]?.error).toBe('subnet 10.0.0.0/16 overlaps with 10.0.0.0/24 of another network')
})

test.each([
  ['unknown', { dataPathMtu: 1_400 }, 1_350],
  ['unknown', { dataPathAddr: '2001:db8::1' }, 1_430],
  ['disconnected', { dataPathMtu: 1_400 }, 1_350],
  ['down', { dataPathMtu: 1_400 }, 1_450],
] as const)('with a node that is %s and has %o, a network gets the MTU %i', (state, link, mtu) => {
  const description = { ...link, plugins: [{ type: 'Network', name: 'overlay' }] }
  const nodes = [node({ status: { state }, description })]
  const desk = new Desk(storeWith({ networks: [asked({ id: 'a' })], nodes }))

  desk.settle()

  expect(desk.view.networks.get('a')?.mtu).toBe(mtu)
})

test.each([
  ['the routes of all nodes', [['10.0.0.0/16'], ['10.1.0.0/24', '192.168.0.0/16']], '10.1.1.0/24'],
  ['what it can of routes to everywhere', [['10.0.0.0/8'], ['10.0.0.0/16']], '10.1.0.0/24'],
])('the subnet of a new network avoids %s', (_what, routes, expected) => {
  const nodes = routes.map((own, at) => node({ id: `n${at}`, description: { routes: own } }))
  const desk = new Desk(storeWith({ networks: [asked({ id: 'a' })], nodes }))

  desk.settle()

  expect(desk.view.networks.get('a')?.ipam[0]?.subnet).toBe(expected)
})

test('encrypted networks get new keys together, every twelve hours', () => {
  const encrypted = { options: new Map([['encrypted', '']]) }
  const desk = new Desk(
    storeWith({ networks: [asked({ id: 'a', spec: encrypted }), asked({ id: 'b' })] }),
  )
  const generations = (): readonly number[] =>
    [...desk.view.networks.list()].map(({ keyGeneration }) => keyGeneration)
  desk.settle()
  expect(generations()).toEqual([1, 0])

  desk.nowMs += 12 * 3_600_000
  desk.settle()
  desk.apply([{ kind: 'create', table: 'networks', object: asked({ id: 'c', spec: encrypted }) }])
  desk.settle()

  expect(generations()).toEqual([2, 0, 2])
})

test('a service has one virtual address on each network, and keeps it', () => {
  const networks = [
    network({ id: 'front' }),
    asked({ id: 'back' }),
    asked({ id: 'in', spec: { ingress: true } }),
  ]
  const endpoint = { ports: [ingressPort({ publishedPort: 80 })] }
  const desk = new Desk(
    storeWith({
      networks,
      services: [service({ id: 'web', spec: { task: on('front', 'back'), endpoint } })],
    }),
  )
  desk.settle()
  const first = desk.view.services.get('web')

  desk.apply([
    {
      kind: 'update',
      table: 'services',
      object: service({ ...first, spec: { task: on('front') } }),
    },
  ])
  desk.settle()
  const second = desk.view.services.get('web')
  desk.apply([
    {
      kind: 'update',
      table: 'services',
      object: service({
        ...second,
        spec: { task: on('front'), endpoint: { mode: 'dnsrr', ports: [] } },
      }),
    },
  ])
  desk.settle()

  expect(first?.virtualIps.map(({ networkId }) => networkId)).toEqual(['front', 'back', 'in'])
  expect(second?.virtualIps[0]).toEqual(first?.virtualIps[0])
  expect(desk.view.services.get('web')?.virtualIps).toEqual([])
})

test('on macvlan networks the nodes assign addresses, and services have none', () => {
  const lan = asked({ id: 'lan', spec: { driver: 'macvlan', configFrom: 'lan-config' } })
  const desk = new Desk(
    storeWith({
      networks: [lan, network({ id: 'front' })],
      services: [service({ id: 'web', spec: { task: on('lan', 'front') } })],
      tasks: [task({ id: 't1', serviceId: 'web', spec: on('lan', 'front') })],
    }),
  )

  desk.settle()

  expect(desk.view.networks.get('lan')).toMatchObject({ vni: 0, ipam: [], error: '' })
  expect(desk.view.services.get('web')?.virtualIps.map((each) => each.networkId)).toEqual(['front'])
  expect(desk.view.tasks.get('t1')).toMatchObject({
    status: { state: 'pending' },
    networks: [{ networkId: 'lan', addresses: [] }, { networkId: 'front' }],
  })
})

test('published ports are auto-assigned, and kept while the target port is the same', () => {
  const networks = [network({ id: 'in', spec: { ingress: true } })]
  const publish = (id: string, ...ports: readonly PortConfig[]) =>
    service({ id, spec: { endpoint: { ports } } })
  const services = [
    publish('a', ingressPort(), ingressPort({ protocol: 'udp' })),
    publish('b', ingressPort({ publishedPort: 30_000 })),
  ]
  const desk = new Desk(storeWith({ networks, services }))
  const portsOf = (id: string) =>
    desk.view.services.get(id)?.ports.map((port) => port.publishedPort)
  desk.settle()
  const first = portsOf('a')

  const { spec } = publish('a', ingressPort({ targetPort: 81 }), ingressPort())
  const known = desk.view.services.get('a')
  desk.apply([{ kind: 'update', table: 'services', object: service({ ...known, spec }) }])
  desk.settle()

  expect(first).toEqual([30_001, 30_000])
  expect(portsOf('a')).toEqual([30_002, 30_001])
  expect(portsOf('b')).toEqual([])
})

test.each<[string, Part<Task>, string]>([
  [
    'a full network',
    { spec: on('small') },
    'network small has no free address left in 10.9.0.0/30',
  ],
  ['a network that is not there', { spec: on('gone') }, 'network gone not found'],
  [
    'fixed addresses that are taken',
    {
      spec: { networks: [{ ...emptyNetworkAttachment, target: 'small', addresses: ['10.9.0.2'] }] },
    },
    'network small: all addresses of the service are taken (10.9.0.2)',
  ],
  [
    'no ingress network',
    { endpoint: { ports: [ingressPort()] } },
    'the swarm has no ingress network: create one with "network create --ingress"',
  ],
])('a task that waits for an address has the reason: %s', (_what, part, error) => {
  const ipam = [{ ...emptyIpamConfig, subnet: '10.9.0.0/30', gateway: '10.9.0.1' }]
  const tasks = [
    task({ id: 'first', spec: on('small') }),
    task({ id: 'second', slot: 2, ...part } as Part<Task>),
  ]
  const desk = new Desk(storeWith({ networks: [network({ id: 'small', ipam })], tasks }))

  desk.settle()

  expect(desk.view.tasks.get('first')).toMatchObject({
    status: { state: 'pending' },
    networks: [{ addresses: ['10.9.0.2/30'] }],
  })
  expect(desk.view.tasks.get('second')).toMatchObject({
    status: { state: 'new', error },
    networks: [],
  })
})

test('a waiting task gets an address once the task that held it has ended', () => {
  const ipam = [{ ...emptyIpamConfig, subnet: '10.9.0.0/30', gateway: '10.9.0.1' }]
  const tasks = [
    task({ id: 'a', spec: on('small') }),
    task({ id: 'b', slot: 2, spec: on('small') }),
  ]
  const desk = new Desk(storeWith({ networks: [network({ id: 'small', ipam })], tasks }))
  desk.settle()

  const ended = task({ ...desk.view.tasks.get('a'), status: { state: 'failed' } } as Part<Task>)
  desk.apply([{ kind: 'update', table: 'tasks', object: ended }])
  desk.settle()

  expect(desk.view.tasks.get('b')).toMatchObject({
    status: { state: 'pending', error: '' },
    networks: [{ addresses: ['10.9.0.2/30'] }],
  })
})

test('nodes have an address on the ingress network while it exists', () => {
  const desk = new Desk(storeWith({ nodes: [node({ id: 'n1' }), node({ id: 'n2' })] }))
  const ends = () =>
    [...desk.view.nodes.list()].map((each) => each.ingressAddress?.addresses.join())
  desk.settle()
  const before = ends()

  const object = network({ id: 'in', spec: { ingress: true } })
  desk.apply([{ kind: 'create', table: 'networks', object }])
  desk.settle()
  const during = ends()
  desk.apply([{ kind: 'remove', table: 'networks', id: 'in' }])
  desk.settle()

  expect(before).toEqual([undefined, undefined])
  expect(during).toEqual(['10.0.1.2/24', '10.0.1.3/24'])
  expect(ends()).toEqual([undefined, undefined])
})

test('standalone containers have an address on attachable networks while they request one', () => {
  const networks = [
    network({ id: 'front', spec: { attachable: true, annotations: { name: 'shop' } } }),
    network({ id: 'back' }),
  ]
  const want = (containerId: string, name: string, address = '') => {
    return { ...emptyAttachment, containerId, network: name, address }
  }
  const describe = (...attachments: readonly Attachment[]) =>
    node({ ...desk.view.nodes.get('n1'), id: 'n1', description: { attachments } } as Part<Node>)
  const given = () =>
    desk.view.nodes
      .get('n1')
      ?.attachedAddresses.map(({ containerId, address }) => `${containerId} ${address?.addresses}`)
  const desk = new Desk(storeWith({ networks, nodes: [node({ id: 'n1' })] }))
  const put = (object: Node): void => {
    desk.apply([{ kind: 'update', table: 'nodes', object }])
    desk.settle()
  }

  put(describe(want('a', 'shop'), want('b', 'front', '10.0.1.9'), want('c', 'back')))
  expect(given()).toEqual(['a 10.0.1.2/24', 'b 10.0.1.9/24'])
  // Container `a` now refers to the same network by ID instead of by name. It must keep its
  // address.
  put(describe(want('a', 'front'), want('d', 'front', '10.0.1.9')))
  expect(given()).toEqual(['a 10.0.1.2/24', 'd 10.0.1.9/24'])
  put(describe())
  expect(given()).toEqual([])
})

// ── Random changes ─────────────────────────────────────────────────────────────────────────────

type Wish = readonly ['make' | 'end' | 'forget' | 'lose' | 'service' | 'remove' | 'elect', number]

const wishes = fc.array(
  fc.tuple(
    fc.constantFrom<Wish[0]>(
      ...(['make', 'make', 'make', 'end', 'end', 'forget', 'lose', 'service'] as const),
      ...(['remove', 'elect'] as const),
    ),
    fc.nat(11),
  ),
  { maxLength: 60 },
)

const NETWORKS = ['small', 'wide']

function changeFor(view: View, [what, number]: Wish): Change | undefined {
  const target = NETWORKS[number % 2] ?? ''
  const old = view.tasks.get(`t${number}`)
  const isThere = view.services.get(`s${number}`) !== undefined
  switch (what) {
    case 'make':
      if (old !== undefined) return undefined
      return {
        kind: 'create',
        table: 'tasks',
        object: task({
          id: `t${number}`,
          slot: number + 1,
          spec: on(...(number > 8 ? NETWORKS : [target])),
        }),
      }
    case 'end':
    case 'lose': {
      if (old === undefined || old.status?.state === 'new') return undefined
      const state = what === 'end' ? 'failed' : 'orphaned'
      const object = task({ ...old, status: { state } } as Part<Task>)
      return { kind: 'update', table: 'tasks', object }
    }
    case 'forget':
      return old && { kind: 'remove', table: 'tasks', id: old.id }
    case 'service': {
      const object = service({ id: `s${number}`, spec: { task: on(target) } })
      return isThere ? undefined : { kind: 'create', table: 'services', object }
    }
    case 'remove':
      return isThere ? { kind: 'remove', table: 'services', id: `s${number}` } : undefined
    case 'elect':
      return undefined
    default:
      return what satisfies never
  }
}

function listHeld(view: View): readonly NetworkAddress[] {
  const tasks = [...view.tasks.list()].filter((each) => !hasLeftNetworks(each))
  return [...view.services.list()]
    .flatMap(({ virtualIps }) => virtualIps)
    .concat(tasks.flatMap(({ networks }) => networks))
}

test('no address is assigned twice, and a task waits only if none is free', async () => {
  const ipam = [{ ...emptyIpamConfig, subnet: '10.9.0.0/29', gateway: '10.9.0.1' }]
  const networks = [network({ id: 'small', ipam }), network({ id: 'wide', vni: 2 ** 20 + 1 })]

  await fc.assert(
    fc.property(wishes, (list) => {
      const desk = new Desk(storeWith({ networks }))
      for (const wish of list) {
        if (wish[0] === 'elect') desk.elect()
        const change = changeFor(desk.view, wish)
        if (change !== undefined) desk.apply([change])
        desk.settle()
        const held = listHeld(desk.view)
        const names = held.map(({ networkId, addresses }) => `${networkId} ${addresses[0]}`)
        expect(new Set(names).size).toBe(names.length)
        for (const { networkId, addresses } of held)
          checkAddress(desk.view.networks.get(networkId), addresses[0] ?? '')
        const used = names.filter((name) => name.startsWith('small')).length
        if ([...desk.view.tasks.by('unallocated', 'new')].length > 0) expect(used).toBe(5)
      }
      // A leader election must not change any assigned address, so the new leader's allocator must
      // have nothing to do.
      desk.elect()
      expect(desk.settle()).toBe(0)
    }),
  )
})

function checkAddress(found: Network | undefined, text: string): void {
  const [config] = found?.ipam ?? []
  const subnet = findSubnet(config?.subnet ?? '')
  const address = findAddress(text.split('/')[0] ?? '')
  expect(address && subnet && isInSubnet(address, subnet), text).toBe(true)
  expect(text.startsWith(`${config?.gateway}/`)).toBe(false)
}
