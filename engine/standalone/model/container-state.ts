/**
 * The lifecycle of a standalone container (created by `docker run`): its status after it starts or
 * exits, and whether the node restarts it. Restart policies and delays match Docker's. These
 * functions are pure. The state machine in `engine/standalone/lifecycle/` applies them.
 *
 *   created ──start──▶ running ◀──▶ paused
 *                       │   ▲
 *                      end  └──start── restarting ◀── policy
 *                       ├──────────────────────────────┘
 *                       └──▶ exited ──start──▶ running
 */
import { SECOND_MS } from '../../../lib/clock.ts'
import { emptyHealth } from '../../../proto/gen/objects.ts'
import {
  emptyStandaloneOptions,
  emptyStandaloneStatus,
  type StandaloneContainer,
  type StandaloneStatus,
} from '../../../proto/gen/standalone.ts'
import type { Exit, StandaloneStarted } from '../../runtime/runtime.ts'

/** The delay before a container's first restart, in milliseconds. It doubles with each restart. */
const DELAY_MIN_MS = 100
const DELAY_MAX_MS = 60 * SECOND_MS
/**
 * If a container runs for at least this many milliseconds, its restart backoff is reset to the
 * shortest delay.
 */
const LONG_RUN_MS = 10 * SECOND_MS
/**
 * The exit code that Docker reports when a container's exit was not observed, for example because
 * of a power failure.
 */
const UNKNOWN_EXIT_CODE = 255

export type Run = Pick<StandaloneStatus, 'startedMs' | 'finishedMs'>

export function statusOf({ status }: StandaloneContainer): StandaloneStatus {
  return status ?? emptyStandaloneStatus
}

/** Whether the container has a process, either running or paused. */
export function isAlive({ state }: StandaloneStatus): boolean {
  return state === 'running' || state === 'paused'
}

/**
 * Computes the status of a container that has just started. `isByUser` is false if the restart
 * policy started the container.
 */
export function afterStart(
  status: StandaloneStatus,
  started: StandaloneStarted,
  run: { readonly wallMs: number; readonly isByUser: boolean; readonly hasCheck: boolean },
): StandaloneStatus {
  const { pid, hostPorts: ports, address } = started
  return {
    ...emptyStandaloneStatus,
    state: 'running',
    pid,
    ports,
    address,
    startedMs: run.wallMs,
    finishedMs: status.finishedMs,
    runs: status.runs + 1,
    restarts: run.isByUser ? 0 : status.restarts,
    health: run.hasCheck ? emptyHealth : undefined,
  }
}

/**
 * Returns a container's status after it fails to start. A container that has never run stays in the
 * `created` state.
 */
export function afterFailure(
  status: StandaloneStatus,
  { exitCode, error }: Pick<StandaloneStatus, 'exitCode' | 'error'>,
): StandaloneStatus {
  const state = status.runs === 0 ? 'created' : 'exited'
  return { ...status, state, exitCode, error, pid: 0, ports: [] }
}

export function afterExit(status: StandaloneStatus, exit: Exit): StandaloneStatus {
  const { exitCode, error, atMs: finishedMs } = exit
  const oomKilled = status.oomKilled || exit.oomKilled
  return {
    ...status,
    state: 'exited',
    pid: 0,
    ports: [],
    address: '',
    oomKilled,
    error,
    finishedMs,
    exitCode: exitCode < 0 ? UNKNOWN_EXIT_CODE : exitCode,
  }
}

/** Returns the `restarting` status for a container that has exited and is about to be restarted. */
export function toRestart(status: StandaloneStatus): StandaloneStatus {
  return { ...status, state: 'restarting', restarts: status.restarts + 1 }
}

/**
 * Whether an exited container's restart policy calls for a restart. A container that a user just
 * stopped (`isEnding`) is not restarted, even with the `always` policy.
 */
export function mustRestart(container: StandaloneContainer, isEnding: boolean): boolean {
  const { restart, restartsMax } = container.options ?? emptyStandaloneOptions
  const { exitCode, restarts, stopped } = statusOf(container)
  if (isEnding) return false
  switch (restart) {
    case 'no':
      return false
    case 'always':
      return true
    case 'unless-stopped':
      return !stopped
    case 'on-failure':
      return !stopped && exitCode !== 0 && (restartsMax === 0 || restarts < restartsMax)
    default:
      return restart satisfies never
  }
}

/**
 * Returns the delay before the container's next restart, in milliseconds. `lastMs` is the previous
 * delay, or 0 for the first restart.
 */
export function nextDelayMs(lastMs: number, { startedMs, finishedMs }: Run): number {
  if (lastMs === 0 || finishedMs - startedMs >= LONG_RUN_MS) return DELAY_MIN_MS
  return Math.min(lastMs * 2, DELAY_MAX_MS)
}

/**
 * Whether the daemon must start this container at startup. As in Docker, a container with the
 * restart policy `always` is started even if a user stopped it. A container that has never run is
 * not started.
 */
export function mustStartWithDaemon(container: StandaloneContainer): boolean {
  const { state, runs } = statusOf(container)
  if (runs === 0 || isAlive(statusOf(container))) return false
  return state === 'restarting' || mustRestart(container, false)
}
