/** Tests which routers a manager follows, what it counts, and who writes a canary's verdict. */
import { setImmediate as settle } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { newSeededRandom } from '../../lib/random.ts'
import { Figures } from '../../manager/autoscaling/figures.ts'
import { REQUESTS_MAX } from '../../manager/model/routes/route-counts.ts'
import type { FromContainer, ToContainer } from '../../proto/gen/container-streams.ts'
import type { CanaryVerdict } from '../../proto/gen/control.ts'
import { emptyRouteCount, type RouteCount } from '../../proto/gen/routes.ts'
import type { ClientStream } from '../../proto/rpc.ts'
import { node, storeWith } from '../../test/build.ts'
import { CanaryWorld, ROUTE } from '../../test/canary-world.ts'
import { newPatientRunner } from '../../test/runner.ts'
import { newStreamPair } from '../io/stream-pair.ts'
import { RouteCollector } from './route-collector.ts'

async function newWorld() {
  const nodes = [
    node({ id: 'router', description: { router: { error: '' } } }),
    node({ id: 'old' }),
  ]
  const shop = new CanaryWorld({}, { nodes }).update('new', '10%,promote=auto').run(2)
  const streams = new Map<string, ClientStream<ToContainer, FromContainer>>()
  const leader = { isLeading: false, verdicts: [] as CanaryVerdict[] }
  const collector = new RouteCollector({
    runner: newPatientRunner(() => storeWith({}).view()),
    view: () => shop.world.view,
    random: newSeededRandom('routes'),
    log: silentLog,
    figures: new Figures(),
    open: async (nodeId) => {
      const { near, far } = newStreamPair<FromContainer, ToContainer>()
      streams.set(nodeId, far)
      return { ...near, close: () => near.cancel() }
    },
    problems: { listed: [], isComplete: true },
    writeFailure: async () => undefined,
    isLeading: () => leader.isLeading,
    write: async (verdict) => leader.verdicts.push(verdict),
  })
  const round = async (monotonicMs: number): Promise<void> => {
    collector.round({ monotonicMs, wallMs: monotonicMs })
    await settle()
  }
  const report = async (...parts: Partial<RouteCount>[]): Promise<void> => {
    const base = { ...emptyRouteCount, serviceId: shop.web.id, route: ROUTE }
    const routeUsage = { periodMs: 2_000, counts: parts.map((part) => ({ ...base, ...part })) }
    await streams.get('router')?.send({ body: { kind: 'routeUsage', routeUsage } })
    await settle()
  }
  const [stable = '', canary = ''] = [false, true].map(
    (is) => shop.listUp().find((task) => task.canary === is)?.id,
  )
  await round(0)
  return { shop, streams, leader, collector, round, report, stable, canary }
}

test('a manager follows only routers, and only while there are routes', async () => {
  const { shop, streams, collector, round, report } = await newWorld()
  await report({ requests: 1 })
  expect([...streams.keys()]).toEqual(['router'])

  shop.send({ kind: 'serviceRemove', serviceRemove: { id: shop.web.id } })
  await round(10_000)

  expect(streams.get('router')?.signal.aborted).toBe(true)
  expect(collector.book.list(10_000)).toEqual([])
})

test('totals stay, and rates cover the last 30 s', async () => {
  const { collector, round, report, stable, canary } = await newWorld()

  for (let nowMs = 2_000; nowMs <= 60_000; nowMs += 2_000) {
    await round(nowMs)
    await report(
      { taskId: stable, requests: nowMs > 30_000 ? 30 : 90, latencyMs: 8 },
      { requests: 10 },
      { taskId: canary, requests: 4, errors: 2, latencyMs: 50 },
    )
  }

  expect(collector.book.list(60_000)).toMatchObject([
    {
      version: 'stable',
      total: { requests: 2_100 },
      recent: { requestsPerSecond: 20, latencyMs: 6 },
    },
    {
      version: 'canary',
      total: { errors: 60, latencySumMs: 6_000 },
      recent: { errorsPerSecond: 1 },
    },
  ])
  expect(collector.book.list(90_000)[1]).toMatchObject({
    total: { requests: 120 },
    recent: { requestsPerSecond: 0, latencyMs: undefined },
  })
})

test('a report counts only for routes that exist, and within bounds', async () => {
  const { collector, report } = await newWorld()

  await report(
    { route: 'other.test', requests: 1 },
    { serviceId: 'none', requests: 1 },
    { requests: 2, errors: 9 },
    { requests: 2 ** 50 },
    { requests: 2 ** 50 },
  )

  expect(collector.book.list(0)).toMatchObject([{ total: { requests: REQUESTS_MAX, errors: 2 } }])
})

test('a new leader judges by the requests that it saw as a follower', async () => {
  const { leader, round, report, stable, canary } = await newWorld()
  await report({ taskId: stable, requests: 90 }, { taskId: canary, requests: 10, errors: 5 })

  await round(1_000)
  expect(leader.verdicts).toEqual([])
  leader.isLeading = true
  await round(2_000)

  expect(leader.verdicts[0]?.failure).toContain('failed 5 of 10 requests')
})

test("the router's own answers do not excuse a canary", async () => {
  const { leader, round, report, stable, canary } = await newWorld()
  leader.isLeading = true

  await report({ requests: 500, errors: 500 })
  await report({ taskId: stable, requests: 90 }, { taskId: canary, requests: 10, errors: 5 })
  await round(1_000)

  expect(leader.verdicts).toHaveLength(1)
})
