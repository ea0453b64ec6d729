/** Tests the properties of the real clocks that can be tested without waiting. */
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

test('the time since the boot increases, and began before this process', () => {
  const first = readBootMs()

  expect(first).toBeGreaterThan(process.uptime() * 1_000)
  expect(readBootMs()).toBeGreaterThanOrEqual(first)
})
