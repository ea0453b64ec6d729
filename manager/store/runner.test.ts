/** Tests when a runner sets an object aside and takes it back. `test/guards/faults.test.ts` has real parts. */
import { expect, test } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { applyTo, service, storeWith } from '../../test/build.ts'
import { newPatientRunner } from '../../test/runner.ts'
import { isolate, Runner, STALL_MS } from './runner.ts'

const fail = (): never => {
  throw new Error('odd')
}

test('an object is tried again after growing pauses, and at once after a change', () => {
  const store = storeWith({ services: [service({ id: 'a' })] })
  const clock = { nowMs: 0 }
  const runner = newPatientRunner(() => store.view(), clock)
  const tried: number[] = []
  const step = (): void => {
    runner.review()
    runner.run('part', () => isolate('services', 'a', () => tried.push(clock.nowMs) && fail()))
  }

  for (; clock.nowMs < 110_000; clock.nowMs += 1_000) step()
  const object = service({ id: 'a', spec: { annotations: { name: 'other' } } })
  applyTo(store, [{ kind: 'update', table: 'services', object }])
  step()

  expect(tried).toEqual([0, 5_000, 25_000, 105_000, 110_000])
  expect(runner.run('other', () => isolate('services', 'a', () => 1))).toBe(1)
})

test('a part pauses and starts anew if no object is to blame', () => {
  const clock = { nowMs: 0 }
  const runner = newPatientRunner(() => storeWith().view(), clock)

  runner.run('part', fail)

  expect([runner.run('part', () => 1), runner.takeBroken('part')]).toEqual([undefined, true])
  expect(runner.listFaults()).toEqual([{ table: '', id: '', parts: 'part', reason: 'odd' }])
  clock.nowMs = 5_000
  runner.review()
  expect([runner.run('part', () => 1), runner.listFaults()]).toEqual([1, []])
})

test.each([
  ['a suspended process is not blamed', 0, [STALL_MS, STALL_MS, STALL_MS], 0],
  ['a slow part gets more time before it pauses', 1, [STALL_MS, 20_000], 1],
])('%s', (_, share, expected, faults) => {
  const limits: number[] = []
  let cpuMs = 0
  const runFor = (limitMs: number): boolean => {
    limits.push(limitMs)
    cpuMs += share * limitMs
    return false
  }
  const runner = new Runner({ monotonicMs: () => 0, cpuMs: () => cpuMs, runFor }, silentLog, () =>
    storeWith().view(),
  )

  for (let count = 0; count < 3; count++) runner.run('part', () => 1)

  expect([limits, runner.listFaults().length]).toEqual([expected, faults])
})

test.each([
  [40, 40],
  [100, 45],
  [1_000, 0],
])('of %d runs a second, about %d get a time limit in the long run', (perSecond, expected) => {
  let [nowMs, limited] = [0, 0]
  const runFor = (): boolean => ++limited > 0
  const runner = new Runner({ monotonicMs: () => nowMs, cpuMs: () => 0, runFor }, silentLog, () =>
    storeWith().view(),
  )

  for (; nowMs < 40_000; nowMs += 1_000 / perSecond) {
    if (nowMs < 39_000) limited = 0
    runner.noteChange()
    runner.run('part', () => 1)
  }

  expect(Math.abs(limited - expected)).toBeLessThanOrEqual(2)
})
