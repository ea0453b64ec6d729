/**
 * Tests the usage history and its routes: means, gaps, wrong clocks, the merging of two histories,
 * marks, scopes and limits.
 */
import { expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../lib/clock.ts'
import type { View } from '../manager/store/view.ts'
import { emptyNodeUsage, type NodeUsage } from '../proto/gen/container-streams.ts'
import { emptyRevision } from '../proto/gen/objects.ts'
import { emptyUsageMark } from '../proto/gen/usage-history.ts'
import { emptySwarmVolume, emptyVolumeOutcome } from '../proto/gen/volumes.ts'
import { ApiClient, member } from '../test/api-client.ts'
import { TestBackend, WALL_MS } from '../test/backend.ts'
import { applyTo, node, service, storeWith, task } from '../test/build.ts'
import { CanaryWorld, ROUTE } from '../test/canary-world.ts'
import { type Asker, TokenWorld } from '../test/token-world.ts'
import { RouteUsageBook } from './route-usage.ts'
import { type Sample, SERIES_MAX, UsageHistory } from './usage-history.ts'
import { limitMarks, MARKS_MAX } from './usage-marks.ts'
import { HISTORY_MS, SAMPLE_MS } from './usage-series.ts'

const WORLD = {
  nodes: [node({ id: 'n1' }), node({ id: 'n2' })],
  services: [service({ id: 's1', spec: { annotations: { name: 'web' } } })],
}
const view = storeWith(WORLD).view()
const N1 = { kind: 'node', id: 'n1' } as const
const S1 = { kind: 'service', id: 's1' } as const

function usage(millicores: number, serviceIds: readonly string[] = []): NodeUsage {
  const services = serviceIds.map((serviceId) => ({ serviceId, millicores, memoryBytes: 100 }))
  return { ...emptyNodeUsage, millicores, memoryBytes: 1_000, services }
}

function at(ms: number, part: Partial<Sample> = {}): Sample {
  return { monotonicMs: ms, wallMs: ms, followedIds: [], routes: [], ...part }
}

/** Node `n1` reports in each step from `fromMs` to `toMs`, and the history takes a sample. */
function run(
  history: UsageHistory,
  [fromMs, toMs, stepMs = SAMPLE_MS]: readonly [number, number, number?],
  millicoresAt: (ms: number) => number,
): UsageHistory {
  for (let nowMs = fromMs; nowMs < toMs; nowMs += stepMs) {
    history.report('n1', usage(millicoresAt(nowMs), ['s1']), nowMs)
    history.sample(view, at(nowMs))
  }
  return history
}

function readCpu(history: UsageHistory, spanMs: number, wallMs: number) {
  return history.read(N1, spanMs, wallMs).map(({ means }) => means?.[0])
}

function copy(from: UsageHistory, to: UsageHistory, wallMs: number, state: View = view): void {
  for (const page of from.listPages(0)) to.merge(state, page, wallMs)
}

test('a point is the mean of its samples', () => {
  const history = run(new UsageHistory(), [0, 20_000], (ms) => ms / 5)

  expect(readCpu(history, 30_000, 19_000)).toEqual([undefined, 0.5, 2.5])
})

test.each([DAY_MS, HISTORY_MS])('the history covers %d ms, and forgets what is older', (spanMs) => {
  const history = new UsageHistory()
  run(history, [0, 2.5 * spanMs, spanMs / 720], (ms) => 1_000 * Math.floor(ms / spanMs))

  expect(readCpu(history, spanMs, 2.5 * spanMs - 1)).toEqual([
    ...Array(180).fill(1),
    ...Array(180).fill(2),
  ])
})

test('a period without samples from a node is a gap, not stale values from an hour before', () => {
  const history = run(new UsageHistory(), [0, 3_600_000], () => 1_000)
  history.sample(view, at(3_630_000))
  expect(readCpu(history, 40_000, 3_630_000)).toEqual(Array(4).fill(undefined))

  run(history, [3_640_000, 3_650_000], () => 2_000)

  expect(readCpu(history, 60_000, 3_649_000)).toEqual([1, ...Array(4).fill(undefined), 2])
})

test.each([
  ['ready', ['n1', 'n2']],
  ['disconnected', ['n1']],
] as const)(
  'a service has a gap while a %s node with its task is silent',
  (nodeState, followedIds) => {
    const tasks = [task({ serviceId: 's1', nodeId: 'n2', status: { state: 'running' } })]
    const nodes = [node({ id: 'n1' }), node({ id: 'n2', status: { state: nodeState } })]
    const state = storeWith({ ...WORLD, tasks, nodes }).view()
    const history = new UsageHistory()
    history.report('n1', usage(1_000, ['s1']), 0)
    history.sample(state, at(0, { followedIds }))
    history.report('n2', usage(1_000, ['s1']), 0)
    history.sample(state, at(10_000, { followedIds }))

    expect(history.read(S1, 20_000, 10_000).map(({ means }) => means?.[0])).toEqual([undefined, 2])
  },
)

test('an idle route has no requests, and only a silent majority of routers leaves a gap', () => {
  const followedIds = ['n1', 'n2', 'n3']
  const nodes = followedIds.map((id) => node({ id, description: { router: {} } }))
  const state = new CanaryWorld({}, { nodes }).world.view
  const [{ id } = service()] = state.services.list()
  const count = { serviceId: id, route: ROUTE, hasTask: true, latencyMs: 1, periodMs: 2_000 }
  const [history, book] = [new UsageHistory(), new RouteUsageBook()]
  const sample = (ms: number) =>
    history.sample(state, at(ms, { followedIds, routes: book.list(ms) }))
  history.report('n1', usage(1), 0)
  sample(0)
  history.report('n2', usage(1), 0)
  sample(10_000)
  for (const version of ['stable', 'canary'] as const)
    book.add([{ ...count, version, requests: 10, errors: 2 }], 20_000)
  sample(20_000)

  const points = history.read({ kind: 'requests', id }, 30_000, 20_000)
  expect(points.map(({ means }) => means)).toEqual([undefined, [0, 0], [10, 2]])
})

test.each([
  ['forward', 100 * DAY_MS + 5 * HOUR_MS],
  ['back', -33 * DAY_MS],
])('a clock that jumps %s spoils one point, which another manager repairs', (_, jumpMs) => {
  const nowMs = 60 * DAY_MS - 1
  const newMonth = () => run(new UsageHistory(), [30 * DAY_MS, nowMs, HOUR_MS], () => 1_000)
  const [wrong, right] = [newMonth(), newMonth()]
  const countGaps = (each: UsageHistory) =>
    readCpu(each, HISTORY_MS, nowMs).filter((cpu) => cpu !== 1).length

  run(wrong, [nowMs + jumpMs - MINUTE_MS, nowMs + jumpMs], () => 9_000)
  expect(countGaps(wrong)).toBe(1)

  copy(wrong, right, nowMs)
  copy(right, wrong, nowMs)
  expect([wrong, right].map(countGaps)).toEqual([0, 0])
})

test('a clock that is set back does not change a complete point', () => {
  const history = run(new UsageHistory(), [0, 20_000], () => 1_000)

  run(history, [0, 20_000], () => 9_000)

  expect(readCpu(history, 20_000, 19_000)).toEqual([1, 1])
})

test('a history that is loaded under a wrong clock is there once the clock is right', () => {
  const history = new UsageHistory()

  copy(
    run(new UsageHistory(), [DAY_MS, DAY_MS + 10_000], () => 1_000),
    history,
    0,
  )

  expect(readCpu(history, 10_000, DAY_MS)).toEqual([1])
})

test('two histories fill their gaps, and the mean of more samples wins', () => {
  const left = run(new UsageHistory(), [0, 15_000], () => 1_000)
  const right = run(new UsageHistory(), [10_000, 20_000], () => 2_000)
  run(right, [30_000, 40_000], () => 3_000)

  copy(left, right, 39_000)
  copy(right, left, 39_000)

  for (const each of [left, right])
    expect(readCpu(each, 40_000, 39_000)).toEqual([1, 2, undefined, 3])
})

test('the history of a removed object is deleted, and does not come back from another manager', () => {
  const history = run(new UsageHistory(), [0, 10_000], () => 1_000)
  const other = run(new UsageHistory(), [0, 10_000], () => 1_000)
  const later = storeWith({ index: 2 }).view()

  history.sample(later, at(10_000))
  copy(other, history, 10_000, later)

  expect(history.listNodes(10_000).size).toBe(0)
  expect([...history.listPages(0)]).toEqual([])
})

test('a manager that has not caught up keeps the history of objects that it does not know yet', () => {
  const [known, history] = [new UsageHistory(), new UsageHistory()]
  known.report('n1', usage(1_000), 0)
  known.sample(storeWith({ ...WORLD, index: 9 }).view(), at(0))
  const earlier = storeWith({ index: 8 }).view()

  copy(known, history, 0, earlier)
  history.sample(earlier, at(0))

  expect(readCpu(history, 10_000, 0)).toEqual([1])
})

test('the number of services with a history is limited, and a removed one makes room', () => {
  const ids = Array.from({ length: SERIES_MAX + 1 }, (_, number) => `s${number}`)
  const services = ids.map((id) => service({ id, spec: { annotations: { name: id } } }))
  const history = new UsageHistory()
  const listKnown = () => ids.filter((id) => history.read({ kind: 'service', id }, 1, 0)[0]?.means)
  history.report('n1', usage(1, ids), 0)

  history.sample(storeWith({ ...WORLD, services }).view(), at(0))
  expect(listKnown()).toEqual(ids.slice(0, -1))
  history.sample(storeWith({ ...WORLD, services: services.slice(1) }).view(), at(0))
  expect(listKnown()).toEqual(ids.slice(1))
})

test('a burst of deployments leaves the older marks and the newest one in place', () => {
  const markAt = (wallMs: number) => ({ ...emptyUsageMark, wallMs })
  const nowMs = 40 * DAY_MS
  const daily = Array.from({ length: 29 }, (_, day) => markAt((11 + day) * DAY_MS))
  const burst = Array.from({ length: 1_000 }, (_, n) => markAt(nowMs - HOUR_MS + n * 1_000))
  const failover = { ...markAt(nowMs - HOUR_MS + 500), kind: 'failover' } as const

  const kept = limitMarks([markAt(DAY_MS), ...daily, ...burst, failover], nowMs)

  expect(kept).toHaveLength(MARKS_MAX)
  expect(kept.slice(0, daily.length)).toEqual(daily)
  expect(kept).toContain(failover)
  expect(kept.at(-1)).toBe(burst.at(-1))
})

test('a deployment stays marked after the store has forgotten it, and a scaling is not marked', () => {
  const history = new UsageHistory()
  const changes = [['created'], ['replicas 1 -> 2'], ['image a -> b', 'x'.repeat(200)]]
  for (const [number, each] of [...changes.entries(), ...changes.entries()]) {
    const revision = { ...emptyRevision, number, createdMs: number, changes: each }
    history.mark(storeWith({ services: [service({ id: 's1', history: [revision] })] }).view(), 9)
  }

  expect(history.listMarks(S1).map(({ text }) => text)).toEqual([
    'revision 0: created',
    `revision 2: image a -> b, ${'x'.repeat(93)}…`,
  ])
})

test('marks name only the services, nodes and volumes that the caller may read', async () => {
  const world = await new TokenWorld().deploy()
  const state = await world.backend.read('stale')
  const services = [...state.services.list()]
  const shopId = services.find(({ spec }) => spec?.annotations?.name === 'shop_web')?.id ?? ''
  const wallMs = Math.max(...services.map(({ meta }) => meta?.createdMs ?? 0))
  const lost = node({
    id: 'lost',
    description: { hostname: 'attic' },
    status: { state: 'down' },
    lastContact: { clusterMs: 1, wallMs: wallMs + 1_000 },
  })
  const promotion = { ...emptyVolumeOutcome, kind: 'promote', toNodeId: 'lost' } as const
  const volume = {
    ...emptySwarmVolume,
    id: 'v1',
    name: 'ledger',
    users: [{ serviceId: shopId, slot: 0 }],
    outcomes: [
      { ...promotion, endedWallMs: wallMs - 1_000 },
      { ...promotion, endedWallMs: wallMs + 2_000 },
      { ...promotion, endedWallMs: wallMs + 3_000, error: 'no standby' },
      { ...promotion, endedWallMs: wallMs + 4_000, kind: 'backup' } as const,
    ],
  }
  const tasks = services.map(({ id, spec }) =>
    task({
      id: `of-${id}`,
      serviceId: id,
      nodeId: 'lost',
      serviceAnnotations: spec?.annotations ?? {},
      status: { state: 'running' },
    }),
  )
  applyTo(world.backend.store, [
    { kind: 'create', table: 'nodes', object: lost },
    { kind: 'create', table: 'volumes', object: volume },
    ...tasks.map((object) => ({ kind: 'create', table: 'tasks', object }) as const),
  ])
  world.backend.usageHistory.mark(await world.backend.read('stale'), wallMs)
  world.aheadMs = wallMs + 29 * DAY_MS - Date.now()
  const list = async (ask: Asker, query: string) => {
    const { status, body } = await ask(`GET /tsswarm/v1/usage/history?seconds=2592000&${query}`)
    const marks = member(body, 'Marks')
    return Array.isArray(marks) ? marks.map(({ Text }) => Text).sort() : status
  }
  await world.succeed('POST /tsswarm/v1/roles', { Name: 'own', Permissions: ['service:read'] })
  const own = await world.asNew({ Role: 'own', Stacks: ['shop'] })
  const blog = await world.asNew({ Role: 'view', Stacks: ['blog'] })

  expect(await list(world.admin, 'service=shop_web')).toEqual([
    'node attic went down',
    'revision 1: created',
    'volume ledger failed over to attic',
  ])
  expect(await list(own, 'service=shop_web')).toEqual([
    'a node went down',
    'a volume failed over to another node',
    'revision 1: created',
  ])
  expect(await list(world.admin, 'node=lost')).toHaveLength(4)
  expect(await list(blog, 'node=lost')).toEqual([
    'blog_web: revision 1: created',
    'node attic went down',
  ])
  expect(await list(blog, 'service=shop_web')).toBe(404)
  expect(await list(own, 'node=lost')).toBe(404)
  world.aheadMs += 2 * DAY_MS
  expect(await list(world.admin, 'service=shop_web')).toEqual([])
})

test('the API sums a service over the nodes, and ignores services that do not exist', async () => {
  const backend = new TestBackend(WORLD)
  const client = new ApiClient(backend)
  backend.usageNowMs = 20_000
  backend.usageHistory.report('n1', usage(250, ['s1', 'invented']), 20_000)
  backend.usageHistory.report('n2', usage(500, ['s1']), 20_000)
  backend.usageHistory.sample(view, at(20_000, { wallMs: WALL_MS }))

  const now = await client.ask('GET /tsswarm/v1/usage')
  const past = await client.ask('GET /tsswarm/v1/usage/history?service=web&seconds=20')
  const tooLong = await client.ask('GET /tsswarm/v1/usage/history?service=web&seconds=2592001')

  expect(now.body).toEqual({
    Nodes: { n1: expect.objectContaining({ Cpu: 0.25, Memory: 1_000 }), n2: expect.anything() },
    Services: { s1: { Cpu: 0.75, Memory: 200 } },
    Routes: [],
  })
  const seconds = WALL_MS / 1_000
  expect(past.body).toEqual({
    Times: [seconds - 10, seconds],
    Cpu: [null, 0.75],
    Memory: [null, 200],
    Marks: [],
  })
  expect(tooLong.status).toBe(400)
})
