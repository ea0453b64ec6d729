/**
 * Health checks periodically test whether the program in a container is working. The functions
 * here determine which check a container has, when it is next due, and how a result changes the
 * container's health. They are pure and take the time as an argument. Rules and messages match
 * Docker's (HealthConfig in the Engine API). The container runtime runs the checks, and
 * `agent/task.ts` decides what happens to the task. Unlike in Docker, tasks also get extra checks.
 *
 *                 success                  retries failures in a row
 *   starting ───────────────▶ healthy ────────────────────────────────▶ unhealthy
 *       │  failures in the start period do not count                        ▲
 *       └───────────────────────────────────────────────────────────────────┘
 */
import { formatMilliseconds } from '../../lib/amount.ts'
import { TIMER_MS_MAX } from '../../lib/clock.ts'
import type { SwarmError } from '../../lib/errors.ts'
import { emptyHealth, type Health, type HealthResult } from '../../proto/gen/objects.ts'
import { emptyHealthcheck, type Healthcheck } from '../../proto/gen/specs.ts'
import type { Probe, ProbeOutcome } from './runtime.ts'

const INTERVAL_MS = 30_000
const TIMEOUT_MS = 30_000
const RETRIES = 3
const START_INTERVAL_MS = 5_000
/** The pause before an extra check is this share of the container's age, so a slow start gets few. */
const EXTRA_PAUSE_SHARE = 0.25
const EXTRA_PAUSE_MS_MIN = 200
/** An extra check must end before the next regular one, and does not begin with less time. */
const EXTRA_TIMEOUT_MS_MIN = 1_000
const RESULTS_MAX = 5
/**
 * The output of a health check is truncated to this many characters before it is reported to the
 * managers or written to disk.
 */
const REPORTED_OUTPUT_LENGTH_MAX = 512
/** Recorded instead of an exit code if the check timed out or could not be run. */
const NO_EXIT_CODE = -1

export type HealthMonitor = {
  /** The settings of the health check, with all defaults filled in. */
  readonly check: Healthcheck
  readonly health: Health
  /** Until this age, a container that has never been healthy does not become unhealthy. */
  readonly graceMs: number
  /** The time of the next health check. Undefined until the agent sees the container running. */
  readonly schedule: Schedule | undefined
  readonly probe: RunningProbe | undefined
}

/**
 * When the container started and when its next health check is due, in milliseconds on the
 * monotonic clock.
 */
type Schedule = {
  readonly startedMs: number
  readonly nextMs: number
  /** When the next extra check is due, if the container gets any. */
  readonly extraMs?: number
  /** Whether only an extra check has succeeded so far. That does not end the start period. */
  readonly isHealthyEarly?: boolean
}

type RunningProbe = {
  readonly id: number
  /**
   * When the health check started, in milliseconds. `startedMs` uses the monotonic clock, and
   * `startedWallMs` uses the wall clock.
   */
  readonly startedMs: number
  readonly startedWallMs: number
  /** Whether the check was cancelled. The result of a cancelled check is ignored. */
  readonly isCancelled: boolean
}

export type Now = {
  readonly nowMs: number
  /**
   * The current wall time, in milliseconds. It is used for display and for times that must survive
   * a restart of the process.
   */
  readonly wallMs: number
}

export type ProbeResult =
  | ProbeOutcome
  /**
   * The health check could not be run. This counts as a failed check, unless the error is
   * temporary.
   */
  | { readonly kind: 'failed'; readonly error: SwarmError }

/**
 * Returns the settings of the container's health check with all defaults filled in, or undefined if
 * the container has no health check.
 */
export function findCheck(
  wanted: Healthcheck = emptyHealthcheck,
  image: Healthcheck = emptyHealthcheck,
): Healthcheck | undefined {
  const test = wanted.test.length > 0 ? wanted.test : image.test
  if (test[0] !== 'CMD' && test[0] !== 'CMD-SHELL') return undefined
  return {
    test,
    intervalMs: wanted.intervalMs || image.intervalMs || INTERVAL_MS,
    timeoutMs: Math.min(wanted.timeoutMs || image.timeoutMs || TIMEOUT_MS, TIMER_MS_MAX),
    retries: wanted.retries || image.retries || RETRIES,
    startPeriodMs: wanted.startPeriodMs || image.startPeriodMs,
    startIntervalMs: wanted.startIntervalMs || image.startIntervalMs || START_INTERVAL_MS,
  }
}

/**
 * Creates the state for the health checks of a container. `health` is the container's last known
 * health.
 */
export function newHealthMonitor(
  check: Healthcheck,
  health: Health = emptyHealth,
  graceMs = 0,
): HealthMonitor {
  return { check, health, graceMs, schedule: undefined, probe: undefined }
}

/**
 * Schedules the first health check for one interval from now. Called when the container or the
 * daemon starts.
 */
export function schedule(watch: HealthMonitor, startedWallMs: number, now: Now): HealthMonitor {
  const startedMs = now.nowMs - Math.max(0, now.wallMs - startedWallMs)
  return scheduleNext({ ...watch, schedule: { startedMs, nextMs: now.nowMs } }, now.nowMs)
}

/**
 * Schedules the regular checks, and extra ones until the first success, because a task gets no
 * connections before that. An extra check never counts as a failure, and moves no regular check.
 */
export function scheduleForTask(
  watch: HealthMonitor,
  startedWallMs: number,
  now: Now,
): HealthMonitor {
  return scheduleExtra(schedule(watch, startedWallMs, now), now.nowMs)
}

export function isDue(watch: HealthMonitor, nowMs: number): boolean {
  const { schedule: times, probe } = watch
  if (times === undefined || probe !== undefined) return false
  return nowMs >= times.nextMs || findExtraTimeMs(watch, nowMs) !== undefined
}

/** Returns the command and the timeout of the check that is due. */
export function getProbe(watch: HealthMonitor, nowMs: number): Probe {
  const { test, timeoutMs } = watch.check
  return { test, timeoutMs: Math.min(timeoutMs, findExtraTimeMs(watch, nowMs) ?? timeoutMs) }
}

/** Returns how long an extra check may take, if one is due at `atMs`. */
function findExtraTimeMs(
  { health, schedule: times }: HealthMonitor,
  atMs: number,
): number | undefined {
  if (health.state !== 'starting' || times?.extraMs === undefined) return undefined
  const leftMs = Math.floor(times.nextMs - atMs)
  return atMs >= times.extraMs && leftMs >= EXTRA_TIMEOUT_MS_MIN ? leftMs : undefined
}

export function beginProbe(watch: HealthMonitor, id: number, now: Now): HealthMonitor {
  const { nowMs: startedMs, wallMs: startedWallMs } = now
  return { ...watch, probe: { id, startedMs, startedWallMs, isCancelled: false } }
}

/** Marks the running health check as cancelled, so that its result will not count. */
export function cancelProbe(watch: HealthMonitor): HealthMonitor {
  const { probe } = watch
  return probe === undefined ? watch : { ...watch, probe: { ...probe, isCancelled: true } }
}

/** Records the result of a finished health check and schedules the next one. */
export function endProbe(watch: HealthMonitor, result: ProbeResult, now: Now): HealthMonitor {
  const { probe, check, health } = watch
  const idle: HealthMonitor = { ...watch, probe: undefined }
  // If the container runtime was unavailable, the failed check says nothing about the container's
  // health.
  const isAway = result.kind === 'failed' && result.error.retriable
  const { exitCode, output } = describe(result, check)
  const isExtra = probe !== undefined && findExtraTimeMs(watch, probe.startedMs) !== undefined
  if (isExtra && (probe.isCancelled || exitCode !== 0)) return scheduleExtra(idle, now.nowMs)
  if (probe === undefined || probe.isCancelled || isAway) return scheduleNext(idle, now.nowMs)
  const { startedWallMs: startMs } = probe
  const newest: HealthResult = { startMs, endMs: now.wallMs, exitCode, output }
  const results = [...health.results, newest].slice(-RESULTS_MAX)
  const judged = exitCode === 0 ? HEALTHY : countFailure(watch, probe.startedMs)
  const times =
    exitCode === 0 && idle.schedule ? { ...idle.schedule, isHealthyEarly: isExtra } : idle.schedule
  const ended = { ...idle, health: { ...health, ...judged, results }, schedule: times }
  return isExtra ? ended : scheduleNext(ended, now.nowMs)
}

const HEALTHY: Pick<Health, 'state' | 'failingStreak'> = { state: 'healthy', failingStreak: 0 }

function countFailure(
  watch: HealthMonitor,
  probedMs: number,
): Pick<Health, 'state' | 'failingStreak'> {
  const { check, health, schedule: times } = watch
  const { state, failingStreak } = health
  const ageMs = probedMs - (times?.startedMs ?? probedMs)
  if (isUnproven(watch) && ageMs < check.startPeriodMs) return { state, failingStreak }
  const streak = failingStreak + 1
  if (state === 'starting' && ageMs < watch.graceMs) return { state, failingStreak: streak }
  return { state: streak >= check.retries ? 'unhealthy' : state, failingStreak: streak }
}

/**
 * Schedules the next check for one interval from now. While the container is starting, the start
 * interval is used instead, and the check is due no later than the end of the start period.
 */
function scheduleNext(watch: HealthMonitor, nowMs: number): HealthMonitor {
  const { check, schedule: times } = watch
  if (times === undefined) return watch
  const leftMs = check.startPeriodMs - (nowMs - times.startedMs)
  const isStarting = isUnproven(watch) && leftMs > 0
  const pauseMs = isStarting ? Math.min(check.startIntervalMs, leftMs) : check.intervalMs
  const next = { ...watch, schedule: { ...times, nextMs: nowMs + pauseMs } }
  return times.extraMs === undefined ? next : scheduleExtra(next, nowMs)
}

function scheduleExtra(watch: HealthMonitor, nowMs: number): HealthMonitor {
  const { schedule: times } = watch
  if (times === undefined) return watch
  const pauseMs = Math.max(EXTRA_PAUSE_MS_MIN, (nowMs - times.startedMs) * EXTRA_PAUSE_SHARE)
  return { ...watch, schedule: { ...times, extraMs: nowMs + pauseMs } }
}

/** Whether no regular check has succeeded yet, so that the start period still applies. */
function isUnproven({ health, schedule: times }: HealthMonitor): boolean {
  return health.state === 'starting' || times?.isHealthyEarly === true
}

function describe(
  result: ProbeResult,
  { timeoutMs }: Healthcheck,
): Pick<HealthResult, 'exitCode' | 'output'> {
  switch (result.kind) {
    case 'exited':
      return { exitCode: result.exitCode, output: result.output }
    case 'late': {
      const said = `Health check exceeded timeout (${formatMilliseconds(timeoutMs)})`
      const output = result.output === '' ? said : `${said}: ${result.output}`
      return { exitCode: NO_EXIT_CODE, output }
    }
    case 'failed':
      return { exitCode: NO_EXIT_CODE, output: result.error.message }
    default:
      return result satisfies never
  }
}

/**
 * Whether the new health should be reported to the managers. A successful check is not reported if
 * the container was already healthy.
 */
export function shouldReport(before: Health, after: Health): boolean {
  if (before.state !== after.state || before.failingStreak !== after.failingStreak) return true
  const newest = after.results.at(-1)
  return newest !== undefined && newest.exitCode !== 0 && newest !== before.results.at(-1)
}

/** Returns the health status to report to the managers, with each check's output truncated. */
export function toReported(health: Health): Health {
  const results = health.results.map((result) => ({
    ...result,
    output: result.output.slice(0, REPORTED_OUTPUT_LENGTH_MAX),
  }))
  return { ...health, results }
}
