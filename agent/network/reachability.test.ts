/**
 * Tests when other nodes are considered unreachable. The scenarios cover nodes that answer probes,
 * stop answering, and recover after a while.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../lib/random.ts'
import { emptyEndpoint } from '../../proto/gen/dispatcher.ts'
import type { NetworkTable } from '../../proto/network-table.ts'
import { network } from '../../test/build.ts'
import { listPeers, type ProbeTarget, Reachability, skipUnreachable } from './reachability.ts'

const [NEAR, FAR] = ['192.0.2.2', '192.0.2.3']
const STEP_MS = 10

/**
 * A simulated network in which time passes in steps. The nodes in `answering` answer each probe
 * within 10 ms, and all others stay silent.
 */
class Net {
  readonly reachability = new Reachability(newSeededRandom(1))
  readonly answering: Set<string>
  /**
   * A simulated firewall applies this verdict to packets for the VXLAN port of the node `FAR`.
   * `reject` sends ICMP "port unreachable". `prohibit` sends ICMP "administratively prohibited", as
   * firewalld does, and the probing node ignores that error.
   */
  firewall: 'accept' | 'drop' | 'reject' | 'prohibit' = 'accept'
  /** False if `FAR` runs a version without the rules that answer probes. */
  hasRules = true
  /** The ICMP answers that `FAR` may still send. Linux allows six in a row, then one a second. */
  #answersLeft = 6
  nowMs = 0
  probes = 0

  constructor(peers: readonly string[] = [NEAR, FAR]) {
    this.answering = new Set(peers)
    this.reachability.setPeers({ addresses: new Set(peers), nodeCount: peers.length }, 0)
  }

  pass(ms: number): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs; ) {
      const asked = this.reachability.takeDue(this.nowMs)
      this.probes += asked.length
      this.nowMs += STEP_MS
      this.#answersLeft = Math.min(6, this.#answersLeft + STEP_MS / 1_000)
      for (const probe of asked) if (this.answering.has(probe.address)) this.#answer(probe)
    }
  }

  #answer(probe: ProbeTarget): void {
    let isFromRules = true
    if (probe.address === FAR) {
      const firewall = probe.port === 'vxlan' ? this.firewall : 'accept'
      const isSwallowed = probe.port === 'vxlan' && firewall === 'accept' && !this.hasRules
      if (firewall === 'drop' || isSwallowed || this.#answersLeft < 1) return
      this.#answersLeft -= 1
      if (firewall === 'prohibit') return
      isFromRules = this.hasRules && firewall === 'accept'
    }
    this.reachability.recordReply({ ...probe, isFromRules }, this.nowMs)
  }

  /** Advances time until the peer's "unreachable" flag has this value. Returns the time taken. */
  until(isUnreachable: boolean): number {
    const sinceMs = this.nowMs
    while (this.reachability.unreachable.has(FAR) !== isUnreachable) this.pass(STEP_MS)
    return this.nowMs - sinceMs
  }
}

test('a node that stops answering is skipped within 1.6 s, and used again within 1.1 s after its return', () => {
  for (let phaseMs = 0; phaseMs < 1_000; phaseMs += 90) {
    const net = new Net()
    net.pass(5_000 + phaseMs)

    net.answering.delete(FAR)
    expect(net.until(true)).toBeLessThanOrEqual(1_600)
    expect([...net.reachability.unreachable]).toEqual([[FAR, 'silent']])
    net.pass(phaseMs)
    net.answering.add(FAR)
    expect(net.until(false)).toBeLessThanOrEqual(1_100)
  }
})

test.each(['drop', 'reject', 'prohibit'] as const)(
  'a node is skipped within 1.6 s while a firewall blocks its VXLAN port (%s)',
  (firewall) => {
    const net = new Net()
    net.pass(5_000)

    net.firewall = firewall
    expect(net.until(true)).toBeLessThanOrEqual(1_600)
    const found = net.reachability.unreachable
    net.pass(60_000)
    expect(net.reachability.unreachable).toBe(found)
    expect([...found]).toEqual([[FAR, 'vxlan-blocked']])
    net.firewall = 'accept'
    expect(net.until(false)).toBeLessThanOrEqual(2_200)
  },
)

test.each(['drop', 'reject', 'prohibit'] as const)(
  'a node is skipped if its VXLAN port was blocked from the start (%s)',
  (firewall) => {
    const net = new Net()
    net.firewall = firewall

    net.pass(2_000)

    expect([...net.reachability.unreachable]).toEqual([[FAR, 'vxlan-blocked']])
  },
)

test('a node is used through a downgrade and an upgrade, until it stops answering', () => {
  const net = new Net()
  net.pass(5_000)
  const found = net.reachability.unreachable

  net.hasRules = false
  net.pass(60_000)
  net.hasRules = true
  net.pass(10_000)
  net.hasRules = false
  net.pass(10_000)
  expect(net.reachability.unreachable).toBe(found)

  net.answering.delete(FAR)
  expect(net.until(true)).toBeLessThanOrEqual(1_600)
})

test('three lost probes in a row have no effect', () => {
  const net = new Net([FAR])
  net.pass(5_000)
  const found = net.reachability.unreachable

  for (let round = 0; round < 20; round++) {
    net.answering.delete(FAR)
    const { probes } = net
    while (net.probes < probes + 3) net.pass(STEP_MS)
    net.answering.add(FAR)
    net.pass(1_500)
  }

  expect(net.reachability.unreachable).toBe(found)
})

test('probes adapt to a node whose answers become slower', () => {
  const reachability = new Reachability(newSeededRandom(1))
  reachability.setPeers({ addresses: new Set([FAR]), nodeCount: 1 }, 0)
  const arriving = new Map<number, ProbeTarget>()
  let probes = 0

  for (let nowMs = 0; nowMs < 65_000; nowMs += STEP_MS) {
    const probe = arriving.get(nowMs)
    if (probe !== undefined) reachability.recordReply({ ...probe, isFromRules: true }, nowMs)
    for (const due of reachability.takeDue(nowMs)) {
      arriving.set(nowMs + (nowMs < 5_000 ? 10 : 200), due)
      probes += 1
    }
  }

  // The node may answer only one probe per second.
  expect(probes).toBeLessThan(65)
  expect(reachability.unreachable.size).toBe(0)
})

test('a node that answers for the first time after an hour is still watched', () => {
  const net = new Net([FAR])
  net.answering.delete(FAR)
  net.pass(3_600_000)
  net.firewall = 'drop'

  net.answering.add(FAR)

  expect(net.until(true)).toBeLessThan(10_000)
})

test('a node that never answered is used normally', () => {
  const net = new Net()
  net.answering.delete(FAR)

  net.pass(60_000)

  expect(net.reachability.unreachable.size).toBe(0)
})

test('each node gets one probe a second', () => {
  const net = new Net()

  net.pass(10_000)

  expect(net.probes).toBeLessThanOrEqual(20)
})

const listAddresses = (count: number): readonly string[] =>
  Array.from({ length: count }, (_, at) => `10.0.${at >> 8}.${at & 255}`)

test.each([200, 500, 1_000])('among %i nodes, a silent one is skipped within 1.8 s', (count) => {
  const net = new Net([FAR, ...listAddresses(count - 1)])
  net.pass(2_000)

  for (let phaseMs = 0; phaseMs < 1_300; phaseMs += 90) {
    net.pass(phaseMs)
    net.answering.delete(FAR)
    expect(net.until(true)).toBeLessThanOrEqual(1_800)
    expect([...net.reachability.unreachable]).toEqual([[FAR, 'silent']])
    net.answering.add(FAR)
    net.until(false)
  }
})

test.each([1_000, 1_500])('a node sends at most 770 probes a second to %i nodes', (count) => {
  const net = new Net(listAddresses(count))

  net.pass(count * 13)

  expect(net.probes / (net.nowMs / 1_000)).toBeLessThanOrEqual(770)
})

test('1,000 nodes that probe the same node stay within the limits of its kernel', () => {
  const random = newSeededRandom(1)
  const nodes = Array.from({ length: 1_000 }, () => new Reachability(random))
  for (const node of nodes) node.setPeers({ addresses: new Set([FAR]), nodeCount: 1_000 }, 0)
  const counts: number[] = []

  for (let nowMs = 0; nowMs < 4_000; nowMs += 20) {
    const asking = nodes.filter((node) => node.takeDue(nowMs).length > 0)
    for (const node of asking)
      node.recordReply({ address: FAR, port: 'vxlan', isFromRules: true }, nowMs)
    counts.push(asking.length)
  }

  // Probes must stay below the ICMP rate limits of Linux: bursts of 50 replies, and 1,000 replies
  // per second.
  expect(Math.max(...counts)).toBeLessThan(50)
  expect(counts.reduce((sum, count) => sum + count) / 4).toBeLessThan(800)
})

function table(places: readonly (readonly [service: string, nodeAddr: string])[]): NetworkTable {
  const tasks = places.map(([serviceId, nodeAddr], at) => ({
    ...{ ...emptyEndpoint, id: `t${at}`, serving: true, serviceId, nodeAddr },
  }))
  const end = { ...emptyEndpoint, id: 'n1', nodeAddr: '192.0.2.1' }
  return {
    network: network({ id: 'front' }),
    endpoints: new Map([...tasks, end].map((each) => [each.id, each])),
    services: new Map(),
  }
}

const servingIn = (tables: readonly NetworkTable[]): readonly string[] =>
  tables
    .flatMap(({ endpoints }) => [...endpoints.values()].filter((each) => each.serving))
    .map(({ id }) => id)

test('tasks on unreachable nodes are skipped if the service has other serving tasks', () => {
  const tables = [
    table([
      ['web', '192.0.2.1'],
      ['web', FAR],
      ['db', FAR],
    ]),
  ]

  expect(listPeers(tables, 'n1')).toEqual({ addresses: new Set([FAR]), nodeCount: 1 })
  expect(servingIn(skipUnreachable(tables, new Map([[FAR, 'silent']])))).toEqual(['t0', 't2'])
  expect(skipUnreachable(tables, new Map([[NEAR, 'silent']]))[0]).toBe(tables[0])
})

test.each([
  ['an overlay network', { vni: 4_097 }, ['t0']],
  [
    'an encrypted network',
    { vni: 4_097, spec: { options: new Map([['encrypted', '']]) } },
    ['t0', 't1'],
  ],
  ['a macvlan network', { vni: 0 }, ['t0', 't1']],
])('a blocked VXLAN port matters only to networks that use it: %s', (_name, fields, serving) => {
  const places = table([
    ['web', '192.0.2.1'],
    ['web', FAR],
  ])
  const tables = [{ ...places, network: network({ id: 'front', ...fields }) }]

  expect(servingIn(skipUnreachable(tables, new Map([[FAR, 'vxlan-blocked']])))).toEqual(serving)
})
