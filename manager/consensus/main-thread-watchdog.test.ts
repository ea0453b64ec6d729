/** Tests what happens when the main thread stalls. Times are in 50 ms ticks. */
import { expect, test } from 'vitest'
import { MAIN_DEAD_TICKS, MAIN_STALLED_TICKS, MainThreadWatchdog } from './main-thread-watchdog.ts'

function stall(watch: MainThreadWatchdog, ticks: number): void {
  for (let tick = 0; tick < ticks; tick++) watch.observe(1)
}

test('the main thread is stalled after 3 s, dead after 30 s, and healthy again when it continues', () => {
  const watch = new MainThreadWatchdog()
  watch.observe(1)
  const states: (readonly boolean[])[] = []
  for (const ticks of [MAIN_STALLED_TICKS - 1, 1, MAIN_DEAD_TICKS - MAIN_STALLED_TICKS]) {
    stall(watch, ticks)
    states.push([watch.isStalled, watch.isDead])
  }

  watch.observe(2)

  expect(states).toEqual([
    [false, false],
    [true, false],
    [true, true],
  ])
  expect(watch.isStalled).toBe(false)
})

test('a stalled leader hands over immediately, and tries again at each election timeout', () => {
  const watch = new MainThreadWatchdog()
  const due: number[] = []
  watch.observe(1)

  for (let tick = 1; tick <= MAIN_STALLED_TICKS + 20; tick++) {
    watch.observe(1)
    if (watch.isHandOverDue) due.push(tick)
  }

  expect(due).toEqual([60, 70, 80])
})
