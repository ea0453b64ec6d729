/** Tests how a node paces the health checks that follow each other quickly. */
import { expect, test } from 'vitest'
import { ProbePace } from './probe-pace.ts'

/** Returns how many checks begin within ten seconds if each container asks again after `pauseMs`. */
function count(containers: number, pauseMs: number): number {
  const pace = new ProbePace()
  const dueMs = Array.from({ length: containers }, () => 0)
  for (let checks = 0; ; checks++) {
    const nowMs = Math.min(...dueMs)
    if (nowMs >= 10_000) return checks
    const at = dueMs.indexOf(nowMs)
    dueMs[at] = nowMs + pace.getWaitMs(String(at), nowMs) + pauseMs
  }
}

test.each([
  [100, 1_000, 1_000],
  [2, 250, 80],
])('%i containers with an interval of %i ms are not delayed', (containers, pauseMs, checks) => {
  expect(count(containers, pauseMs)).toBe(checks)
})

test.each([1, 50])(
  '%i containers with an interval of 1 ms share the quick checks',
  (containers) => {
    expect(count(containers, 1)).toBeGreaterThanOrEqual(Math.max(100, 10 * containers))
    expect(count(containers, 1)).toBeLessThanOrEqual(130 + 11 * containers)
  },
)
