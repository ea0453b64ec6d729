/** Tests how addresses are kept from running out, and how networks change while they are in use. */
import { describe, expect, test } from 'vitest'
import type { Network, Node, Task } from '../../proto/gen/objects.ts'
import { emptyIpamConfig, emptyNetworkAttachment } from '../../proto/gen/specs.ts'
import { isEncrypted } from '../../rules/encryption.ts'
import { Desk } from '../../test/allocator-desk.ts'
import { cluster, network, node, type Part, storeWith, task } from '../../test/build.ts'
import { AssignmentSet } from '../dispatcher/assignments.ts'
import { NetworkBook } from '../dispatcher/network-book.ts'
import { CLUSTER_VERSION } from '../model/cluster-version.ts'
import type { Change } from '../store/change.ts'

const ROUTED = { name: 'web', labels: new Map([['tsswarm.route', 'web.test:80']]) }
const ON_SMALL = { networks: [{ ...emptyNetworkAttachment, target: 'small' }] }
const SMALL = network({
  id: 'small',
  ipam: [{ ...emptyIpamConfig, subnet: '10.9.0.0/28', gateway: '10.9.0.1' }],
})
const NEW_INGRESS = network({ id: 'ingress', vni: 0, ipam: [], mtu: 0, spec: { ingress: true } })
const PLUGINS = ['overlay', 'wireguard'].map((name) => ({ type: 'Network', name }))

function host(id: string, description: Part<Node['description']> = {}): Node {
  const usual = { version: CLUSTER_VERSION, plugins: PLUGINS }
  return node({ id, status: { addr: '192.168.0.1' }, description: { ...usual, ...description } })
}

function open(
  networks: readonly Network[],
  nodes: readonly Node[],
  tasks: readonly Task[] = [],
): Desk {
  const clusters = [cluster({ clusterVersion: CLUSTER_VERSION })]
  const desk = new Desk(storeWith({ clusters, networks, nodes, tasks }))
  desk.settle()
  return desk
}

function newTasks(count: number, part: Part<Task>): readonly Task[] {
  return Array.from({ length: count }, (_, at) => task({ id: `t${at}`, slot: at + 1, ...part }))
}

const put = (object: Task): Change => ({ kind: 'update', table: 'tasks', object })
const withState = (each: Task, state: 'assigned' | 'running' | 'failed'): Change =>
  put(task({ ...each, nodeId: 'n1', runningClusterMs: 1, status: { state } } as Part<Task>))
const withoutNode = (each: Task): Change =>
  put(task({ ...each, status: { state: 'pending', error: 'no suitable node' } } as Part<Task>))
const listHolders = ({ view }: Desk): readonly Task[] =>
  [...view.tasks.list()].filter(({ networks }) => networks[0]?.addresses.length)

/** Plays the scheduler, until no task is pending without a reason. */
function schedule(desk: Desk, decide: (each: Task) => Change): void {
  for (; ; desk.settle()) {
    const pending = [...desk.view.tasks.list()].filter(
      ({ status }) => status?.state === 'pending' && status.error === '',
    )
    if (pending.length === 0) return
    desk.apply(pending.map(decide))
  }
}

describe('a task that finds no node', () => {
  test('holds no address, and does not make the ingress network grow', () => {
    const desk = open([NEW_INGRESS], [host('n1')], newTasks(260, { serviceAnnotations: ROUTED }))

    schedule(desk, withoutNode)

    expect(listHolders(desk)).toEqual([])
    expect([...desk.view.tasks.list()].every(({ status }) => status?.state === 'pending')).toBe(
      true,
    )
    expect(desk.view.networks.get('ingress')?.ipam).toHaveLength(1)
  })

  test('reaches its later node only with an address, also after an election', () => {
    const desk = open([SMALL], [host('n1')], newTasks(1, { spec: ON_SMALL }))
    const listSent = (): readonly Task[] =>
      new AssignmentSet('n1', new NetworkBook(desk.view)).next(desk.view)?.updates ?? []
    schedule(desk, withoutNode)

    desk.apply([...desk.view.tasks.list()].map((each) => withState(each, 'assigned')))
    expect(listSent()).toEqual([])
    desk.elect()
    desk.settle()

    expect(listSent()).toMatchObject([{ networks: [{ addresses: ['10.9.0.2/28'] }] }])
  })
})

test('on a full network, a freed address goes to the replacement', () => {
  const desk = open([SMALL], [host('n1')], newTasks(20, { spec: ON_SMALL }))
  schedule(desk, (each) => withState(each, 'running'))
  const holders = listHolders(desk)
  const [crashed = task()] = holders
  const next = task({ id: 'next', replaces: crashed.id, spec: ON_SMALL })

  desk.apply([withState(crashed, 'failed'), { kind: 'create', table: 'tasks', object: next }])
  desk.settle()

  expect(holders).toHaveLength(13)
  expect(desk.view.tasks.get('next')?.networks).toEqual(crashed.networks)
})

describe('the ingress network', () => {
  test('has room for 1,000 nodes and 10,000 routed tasks with the default settings', () => {
    const nodes = Array.from({ length: 1_000 }, (_, at) => host(`n${at}`))
    const desk = open([NEW_INGRESS], nodes, newTasks(10_000, { serviceAnnotations: ROUTED }))

    schedule(desk, (each) => withState(each, 'assigned'))

    const addresses = [
      ...[...desk.view.nodes.list()].map(({ ingressAddress }) => ingressAddress),
      ...listHolders(desk).flatMap(({ networks }) => networks),
    ].flatMap((each) => each?.addresses ?? [])
    expect(new Set(addresses).size).toBe(11_000)
    expect(desk.view.networks.get('ingress')?.ipam.map(({ subnet }) => subnet)).toEqual([
      ...['10.0.0.0/24', '10.255.252.0/22', '10.255.224.0/20', '10.255.128.0/18'],
    ])
    desk.elect()
    expect(desk.settle()).toBe(0)
  })

  test('avoids a route of a node', () => {
    const nodes = [host('n1', { routes: ['10.255.0.0/16'] })]
    const desk = open([NEW_INGRESS], nodes, newTasks(300, { serviceAnnotations: ROUTED }))

    schedule(desk, (each) => withState(each, 'assigned'))

    expect(
      desk.view.networks
        .get('ingress')
        ?.ipam.slice(1)
        .map(({ subnet }) => subnet),
    ).toEqual(['10.254.252.0/22'])
  })
})

test.each([
  [1_300, [1_250, 1_400, 1_450]],
  [1_000, [1_450, 1_400, 1_450]],
  [1_400, [1_350, 1_400, 1_350]],
])(
  'a later node with a link of %i bytes lowers the MTUs that may be lowered',
  (dataPathMtu, mtus) => {
    const fixed = new Map([['com.docker.network.driver.mtu', '1400']])
    const specs = [{}, { options: fixed }, { ipv6: true }]
    const asked = specs.map((spec, at) => network({ id: `w${at}`, vni: 0, ipam: [], mtu: 0, spec }))
    const desk = open(asked, [host('n1')])

    desk.apply([{ kind: 'create', table: 'nodes', object: host('n2', { dataPathMtu }) }])
    desk.settle()

    expect(asked.map(({ id }) => desk.view.networks.get(id)?.mtu)).toEqual(mtus)
  },
)

test("the swarm's setting encrypts present and later networks, unless their options forbid it", () => {
  const plain = network({ id: 'plain', spec: { options: new Map([['encrypted', 'false']]) } })
  const desk = open([{ ...SMALL, vni: plain.vni + 1 }, plain], [host('n1')])
  const [stored = cluster()] = desk.view.clusters.list()
  const object = { ...stored, spec: stored.spec && { ...stored.spec, encryptsNetworks: true } }

  desk.apply([{ kind: 'update', table: 'clusters', object }])
  desk.settle()
  desk.apply([{ kind: 'create', table: 'networks', object: NEW_INGRESS }])
  desk.settle()

  const encrypted = [...desk.view.networks.list()].filter(isEncrypted)
  expect(encrypted.map(({ id, mtu, keyGeneration }) => [id, mtu, keyGeneration]).sort()).toEqual([
    ['ingress', 1_370, 1],
    ['small', 1_370, 1],
  ])
})
