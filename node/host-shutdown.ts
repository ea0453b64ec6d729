/**
 * Asks systemd whether the whole host is shutting down or only the daemon is stopping. Containers
 * keep running when only the daemon stops. At a host shutdown, the daemon stops them, each with its
 * own signal and grace period, as Docker's daemon does. `deploy/systemd/tsswarm.slice` prevents
 * systemd from stopping the containers earlier.
 */
import { existsSync } from 'node:fs'
import type { Runtime } from '../agent/runtime/runtime.ts'
import type { Log } from '../lib/log.ts'
import type { Task } from '../proto/gen/objects.ts'
import type { KeeperClient } from './host/keeper-client.ts'

const ANSWER_MS = 2_000
/** Docker's default grace period, for services that define none. */
const STOP_GRACE_MS = 10_000
/**
 * The time that is added to the grace period, because the kernel may need a while to end processes.
 */
const STOP_MARGIN_MS = 10_000
/**
 * The maximum time for stopping all containers. It is less than the TimeoutStopSec of the daemon's
 * unit. At a shutdown, longer grace periods are cut to this time.
 */
export const STOP_MAX_MS = 570_000

/**
 * Returns true while systemd stops the host's units. Returns false if it does not, or if its state
 * cannot be read.
 */
export async function isHostShuttingDown(keeper: Pick<KeeperClient, 'run'>): Promise<boolean> {
  if (!existsSync('/run/systemd/system')) return false
  try {
    // `systemctl is-system-running` has the exit code 0 only if the state is `running`. The state
    // is therefore read from its output.
    const { stdout } = await keeper.run(['systemctl', 'is-system-running'], {
      timeoutMs: ANSWER_MS,
    })
    return stdout.trim() === 'stopping'
  } catch {
    return false
  }
}

/**
 * Returns the maximum time for stopping these tasks in parallel, which depends on the task with the
 * longest grace period.
 */
export function getStopMs(tasks: readonly Task[]): number {
  const graces = tasks.map(({ spec }) => spec?.container?.stopGraceMs ?? STOP_GRACE_MS)
  return Math.min(STOP_MAX_MS, Math.max(0, ...graces) + STOP_MARGIN_MS)
}

/**
 * Stops the containers of these tasks. Resolves when all of them have ended, or after `withinMs`
 * milliseconds at the latest.
 */
export async function stopContainers(
  runtime: Runtime,
  tasks: readonly Task[],
  log: Log,
  withinMs: number = getStopMs(tasks),
): Promise<void> {
  log.info({ tasks: tasks.length }, 'the host shuts down: containers are stopped')
  const stops = tasks.map((task) =>
    runtime.stop(task).catch((error: unknown) => {
      log.warn({ task: task.id, error: String(error) }, 'container not stopped')
    }),
  )
  const { promise: timeout, resolve } = Promise.withResolvers<void>()
  const timer = setTimeout(resolve, withinMs)
  await Promise.race([Promise.all(stops), timeout])
  clearTimeout(timer)
}
