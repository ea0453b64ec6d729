/** Plants endless and slow code in a route, and tests that it is ended and that others are served. */
import { globSync, readFileSync } from 'node:fs'
import { Readable } from 'node:stream'
import { afterEach, expect, test, vi } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { silentLog } from '../../lib/log.ts'
import type { Stopwatch } from '../../manager/store/runner.ts'
import type { AuditEntry } from '../../rules/api/access.ts'
import { ApiClient } from '../../test/api-client.ts'
import { newTestStopwatch, spin } from '../../test/runner.ts'
import { TokenWorld } from '../../test/token-world.ts'
import { done, type Route } from '../route.ts'
import { ROUTES } from '../routes/all-routes.ts'
import { newApi } from './server.ts'

const PLANTED = 'GET /services'
const TOO_LONG = { status: 503, text: expect.stringContaining('the request takes too long') }
const REMOVAL = { kind: 'serviceRemove', serviceRemove: { id: 'x' } } as const

afterEach(() => void vi.restoreAllMocks())

async function plant(answer: Route['answer'], change: Partial<Stopwatch> = {}) {
  const route = ROUTES.find(({ method, path }) => `${method} ${path}` === PLANTED)
  const planted = vi.spyOn(defined(route, 'the route'), 'answer').mockImplementation(answer)
  const world = new TokenWorld()
  const clock = { nowMs: 0 }
  const audited: AuditEntry[] = []
  const api = newApi({
    backend: world.backend,
    log: silentLog,
    stopwatch: { ...newTestStopwatch(clock, 10), ...change },
    audit: { append: (entry) => audited.push(entry), read: () => Readable.from([]) },
  })
  const client = new ApiClient(world.backend, api)
  const newCaller = async () => {
    const authorization = `Bearer ${await world.createToken({ Role: 'operator' })}`
    return (operation: string) => client.askUnchecked(operation, undefined, { authorization })
  }
  return { ...world, planted, clock, audited, ask: await newCaller(), other: await newCaller() }
}

test.each<[string, Route['answer']]>([
  ['at its start', async () => spin()],
  ['after a read', async ({ backend }) => backend.read('stale').then(spin)],
  ['after a call of the engine', async ({ backend }) => backend.volumes.list().then(spin)],
  ['after an import', (api) => api.load(() => import('node:os')).then(spin)],
  ['in promise jobs', async () => Promise.resolve().then().then(spin)],
  ['in a plan', ({ backend }) => backend.runPlan(spin)],
])('a route that hangs %s is ended and audited, and others are served', async (_, answer) => {
  const { ask, other, audited } = await plant(answer)

  const [ended, ...served] = await Promise.all([
    ask(PLANTED),
    other('GET /nodes'),
    other('GET /tasks'),
  ])

  expect(ended).toMatchObject(TOO_LONG)
  expect(served.map(({ status }) => status)).toEqual([200, 200])
  expect(audited).toMatchObject([
    { Action: PLANTED, Status: 503, Reason: 'the request takes too long' },
  ])
})

test('a caller who repeats the request is refused without work, until the wait is over', async () => {
  const hang = vi.fn(spin)
  const { ask, clock, planted } = await plant(({ backend }) => backend.read('stale').then(hang))

  const replies = await Promise.all(Array.from({ length: 10 }, () => ask(PLANTED)))

  expect(replies).toMatchObject(replies.map(() => TOO_LONG))
  expect(hang).toHaveBeenCalledOnce()
  planted.mockRestore()
  expect(await ask(PLANTED)).toMatchObject(TOO_LONG)
  clock.nowMs += 20_000
  expect((await ask(PLANTED)).status).toBe(200)
})

test('a write is sent outside of the time limit, and a later end says that it may count', async () => {
  const watch = newTestStopwatch({ nowMs: 0 }, 20)
  let isLimited = false
  const runFor: Stopwatch['runFor'] = (limitMs, work) => {
    isLimited = true
    const hasEnded = watch.runFor(limitMs, work)
    isLimited = false
    return hasEnded
  }
  const { ask, backend } = await plant((api) => api.backend.write(REMOVAL).then(spin, spin), {
    ...watch,
    runFor,
  })
  const writes: boolean[] = []
  vi.spyOn(backend, 'write').mockImplementation(() => Promise.reject(writes.push(isLimited)))

  expect((await ask(PLANTED)).text).toContain('It may have taken effect')
  expect(writes).toEqual([false])
})

test('after a write, a route can catch the end of a plan, and run the next one', async () => {
  const { ask, clock } = await plant(async ({ act, backend }) => {
    await act(() => undefined)
    await backend.runPlan(spin).catch(() => undefined)
    return backend.runPlan(() => done())
  })
  // The caller rests after the slow plan.
  const ticking = setInterval(() => (clock.nowMs += 100), 1)

  expect((await ask(PLANTED).finally(() => clearInterval(ticking))).status).toBe(200)
})

test('a step that a busy host has kept waiting starts again with more time', async () => {
  const limits: number[] = []
  const watch = newTestStopwatch({ nowMs: 0 }, 10)
  const runFor: Stopwatch['runFor'] = (limitMs, work) =>
    watch.runFor(limits[limits.push(limitMs) - 1] ?? 0, work)
  const { ask } = await plant(async () => (limits.length === 1 ? spin() : done()), { runFor })

  expect((await ask(PLANTED)).status).toBe(200)
  expect(limits).toEqual([2_000, 10_000])
})

test('a route that never stops asking the backend is ended', async () => {
  const world = await plant(async ({ backend }) => {
    for (;;) await backend.read('stale').then(() => (world.clock.nowMs += 19))
  })

  expect(await world.ask(PLANTED)).toMatchObject(TOO_LONG)
})

test('after a slow step, other callers go first', async () => {
  const order: string[] = []
  const world = await plant(async ({ backend }) => {
    world.clock.nowMs += 50
    await backend.read('stale')
    order.push('slow')
    return done()
  })

  const slow = world.ask(PLANTED)
  for (const at of [1, 2, 3]) order.push(`${at}: ${(await world.other('GET /nodes')).status}`)
  world.clock.nowMs += 50
  await slow

  expect(order).toEqual(['1: 200', '2: 200', '3: 200', 'slow'])
})

test('no route imports a module within a step', () => {
  const importers = globSync(`${import.meta.dirname}/../{routes,stacks,swarm}/**/*.ts`).filter(
    (file) => !file.endsWith('.test.ts') && readFileSync(file, 'utf8').includes('await import('),
  )

  expect(importers).toEqual([])
})
