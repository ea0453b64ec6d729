/**
 * Sends generated requests to every route, as every kind of caller, directly and through another
 * node. No request may end the process, get status 500, block the main thread for a second, leak
 * memory, or change anything outside the caller's scope. A finding names the request that caused it.
 */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { newSeededRandom, type SeededRandom } from '../../lib/random.ts'
import { readCpuMs } from '../cpu-time.ts'
import { withDefinition } from '../engine-checks.ts'
import { measureHeap } from '../heap.ts'
import { mutate } from './mutations.ts'
import { editAll, listLargeRequests, newRequest, TARGETS } from './requests.ts'
import { newWorld, type World } from './world.ts'

const BLOCKED_MS_MAX = 1_000
const KEPT_BYTES_MAX = 30 * 2 ** 20
const TEST_MS = 600_000

/** Plays each round in a new cluster, and returns the faults with the first request of each. */
async function search(
  rounds: number,
  play: (world: World, random: SeededRandom) => Promise<void>,
): Promise<readonly string[]> {
  withDefinition()
  const faults = new Map<string, string>()
  let current = ''
  const report = (fault: string): void => void faults.set(fault, faults.get(fault) ?? current)
  const onError = (error: unknown): void => report(`the daemon would exit: ${error}`)
  // Processor time, unlike the clock, does not depend on the load of the machine.
  let lastMs = readCpuMs()
  const timer = setInterval(() => {
    if (readCpuMs() - lastMs > BLOCKED_MS_MAX) report('the main thread was blocked')
    lastMs = readCpuMs()
  }, 10)
  process.on('uncaughtException', onError).on('unhandledRejection', onError)
  try {
    for (let round = 0; round < rounds; round++) {
      const world = await newWorld(report)
      const send: World['send'] = (request) => {
        current = JSON.stringify({ round, ...request }).replace(/(.)\1{40,}/g, '$1…')
        return world.send(request)
      }
      const random = newSeededRandom(`${fc.readConfigureGlobal().seed}/${round}`)
      await play({ ...world, send }, random).finally(world.close)
    }
  } finally {
    clearInterval(timer)
    process.off('uncaughtException', onError).off('unhandledRejection', onError)
  }
  return [...faults].map(([fault, request]) => `${fault} after ${request.slice(0, 900)}`)
}

test('huge values cause no fault', { timeout: TEST_MS }, async () => {
  const faults = await search(1, async ({ send }) => {
    for (const target of TARGETS) for (const large of listLargeRequests(target)) await send(large)
  })

  expect(faults).toEqual([])
})

test('odd requests cause no fault and leak nothing', { timeout: TEST_MS }, async () => {
  const before = measureHeap()
  const faults = await search(12, async ({ send, ids }, random) => {
    const targets = [...TARGETS, ...TARGETS]
    while (targets.length > 0)
      for (const target of targets.splice(random.integer(targets.length), 1))
        await send(newRequest(random, target, ids))
  })

  expect(faults).toEqual([])
  expect(measureHeap() - before).toBeLessThan(KEPT_BYTES_MAX)
})

test('requests about volumes stay within their scope', { timeout: TEST_MS }, async () => {
  const targets = TARGETS.filter(({ operation }) => operation.includes(' /tsswarm/v1/volumes'))
  const faults = await search(1, async ({ send }, random) => {
    for (const role of ['view', 'deploy', 'operator'] as const)
      for (const { operation, call } of targets)
        for (const id of ['blog_files', 'blog_busy', 'blog_new', 'shop_new', 'shop_files'])
          for (const json of [call.body, call.body && mutate(random, call.body, undefined)])
            await send({ role, line: operation.replace('{name}', id), body: JSON.stringify(json) })
  })

  expect(targets.length).toBeGreaterThan(10)
  expect(faults).toEqual([])
})

test('edits of current and older versions cause no fault', { timeout: TEST_MS }, async () => {
  const faults = await search(8, async ({ send }, random) => {
    for (const role of ['deploy', 'operator'] as const) await editAll(random, send, role)
  })

  expect(faults).toEqual([])
})
