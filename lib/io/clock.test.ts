/** Tests the properties of the real clocks that can be tested without waiting. */
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { newFineWallClock, readBootMs, systemClock } from './clock.ts'

test('the system clock returns the wall time and a monotonic time', () => {
  const before = Date.now()
  const wall = systemClock.wallMs()
  const first = systemClock.monotonicMs()

  expect(wall).toBeGreaterThanOrEqual(before)
  expect(wall).toBeLessThanOrEqual(Date.now())
  expect(systemClock.monotonicMs()).toBeGreaterThanOrEqual(first)
})

test('the fine wall clock stays within 6 ms of the wall clock and does not go back', () => {
  const now = newFineWallClock()

  let last = 0
  for (let i = 0; i < 10_000; i++) {
    const time = now()
    expect(time).toBeGreaterThanOrEqual(last)
    last = time
  }

  // If the process is preempted between reading the two clocks, their difference looks too large.
  // So take many samples and check only the smallest.
  const differences = Array.from({ length: 100 }, () => Math.abs(now() - Date.now()))
  expect(Math.min(...differences)).toBeLessThan(6)
})

test('a process that is preempted between two reads sees no time go back', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.double({ min: 0, max: 12, noNaN: true }), { minLength: 30 }),
      (pauses) => {
        let trueMs = 0
        const nextPauses = pauses.values()
        const advance = (): number => {
          trueMs += nextPauses.next().value ?? 0.25
          return trueMs
        }
        const now = newFineWallClock({ monotonicMs: advance, wallMs: () => Math.floor(advance()) })

        const times = Array.from({ length: 40 }, now)

        expect(times).toEqual(times.toSorted((a, b) => a - b))
        expect(Math.abs(now() - trueMs)).toBeLessThan(7)
      },
    ),
  )
})

test.each([-60_000, 60_000])('the fine wall clock follows a jump of %i ms', (jumpMs) => {
  let wallMs = 100_000
  const now = newFineWallClock({ monotonicMs: () => 7, wallMs: () => wallMs })

  wallMs += jumpMs

  expect(now()).toBe(wallMs)
})

test('the time since the boot increases, and began before this process', () => {
  const first = readBootMs()

  expect(first).toBeGreaterThan(process.uptime() * 1_000)
  expect(readBootMs()).toBeGreaterThanOrEqual(first)
})
