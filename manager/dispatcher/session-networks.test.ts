/**
 * Tests which network data each node receives. After any sequence of changes, a node that applies
 * all its messages must end up with the same data as the store.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { Endpoint, NetworkChange, NetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyAttachment, type Network, type Node, type Task } from '../../proto/gen/objects.ts'
import { emptyNetworkAttachment } from '../../proto/gen/specs.ts'
import type { NodeState, TaskState } from '../../proto/gen/types.ts'
import { applyTo, network, node, type Part, service, storeWith, task } from '../../test/build.ts'
import { hasLeftNetworks } from '../model/networks.ts'
import type { Change } from '../store/change.ts'
import type { Store } from '../store/store.ts'
import type { View } from '../store/view.ts'
import { AssignmentSet } from './assignments.ts'
import { NetworkBook } from './network-book.ts'

const STACK = { name: 'web', labels: new Map([['com.docker.stack.namespace', 'shop']]) }
const NETWORKS = [
  network({ id: 'front' }),
  network({ id: 'back', vni: 2 ** 20 + 1 }),
  network({ id: 'in', vni: 2 ** 20 + 2, spec: { ingress: true } }),
]

function on(id: string, networks: readonly string[], part: Part<Task> = {}): Task {
  const place = Number(id.slice(1)) + 2
  return task({
    id,
    slot: place,
    serviceId: 'web',
    nodeId: 'n1',
    status: { state: 'running' },
    networks: networks.map((networkId) => ({ networkId, addresses: [`10.0.1.${place}/24`] })),
    ...part,
  } as Part<Task>)
}

function at(id: string, part: Part<Node> = {}): Node {
  const ingressAddress = { networkId: 'in', addresses: [`10.0.0.${id.slice(1)}/24`] }
  return node({
    id,
    status: { addr: `192.0.2.${id.slice(1)}` },
    ingressAddress,
    ...part,
  } as Part<Node>)
}

/** Simulates a manager with one session, whose agent has applied all messages. */
class Desk {
  readonly store: Store
  readonly #book: NetworkBook
  readonly #set: AssignmentSet
  readonly known = new Map<
    string,
    { endpoints: Map<string, Endpoint>; services: Map<string, NetworkService> }
  >()

  constructor(store: Store, nodeId: string) {
    this.store = store
    this.#book = new NetworkBook(store.view())
    this.#set = new AssignmentSet(nodeId, this.#book)
    this.tell()
  }

  /** Applies the changes. Returns whether they trigger a message to the node. */
  apply(...changes: readonly Change[]): boolean {
    applyTo(this.store, changes)
    const view = this.store.view()
    let isDue = false
    for (const change of changes)
      if (change.table === 'tasks')
        this.#set.touch(change.kind === 'remove' ? change.id : change.object.id)
    for (const [id, ids] of this.#book.apply(view, changes))
      isDue = this.#set.touchNetwork(id, ids) || isDue
    return isDue
  }

  tell(): void {
    const message = this.#set.next(this.store.view())
    for (const id of message?.removedNetworkIds ?? []) this.known.delete(id)
    for (const change of message?.networks ?? []) this.#take(change)
  }

  #take(change: NetworkChange): void {
    const id = change.network?.id ?? ''
    const known = change.full ? undefined : this.known.get(id)
    const table = known ?? { endpoints: new Map(), services: new Map() }
    for (const each of change.removedIds) {
      table.endpoints.delete(each)
      table.services.delete(each)
    }
    for (const each of change.endpoints) table.endpoints.set(each.id, each)
    for (const each of change.services) table.services.set(each.id, each)
    this.known.set(id, table)
  }
}

test('a node receives all data of its tasks’ networks, and a part of the ingress network', () => {
  const attached = { networks: [{ ...emptyNetworkAttachment, target: 'front', aliases: ['www'] }] }
  const store = storeWith({
    networks: NETWORKS,
    nodes: [at('n1'), at('n2')],
    services: [service({ id: 'web', spec: { annotations: STACK, task: attached } })],
    tasks: [
      on('t1', ['front']),
      on('t2', ['front', 'in'], { nodeId: 'n2' }),
      on('t3', ['back'], { nodeId: 'n2' }),
    ],
  })

  const { known } = new Desk(store, 'n1')

  expect([...known].map(([id, { endpoints }]) => [id, [...endpoints.keys()]])).toEqual([
    ['in', ['t2', 'n1']],
    ['front', ['t1', 't2']],
  ])
  expect(known.get('front')?.endpoints.get('t2')).toMatchObject({
    nodeAddr: '192.0.2.2',
    addresses: ['10.0.1.4'],
    serviceId: 'web',
    serving: true,
  })
  expect(known.get('front')?.services.get('web')).toMatchObject({
    aliases: ['www'],
    virtualIps: [],
    stack: 'shop',
  })
})

test('a node receives the networks of its standalone containers', () => {
  const front = { ...NETWORKS[0], spec: { attachable: true } } as Part<Network>
  const nodes = [at('n1'), at('n2')]
  const store = storeWith({ networks: [network(front)], nodes, tasks: [on('t1', ['front'])] })
  const here = new Desk(store, 'n2')
  const attachment = { ...emptyAttachment, containerId: 'c1', network: 'front', name: 'tool' }
  const address = { networkId: 'front', addresses: ['10.0.1.9/24'] }
  const joined = at('n2', {
    description: { attachments: [{ ...attachment, aliases: ['helper'] }] },
    attachedAddresses: [{ containerId: 'c1', address }],
  })

  expect(here.apply({ kind: 'update', table: 'nodes', object: joined })).toBe(true)
  here.tell()
  const table = here.known.get('front')
  expect([...(table?.endpoints.keys() ?? [])]).toEqual(['t1', 'c1'])
  expect(table?.endpoints.get('c1')).toMatchObject({
    nodeAddr: '192.0.2.2',
    addresses: ['10.0.1.9'],
    name: 'tool',
    serving: true,
  })
  expect([...(table?.services.values() ?? [])]).toMatchObject([{ name: 'helper' }])

  expect(here.apply({ kind: 'update', table: 'nodes', object: at('n2') })).toBe(true)
  here.tell()
  expect(here.known.has('front')).toBe(false)
})

test('a standalone container that another node has taken over stays on its network', () => {
  const attached = (last: number) => [
    { containerId: 'c1', address: { networkId: 'front', addresses: [`10.0.1.${last}/24`] } },
  ]
  const description = { attachments: [{ ...emptyAttachment, containerId: 'c1', network: 'front' }] }
  const store = storeWith({
    networks: NETWORKS,
    nodes: [at('n1'), at('n2', { attachedAddresses: attached(8) }), at('n3')],
    tasks: [on('t1', ['front'])],
  })
  const desk = new Desk(store, 'n1')
  const taker = at('n3', { description, attachedAddresses: attached(9) })
  for (const object of [taker, at('n2')]) desk.apply({ kind: 'update', table: 'nodes', object })
  desk.tell()

  expect(desk.known.get('front')?.endpoints.get('c1')).toMatchObject({
    nodeAddr: '192.0.2.3',
    addresses: ['10.0.1.9'],
  })
})

test.each<[string, readonly string[], boolean]>([
  ['waits for its health check', ['CMD', 'true'], true],
  ['has none, and serves a moment later', ['NONE'], false],
])('a started task that %s is sent as starting: %s', (_what, check, starting) => {
  const spec = { container: { healthcheck: { test: check } } }
  const part: Part<Task> = { nodeId: 'n2', status: { state: 'starting' }, spec }
  const store = storeWith({
    networks: NETWORKS,
    nodes: [at('n1'), at('n2')],
    tasks: [on('t1', ['front']), on('t2', ['front'], part)],
  })

  const found = new Desk(store, 'n1').known.get('front')?.endpoints.get('t2')
  expect([found?.serving, found?.starting]).toEqual([false, starting])
})

test.each([
  ['mq-{{.Task.Slot}}.{{.Node.Hostname}}', 'mq-3.alpha'],
  ['{{.Node.Hostname}} is invalid', ''],
  ['', ''],
])('the host name %j is sent as %j, but not on the ingress network', (hostname, expected) => {
  const store = storeWith({
    networks: NETWORKS,
    nodes: [at('n1', { description: { hostname: 'alpha' } })],
    tasks: [on('t1', ['front', 'in'], { spec: { container: { hostname } } })],
  })

  const { known } = new Desk(store, 'n1')

  expect(known.get('front')?.endpoints.get('t1')?.hostname).toBe(expected)
  expect(known.get('in')?.endpoints.get('t1')?.hostname).toBe('')
})

test.each<[Part<Task>, NodeState, boolean]>([
  [{ lostClusterMs: 1 }, 'down', true],
  [{ desiredState: 'shutdown' }, 'down', true],
  [{ desiredState: 'running' }, 'down', false],
  [{ lostClusterMs: 1 }, 'ready', false],
  [{ desiredState: 'shutdown' }, 'ready', false],
])('a task with %j on a node that is %s is lost: %s', (part, state, lost) => {
  const store = storeWith({
    networks: NETWORKS,
    nodes: [at('n1'), at('n2', { status: { state, addr: '192.0.2.2' } })],
    tasks: [on('t1', ['front']), on('t2', ['front'], { ...part, nodeId: 'n2' })],
  })

  expect(new Desk(store, 'n1').known.get('front')?.endpoints.get('t2')?.lost).toBe(lost)
})

test.each<[string, Part<Task>, Part<Node>, boolean]>([
  ['runs', {}, {}, true],
  ['is not up yet', { status: { state: 'starting' } }, {}, false],
  ['is to end', { desiredState: 'shutdown' }, {}, false],
  ['is on a node that is down', {}, { status: { state: 'down', addr: '192.0.2.2' } }, false],
  [
    'is on a node that comes back',
    {},
    { status: { state: 'disconnected', addr: '192.0.2.2' } },
    true,
  ],
])('a task that %s takes new connections: %s', (_what, part, host, serving) => {
  const store = storeWith({
    networks: NETWORKS,
    nodes: [at('n1'), at('n2', host)],
    tasks: [on('t1', ['front']), on('t2', ['front'], { nodeId: 'n2', ...part } as Part<Task>)],
  })

  expect(new Desk(store, 'n1').known.get('front')?.endpoints.get('t2')?.serving).toBe(serving)
})

test('on a macvlan network tasks have the addresses that their nodes reported', () => {
  const lan = network({ id: 'lan', vni: 0, spec: { driver: 'macvlan', configFrom: 'lan-config' } })
  const none = { networkId: 'lan', addresses: [] }
  const told = { networkId: 'lan', addresses: ['192.168.7.64/24'] }
  const tasks = [
    on('t1', [], { networks: [none] }),
    on('t2', [], { networks: [none], status: { state: 'running', networks: [told] } }),
  ]
  const store = storeWith({ networks: [lan], nodes: [at('n1')], tasks })

  const endpoints = new Desk(store, 'n1').known.get('lan')?.endpoints

  expect(endpoints?.get('t1')?.addresses).toEqual([])
  expect(endpoints?.get('t2')?.addresses).toEqual(['192.168.7.64'])
})

test('endpoints on a node that was removed or has no address yet are not sent', () => {
  const tasks = [on('t1', ['front', 'in']), on('t2', ['front', 'in'], { nodeId: 'n2' })]
  const store = storeWith({ networks: NETWORKS, nodes: [at('n1'), at('n2')], tasks })
  const desk = new Desk(store, 'n1')
  const listKnown = () => [...desk.known.values()].map(({ endpoints }) => [...endpoints.keys()])
  const before = listKnown()

  desk.apply({ kind: 'remove', table: 'nodes', id: 'n2' })
  desk.tell()
  const removed = listKnown()
  desk.apply({ kind: 'create', table: 'nodes', object: at('n2', { status: { addr: '' } }) })
  desk.tell()

  expect(before).toEqual([
    ['t1', 't2', 'n1', 'n2'],
    ['t1', 't2'],
  ])
  expect(removed).toEqual([['t1', 'n1'], ['t1']])
  expect(listKnown()).toEqual(removed)
})

test('a node with its first task on the ingress network receives the other nodes’ addresses', () => {
  const desk = new Desk(storeWith({ networks: NETWORKS, nodes: [at('n1'), at('n2')] }), 'n1')
  const before = [...(desk.known.get('in')?.endpoints.keys() ?? [])]

  desk.apply({ kind: 'create', table: 'tasks', object: on('t1', ['in']) })
  desk.tell()

  expect(before).toEqual(['n1'])
  expect([...(desk.known.get('in')?.endpoints.keys() ?? [])].sort()).toEqual(['n1', 'n2', 't1'])
})

// ── Random changes ──────────────────────────────────────────────────────────────────────────

const STATES: readonly TaskState[] = [
  'pending',
  'assigned',
  'running',
  'running',
  'failed',
  'orphaned',
]
const NODE_STATES: readonly NodeState[] = ['ready', 'ready', 'down', 'disconnected']
const ON: readonly (readonly string[])[] = [
  ['front'],
  ['back'],
  ['front', 'back'],
  ['front', 'in'],
  [],
]
const wish = fc.tuple(
  fc.constantFrom('task', 'task', 'node', 'service', 'drop', 'tell', 'tell'),
  fc.nat(5),
  fc.nat(19),
)

function changeFor(view: View, what: string, number: number, variant: number): Change | undefined {
  const kindOf = (there: unknown) => (there === undefined ? 'create' : 'update')
  if (what === 'task') {
    const id = `t${number}`
    const old = view.tasks.get(id)
    const state = STATES[variant % STATES.length] ?? 'new'
    const part = { nodeId: `n${(number % 2) + 1}`, status: { state } } as Part<Task>
    const networks =
      old === undefined
        ? (ON[variant % ON.length] ?? [])
        : old.networks.map((each) => each.networkId)
    return { kind: kindOf(old), table: 'tasks', object: on(id, networks, part) }
  }
  if (what === 'node') {
    const id = `n${(number % 3) + 1}`
    const addr = `192.0.2.${variant % 2 === 0 ? id.slice(1) : 9}`
    const object = at(id, {
      status: { state: NODE_STATES[variant % 4] ?? 'ready', addr },
    } as Part<Node>)
    return { kind: kindOf(view.nodes.get(id)), table: 'nodes', object }
  }
  if (what === 'service') {
    const networks = (ON[variant % 3] ?? []).map((target) => ({
      ...emptyNetworkAttachment,
      target,
    }))
    const object = service({ id: 'web', spec: { task: { networks } } })
    return { kind: kindOf(view.services.get('web')), table: 'services', object }
  }
  const old = view.tasks.get(`t${number}`)
  return what === 'drop' && old !== undefined
    ? { kind: 'remove', table: 'tasks', id: old.id }
    : undefined
}

/**
 * Returns, for each network, the ids of the tasks, containers and nodes that node n1 should know
 * about. Computes them directly from the store.
 */
function expected(view: View): ReadonlyMap<string, readonly string[]> {
  const there = [...view.tasks.list()].filter(
    (each) =>
      each.status?.state !== 'pending' && !hasLeftNetworks(each) && view.nodes.get(each.nodeId),
  )
  const isOn = (each: Task, id: string) => each.networks.some(({ networkId }) => networkId === id)
  const own = there.filter((each) => each.nodeId === 'n1')
  const map = new Map<string, readonly string[]>()
  for (const { id } of NETWORKS) {
    const hasTask = own.some((each) => isOn(each, id))
    if (!hasTask && id !== 'in') continue
    const ends = id === 'in' ? [...view.nodes.list()].map((each) => each.id) : []
    const ids = there.filter((each) => isOn(each, id)).map((each) => each.id)
    map.set(id, [...ids, ...ends.filter((each) => hasTask || each === 'n1')].sort())
  }
  return map
}

test('the messages together equal the state of the store', async () => {
  await fc.assert(
    fc.property(fc.array(wish, { maxLength: 40 }), (wishes) => {
      const desk = new Desk(storeWith({ networks: NETWORKS, nodes: [at('n1')] }), 'n1')
      for (const [what, number, variant] of wishes) {
        const change = changeFor(desk.store.view(), what, number, variant)
        if (change !== undefined) desk.apply(change)
        if (what === 'tell') desk.tell()
      }
      desk.tell()

      const view = desk.store.view()
      const known = new Map(
        [...desk.known].map(([id, { endpoints }]) => [id, [...endpoints.keys()].sort()]),
      )
      expect(known).toEqual(expected(view))
      const fresh = new Desk(desk.store, 'n1').known
      expect(desk.known).toEqual(fresh)
    }),
  )
})
