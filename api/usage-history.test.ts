/**
 * Tests the CPU and memory usage history and its routes: totals, gaps, fine and coarse resolution,
 * and size limits.
 */
import { expect, test } from 'vitest'
import { emptyNodeUsage, type NodeUsage } from '../proto/gen/container-streams.ts'
import { ApiClient } from '../test/api-client.ts'
import { TestBackend, WALL_MS } from '../test/backend.ts'
import { node, service, storeWith } from '../test/build.ts'
import { HISTORY_MS, SERVICE_HISTORIES_MAX, UsageHistory } from './usage-history.ts'

const WORLD = {
  nodes: [node({ id: 'n1' }), node({ id: 'n2' })],
  services: [service({ id: 's1', spec: { annotations: { name: 'web' } } })],
}
const view = storeWith(WORLD).view()
const N1 = { kind: 'node', id: 'n1' } as const

function usage(millicores: number, serviceIds: readonly string[] = []): NodeUsage {
  const services = serviceIds.map((serviceId) => ({ serviceId, millicores, memoryBytes: 100 }))
  return { ...emptyNodeUsage, millicores, memoryBytes: 1_000, services }
}

/**
 * Simulates the time from `fromMs` to `toMs` in steps of 5 s. In each step, node `n1` reports its
 * CPU and memory usage to the history, and the history takes a sample.
 */
function run(history: UsageHistory, fromMs: number, toMs: number, at: (ms: number) => number) {
  for (let nowMs = fromMs; nowMs < toMs; nowMs += 5_000) {
    history.report('n1', usage(at(nowMs)), nowMs)
    history.sample(view, nowMs)
  }
}

function readCpu(history: UsageHistory, spanMs: number, nowMs: number) {
  return history.read(N1, spanMs, nowMs).map(({ load }) => load?.cpu)
}

test('a point is the mean of its samples', () => {
  const history = new UsageHistory()
  run(history, 0, 20_000, (ms) => ms / 5)

  expect(readCpu(history, 30_000, 19_000)).toEqual([undefined, 0.5, 2.5])
})

test('the history covers the last day, and forgets older days', () => {
  const history = new UsageHistory()
  run(history, 0, 2.5 * HISTORY_MS, (ms) => 1_000 * Math.floor(ms / HISTORY_MS))

  expect(readCpu(history, HISTORY_MS, 2.5 * HISTORY_MS - 1)).toEqual([
    ...Array(180).fill(1),
    ...Array(180).fill(2),
  ])
})

test('a period without samples from a node is a gap, not stale values from an hour before', () => {
  const history = new UsageHistory()
  run(history, 0, 3_600_000, () => 1_000)
  history.sample(view, 3_630_000)
  expect(readCpu(history, 40_000, 3_630_000)).toEqual(Array(4).fill(undefined))

  run(history, 3_640_000, 3_650_000, () => 2_000)

  expect(readCpu(history, 60_000, 3_649_000)).toEqual([1, ...Array(4).fill(undefined), 2])
})

test('the history of a removed node is deleted', () => {
  const history = new UsageHistory()
  run(history, 0, 10_000, () => 1_000)

  history.sample(storeWith({}).view(), 10_000)

  expect(history.listNodes(10_000).size).toBe(0)
  expect(readCpu(history, 20_000, 10_000)).toEqual([undefined, undefined])
})

test('the number of services with a history is limited', () => {
  const ids = Array.from({ length: SERVICE_HISTORIES_MAX + 1 }, (_, number) => `s${number}`)
  const services = ids.map((id) => service({ id, spec: { annotations: { name: id } } }))
  const history = new UsageHistory()
  history.report('n1', usage(1, ids), 0)

  history.sample(storeWith({ ...WORLD, services }).view(), 0)

  const known = ids.filter((id) => history.read({ kind: 'service', id }, 1, 0)[0]?.load)
  expect(known).toHaveLength(SERVICE_HISTORIES_MAX)
})

test('the API sums a service over the nodes, and ignores services that do not exist', async () => {
  const backend = new TestBackend(WORLD)
  const client = new ApiClient(backend)
  backend.usageNowMs = 20_000
  backend.usageHistory.report('n1', usage(250, ['s1', 'invented']), 20_000)
  backend.usageHistory.report('n2', usage(500, ['s1']), 20_000)
  backend.usageHistory.sample(view, 20_000)

  const now = await client.ask('GET /tsswarm/v1/usage')
  const past = await client.ask('GET /tsswarm/v1/usage/history?service=web&seconds=20')

  expect(now.body).toEqual({
    Nodes: { n1: expect.objectContaining({ Cpu: 0.25, Memory: 1_000 }), n2: expect.anything() },
    Services: { s1: { Cpu: 0.75, Memory: 200 } },
    Routes: [],
  })
  const seconds = Math.round(WALL_MS / 1_000)
  expect(past.body).toEqual({
    Times: [seconds - 10, seconds],
    Cpu: [null, 0.75],
    Memory: [null, 200],
  })
})
