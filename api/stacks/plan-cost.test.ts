/** Tests that the largest plans take little processor time, and that every plan can be ended. */
import { expect, test, vi } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { readCpuMs } from '../../test/cpu-time.ts'
import { specOf, TokenWorld } from '../../test/token-world.ts'

const STACK = 'POST /tsswarm/v1/stacks/shop'
const TOKEN = { Role: 'deploy', Stacks: ['shop'] }
const PLAN_MS_MAX = 8_000

function stackOf(container: object): object {
  const Spec = { ...specOf('shop', 'web', container), Mode: { Replicated: { Replicas: 0 } } }
  return { Services: [{ Spec }] }
}

function withArgs(letter: string): object {
  return stackOf({ Args: Array.from({ length: 100_000 }, () => letter) })
}

async function measurePlan(world: TokenWorld): Promise<number> {
  const ask = await world.asNew(TOKEN)
  const startMs = readCpuMs()
  const { status, text } = await ask(`${STACK}?plan=1`, withArgs('a'))
  const usedMs = readCpuMs() - startMs
  expect([status, text.split('"After":"a"').length - 1]).toEqual([200, 100_000])
  return usedMs
}

test('a plan with many arguments is fast in a stack with many stored variables', async () => {
  const world = new TokenWorld()
  await world.succeed(STACK, stackOf({}))
  for (let revision = 0; revision < 10; revision++) {
    const entries = Array.from({ length: 500 }, (_, at) => [`A${at}`, `value-${revision}-${at}`])
    await world.succeed(`${STACK}/env`, { Set: Object.fromEntries(entries) })
  }

  expect(await measurePlan(world)).toBeLessThan(PLAN_MS_MAX)
})

test('a plan that replaces many arguments with many others is fast', async () => {
  const world = new TokenWorld()
  await world.succeed(STACK, withArgs('b'))

  expect(await measurePlan(world)).toBeLessThan(PLAN_MS_MAX)
})

async function startUpdated(): Promise<TokenWorld> {
  const world = new TokenWorld()
  for (const Image of ['web:1', 'web:2']) await world.succeed(STACK, stackOf({ Image }))
  return world
}

/** Ends each step of a plan after the first `count`. */
function endAfter({ backend }: TokenWorld, count: number): void {
  const run = backend.runPlan.bind(backend)
  let left = count
  vi.spyOn(backend, 'runPlan').mockImplementation(async (work) => {
    if (left-- > 0) return run(work)
    throw new SwarmError('resource-exhausted', 'the plan takes too long')
  })
}

test.each([
  [`${STACK}?plan=1`, 5, stackOf({})],
  [`${STACK}/rollback/plan`, 4, undefined],
  [`${STACK}/file/plan`, 4, { File: 'services: { web: { image: web } }' }],
  ['POST /tsswarm/v1/services/plan', 6, { Spec: specOf('shop', 'new') }],
  ['POST /tsswarm/v1/services/shop_web/rollback/plan', 2, undefined],
])('%s can be ended in each of its %i steps', async (operation, steps, body) => {
  const statuses: number[] = []
  for (let count = 0; count <= steps; count++) {
    const world = await startUpdated()
    const ask = await world.asNew(TOKEN)
    endAfter(world, count)
    statuses.push((await ask(operation, body)).status)
  }

  expect(statuses).toEqual([...Array.from({ length: steps }, () => 503), 200])
})

test('a stored deployment succeeds with a warning if its notes are ended', async () => {
  const world = await startUpdated()
  endAfter(world, 1)

  const { status, text } = await world.admin(STACK, stackOf({ Image: 'web:3' }))

  expect(status).toBe(200)
  expect(text.match(/the change is stored, but/g)).toHaveLength(1)
})
