/**
 * Tests when other nodes are considered unreachable. The scenarios cover nodes that answer probes,
 * stop answering, and recover after a while.
 */
import { expect, test } from 'vitest'
import { newSeededRandom } from '../../../lib/random.ts'
import { Reachability } from './reachability.ts'

const [NEAR, FAR] = ['192.0.2.2', '192.0.2.3']
const STEP_MS = 10

/**
 * A simulated network in which time passes in steps. The nodes in `answering` answer each probe
 * after `roundTripMs`, and all others stay silent.
 */
class Net {
  readonly reachability: Reachability
  readonly answering: Set<string>
  /** The answers on their way, by arrival time. */
  readonly #arriving: Map<number, string[]> = new Map()
  /** The ICMP errors that `FAR` may still send. Linux allows six in a row, then one a second. */
  #answersLeft = 6
  roundTripMs = STEP_MS
  nowMs = 0
  probes = 0

  constructor(peers: readonly string[] = [NEAR, FAR], mayBeFiltered = false) {
    this.reachability = new Reachability({ random: newSeededRandom(1), mayBeFiltered })
    this.answering = new Set(peers)
    this.reachability.setPeers(new Set(peers), peers.length, 0)
  }

  pass(ms: number): void {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      const asked = this.reachability.takeDue(this.nowMs)
      this.probes += asked.length
      const answers = asked.filter((node) => this.#answers(node))
      const arrivalMs = this.nowMs + this.roundTripMs
      this.#arriving.set(arrivalMs, [...(this.#arriving.get(arrivalMs) ?? []), ...answers])
      this.nowMs += STEP_MS
      this.#answersLeft = Math.min(6, this.#answersLeft + STEP_MS / 1_000)
      for (const node of this.#arriving.get(this.nowMs) ?? [])
        this.reachability.recordAnswer(node, this.nowMs)
      this.#arriving.delete(this.nowMs)
    }
  }

  #answers(node: string): boolean {
    if (!this.answering.has(node) || (node === FAR && this.#answersLeft < 1)) return false
    if (node === FAR) this.#answersLeft -= 1
    return true
  }

  /** Advances time until `FAR` is unreachable, or is not. Returns the time taken. */
  until(isUnreachable: boolean): number {
    const sinceMs = this.nowMs
    while (
      this.reachability.unreachable.has(FAR) !== isUnreachable &&
      this.nowMs < sinceMs + 60_000
    )
      this.pass(STEP_MS)
    return this.nowMs - sinceMs
  }
}

test.each([
  [10, 1_600],
  [100, 1_600],
  [300, 1_900],
])('with a round trip of %i ms, a silent node is skipped within %i ms', (roundTripMs, limitMs) => {
  for (let phaseMs = 0; phaseMs < 1_100; phaseMs += 50) {
    const net = new Net()
    net.roundTripMs = roundTripMs
    net.pass(5_000 + phaseMs)
    expect(net.reachability.unreachable.size).toBe(0)

    net.answering.delete(FAR)

    expect(net.until(true)).toBeLessThanOrEqual(limitMs)
    expect([...net.reachability.unreachable]).toEqual([FAR])
  }
})

test('a node is used again within 0.3 s after its return', () => {
  for (let phaseMs = 0; phaseMs < 1_100; phaseMs += 50) {
    const net = new Net()
    net.pass(5_000)
    net.answering.delete(FAR)
    net.until(true)
    net.pass(phaseMs)

    net.answering.add(FAR)

    expect(net.until(false)).toBeLessThanOrEqual(300)
  }
})

test('a node that never answers is skipped within 1.2 s', () => {
  const net = new Net()
  net.answering.delete(FAR)

  expect(net.until(true)).toBeLessThanOrEqual(1_200)
})

test('if probes may be filtered, a node is skipped only after it has answered once', () => {
  const net = new Net([FAR], true)
  const found = net.reachability.unreachable
  net.answering.delete(FAR)
  net.pass(60_000)
  expect(net.reachability.unreachable).toBe(found)
  expect(net.probes).toBeLessThan(70)

  net.answering.add(FAR)
  net.pass(2_000)
  net.answering.delete(FAR)

  expect(net.until(true)).toBeLessThanOrEqual(1_600)
})

test('a node that is no longer probed is not unreachable', () => {
  const net = new Net()
  net.answering.delete(FAR)
  net.pass(2_000)
  expect([...net.reachability.unreachable]).toEqual([FAR])

  net.reachability.setPeers(new Set([NEAR]), 1, net.nowMs)

  expect(net.reachability.unreachable.size).toBe(0)
})

test('five lost probes in a row have no effect', () => {
  const net = new Net([FAR])
  net.pass(5_000)
  const found = net.reachability.unreachable

  for (let round = 0; round < 20; round++) {
    net.answering.delete(FAR)
    const { probes } = net
    while (net.probes < probes + 5) net.pass(STEP_MS)
    net.answering.add(FAR)
    net.pass(1_500)
  }

  expect(net.reachability.unreachable).toBe(found)
})

test('probes adapt to a node whose answers become slower', () => {
  const net = new Net([FAR])
  net.pass(5_000)
  const found = net.reachability.unreachable

  net.roundTripMs = 200
  net.pass(60_000)

  // The node may answer only one probe per second.
  expect(net.probes).toBeLessThan(66)
  expect(net.reachability.unreachable).toBe(found)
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
    expect([...net.reachability.unreachable]).toEqual([FAR])
    net.answering.add(FAR)
    net.until(false)
  }
})

test.each([
  [1_000, 'reachable'],
  [1_500, 'reachable'],
  [1_000, 'silent'],
])('a node sends at most 770 probes a second to %i %s nodes', (count, state) => {
  const net = new Net(listAddresses(count))
  if (state === 'silent') net.answering.clear()
  net.pass(count * 3)
  const { probes } = net

  net.pass(count * 13)

  expect((net.probes - probes) / ((count * 13) / 1_000)).toBeLessThanOrEqual(770)
})

test('1,000 nodes that probe the same node stay within the limits of its kernel', () => {
  const options = { random: newSeededRandom(1), mayBeFiltered: false }
  const nodes = Array.from({ length: 1_000 }, () => new Reachability(options))
  for (const node of nodes) node.setPeers(new Set([FAR]), 1_000, 0)
  const counts: number[] = []

  for (let nowMs = 0; nowMs < 4_000; nowMs += 20) {
    const asking = nodes.filter((node) => node.takeDue(nowMs).length > 0)
    for (const node of asking) node.recordAnswer(FAR, nowMs)
    counts.push(asking.length)
  }

  // Probes must stay below the ICMP rate limits of Linux: bursts of 50 replies, and 1,000 replies
  // per second.
  expect(Math.max(...counts)).toBeLessThan(50)
  expect(counts.reduce((sum, count) => sum + count) / 4).toBeLessThan(800)
})
