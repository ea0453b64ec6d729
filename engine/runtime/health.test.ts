/**
 * Table-driven tests for health checks: which settings apply to a container, when the next check is
 * due, and how results affect the health status.
 */
import { expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { emptyHealth, type Health } from '../../proto/gen/objects.ts'
import { emptyHealthcheck, type Healthcheck } from '../../proto/gen/specs.ts'
import {
  beginProbe,
  cancelProbe,
  endProbe,
  findCheck,
  getProbe,
  type HealthMonitor,
  isDue,
  newHealthMonitor,
  type ProbeResult,
  schedule,
  scheduleForTask,
  shouldReport,
  toReported,
} from './health.ts'

const OK: ProbeResult = { kind: 'exited', exitCode: 0, output: 'fine' }
const BAD: ProbeResult = { kind: 'exited', exitCode: 7, output: 'ill' }
const LATE: ProbeResult = { kind: 'late', output: '' }

function check(part: Partial<Healthcheck> = {}): Healthcheck {
  const filled = findCheck({ ...emptyHealthcheck, test: ['CMD', 'x'], ...part })
  if (filled === undefined) throw new Error('there is a check')
  return filled
}

/** The wall clock is 1,000,000 ms ahead of the monotonic clock. */
const at = (nowMs: number) => ({ nowMs, wallMs: 1_000_000 + nowMs })

/**
 * Returns the health check state for a container that started at time 0 and has been monitored ever
 * since.
 */
function watched(part: Partial<Healthcheck> = {}, known?: Health): HealthMonitor {
  return schedule(newHealthMonitor(check(part), known), 1_000_000, at(0))
}

test('a container that has never been healthy outlasts its failed checks until its grace ends', () => {
  const start = schedule(
    newHealthMonitor(check({ retries: 1 }), undefined, 100_000),
    1_000_000,
    at(0),
  )
  const failing = [BAD, BAD, BAD].reduce(probe, start)

  expect(failing.health).toMatchObject({ state: 'starting', failingStreak: 3 })
  expect(probe(failing, BAD).health.state).toBe('unhealthy')
  expect([OK, BAD].reduce(probe, start).health.state).toBe('unhealthy')
})

/** Simulates one health check. The check starts at its scheduled time and takes 10 ms. */
function probe(watch: HealthMonitor, result: ProbeResult): HealthMonitor {
  const dueMs = watch.schedule?.nextMs ?? 0
  return endProbe(beginProbe(watch, 1, at(dueMs)), result, at(dueMs + 10))
}

const probeAll = (watch: HealthMonitor, results: readonly ProbeResult[]): HealthMonitor =>
  results.reduce(probe, watch)

const WANTED = { ...emptyHealthcheck, test: ['CMD', 'w'], intervalMs: 1, retries: 2 }
const IMAGE = {
  test: ['CMD-SHELL', 'i'],
  intervalMs: 9,
  timeoutMs: 8,
  retries: 7,
  startPeriodMs: 6,
  startIntervalMs: 5,
}
const DEFAULTS = {
  intervalMs: 30_000,
  timeoutMs: 30_000,
  retries: 3,
  startPeriodMs: 0,
  startIntervalMs: 5_000,
}

test.for<[string, Healthcheck | undefined, Healthcheck | undefined, Healthcheck | undefined]>([
  ['nobody says anything', undefined, undefined, undefined],
  ['the image alone does', undefined, IMAGE, IMAGE],
  [
    'the service alone does',
    { ...emptyHealthcheck, test: ['CMD', 'w'] },
    undefined,
    { ...DEFAULTS, test: ['CMD', 'w'] },
  ],
  [
    'both do: the image fills what the service leaves out',
    WANTED,
    IMAGE,
    { ...IMAGE, test: ['CMD', 'w'], intervalMs: 1, retries: 2 },
  ],
  [
    'the service brings times and the image the test',
    { ...WANTED, test: [] },
    IMAGE,
    { ...IMAGE, intervalMs: 1, retries: 2 },
  ],
  ['the service wants none', { ...emptyHealthcheck, test: ['NONE'] }, IMAGE, undefined],
  ['the image says none', { ...WANTED, test: [] }, { ...IMAGE, test: ['NONE'] }, undefined],
  ['the image makes no sense', undefined, { ...IMAGE, test: ['curl'] }, undefined],
])('findCheck() when %s', ([, wanted, image, expected]) => {
  expect(findCheck(wanted, image)).toEqual(expected)
})

test.for<[string, Partial<Healthcheck>, readonly ProbeResult[], Health['state'], number]>([
  ['nothing is known', {}, [], 'starting', 0],
  ['one succeeds', {}, [OK], 'healthy', 0],
  ['one fails first', {}, [BAD], 'starting', 1],
  ['it never succeeds', {}, [BAD, BAD, BAD], 'unhealthy', 3],
  ['failures are not in a row', {}, [BAD, BAD, OK, BAD, BAD], 'healthy', 2],
  ['it worked once', {}, [OK, BAD, LATE, BAD], 'unhealthy', 3],
  ['one failure is enough', { retries: 1 }, [OK, BAD], 'unhealthy', 1],
  ['it takes too long', { retries: 1 }, [LATE], 'unhealthy', 1],
  [
    'it cannot be run',
    { retries: 1 },
    [{ kind: 'failed', error: new SwarmError('internal', 'no such program') }],
    'unhealthy',
    1,
  ],
  [
    'it fails in the start period',
    { retries: 1, startPeriodMs: 20_000 },
    [BAD, BAD],
    'starting',
    0,
  ],
  [
    'it succeeded in the start period, which ends with that',
    { retries: 1, startPeriodMs: 200_000 },
    [OK, BAD],
    'unhealthy',
    1,
  ],
  // The checks run 5, 10 and 12 s after the container starts. The start period ends at 12 s.
  // Earlier failures do not count, but a failure at exactly 12 s does.
  [
    'it fails to the end of the start period',
    { retries: 1, startPeriodMs: 12_000 },
    [BAD, BAD, BAD],
    'unhealthy',
    1,
  ],
])('health status when %s', ([, part, results, state, failingStreak]) => {
  expect(probeAll(watched(part), results).health).toMatchObject({ state, failingStreak })
})

test.for<[string, Partial<Healthcheck>, readonly ProbeResult[], number]>([
  ['an interval after the start', { intervalMs: 4_000 }, [], 4_000],
  ['an interval after the end of the one before', { intervalMs: 4_000 }, [OK], 8_010],
  ['a start interval after the start', { startPeriodMs: 60_000 }, [], 5_000],
  [
    'a start interval after a failure in the start period',
    { startPeriodMs: 60_000 },
    [BAD],
    10_010,
  ],
  ['an interval after the first success', { startPeriodMs: 60_000 }, [OK], 35_010],
  ['at the end of the start period', { startPeriodMs: 7_000 }, [BAD], 7_000],
  ['an interval later from then on', { startPeriodMs: 7_000 }, [BAD, BAD], 37_010],
])('the next check is due %s', ([, part, results, dueMs]) => {
  const watch = probeAll(watched(part), results)

  expect(isDue(watch, dueMs - 1)).toBe(false)
  expect(isDue(watch, dueMs)).toBe(true)
})

/** Runs all checks of a new container until it has `state`. A late check takes its whole timeout. */
function runUntil(
  state: Health['state'],
  part: Partial<Healthcheck>,
  answer: (nowMs: number) => ProbeResult,
  begin = scheduleForTask,
): { readonly nowMs: number; readonly health: Health; readonly count: number } {
  let watch = begin(newHealthMonitor(check(part)), 1_000_000, at(0))
  let [nowMs, count] = [0, 0]
  while (watch.health.state !== state && nowMs < 1_000_000) {
    while (!isDue(watch, nowMs)) nowMs += 10
    const [result, running] = [answer(nowMs), beginProbe(watch, ++count, at(nowMs))]
    nowMs += result === LATE ? getProbe(watch, nowMs).timeoutMs : 10
    watch = endProbe(running, result, at(nowMs))
  }
  return { nowMs, health: watch.health, count }
}

test.for([
  [0, 210],
  [700, 920],
  [4_000, 5_020],
  [40_000, 50_020],
] as const)('a task that works after %i ms is healthy within %i ms', ([readyMs, latestMs]) => {
  const { nowMs, count } = runUntil('healthy', {}, (ms) => (ms >= readyMs ? OK : BAD))

  expect(nowMs).toBeLessThanOrEqual(latestMs)
  expect(count).toBeLessThan(25)
})

test.for<[string, (nowMs: number) => ProbeResult]>([
  ['always fails', () => BAD],
  ['hangs', () => LATE],
  ['works only for its first second', (ms) => (ms < 1_000 ? OK : BAD)],
  ['works for twelve seconds', (ms) => (ms < 12_000 ? OK : BAD)],
])('extra checks do not change when a task that %s becomes unhealthy', ([, answer]) => {
  for (const part of [{}, { retries: 1 }, { intervalMs: 10_000, startPeriodMs: 60_000 }]) {
    const regular = runUntil('unhealthy', part, answer, schedule)
    const extra = runUntil('unhealthy', part, answer)

    expect(extra.count).toBeGreaterThan(regular.count)
    expect(extra.nowMs).toBe(regular.nowMs)
    expect(extra.health.results.filter(({ exitCode }) => exitCode !== 0)).toEqual(
      regular.health.results.filter(({ exitCode }) => exitCode !== 0),
    )
  }
})

test('a healthy task gets no extra check after a restart of the process', () => {
  const known = newHealthMonitor(check(), { ...emptyHealth, state: 'healthy' })

  expect(isDue(scheduleForTask(known, 1_000_000, at(0)), 20_000)).toBe(false)
})

test('no check is due while another one runs, or before the container is first observed', () => {
  const watch = watched({ intervalMs: 10 })

  expect(isDue(beginProbe(watch, 1, at(10)), 1_000_000)).toBe(false)
  expect(isDue(newHealthMonitor(check()), 1_000_000)).toBe(false)
})

test('a start period continues after a restart of the process', () => {
  const late = schedule(newHealthMonitor(check({ startPeriodMs: 8_000 })), 1_000_000, at(6_000))
  const ahead = schedule(newHealthMonitor(check({ startPeriodMs: 8_000 })), 9_000_000, at(6_000))

  expect(isDue(late, 8_000)).toBe(true)
  expect(isDue(late, 7_999)).toBe(false)
  // The wall clock was set back, so the container's start time appears to be in the future. This
  // must not delay the next check beyond one interval.
  expect(isDue(ahead, 11_000)).toBe(true)
})

test('the last five results are kept with their outputs', () => {
  const results = [OK, BAD, LATE, { kind: 'late', output: 'slow' } as const, BAD, OK]
  const { health } = probeAll(watched({ retries: 9, intervalMs: 100, timeoutMs: 90_500 }), results)

  expect(health.results.map(({ exitCode, output }) => [exitCode, output])).toEqual([
    [7, 'ill'],
    [-1, 'Health check exceeded timeout (1m30.5s)'],
    [-1, 'Health check exceeded timeout (1m30.5s): slow'],
    [7, 'ill'],
    [0, 'fine'],
  ])
  expect(health.results[0]).toMatchObject({ startMs: 1_000_210, endMs: 1_000_220 })
})

test('a timeout of a month does not end the check at once', () => {
  const { timeoutMs } = check({ timeoutMs: 30 * 24 * 3_600_000 })

  // This is the maximum delay of a Node.js timer. With a longer delay, the timer would fire after
  // one millisecond.
  expect(timeoutMs).toBe(2 ** 31 - 1)
})

test('checks do not count while the runtime is unavailable', () => {
  const error = new SwarmError('unavailable', 'no keeper', { retriable: true })
  const before = probe(watched({ retries: 1, intervalMs: 100 }), OK)
  const after = probe(before, { kind: 'failed', error })

  expect(after.health).toBe(before.health)
  expect(after.probe).toBeUndefined()
})

test('a cancelled check does not count', () => {
  const before = probe(watched({ intervalMs: 100 }), OK)
  const given = cancelProbe(beginProbe(before, 2, at(500)))
  const after = endProbe(given, LATE, at(600))

  expect(after.health).toBe(before.health)
  expect([isDue(after, 699), isDue(after, 700)]).toEqual([false, true])
})

test('failures and changes are reported, repeated successes are not', () => {
  const start = watched({ retries: 2 })
  const well = probe(start, OK)

  expect(shouldReport(start.health, well.health)).toBe(true)
  expect(shouldReport(well.health, probe(well, OK).health)).toBe(false)
  expect(shouldReport(well.health, probe(well, BAD).health)).toBe(true)
  const early = watched({ startPeriodMs: 60_000 })
  expect(shouldReport(early.health, probe(early, BAD).health)).toBe(true)
})

test('managers get only the beginning of long outputs', () => {
  const long = { startMs: 1, endMs: 2, exitCode: 1, output: 'x'.repeat(4_096) }

  expect(toReported({ ...emptyHealth, results: [long] }).results).toEqual([
    { ...long, output: 'x'.repeat(512) },
  ])
})
