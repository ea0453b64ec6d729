/**
 * Asks systemd whether the whole host is shutting down or just the daemon. If only the daemon
 * stops, containers keep running. If the host shuts down, the daemon stops the containers as Docker
 * does, using each container's stop signal and grace period. `deploy/systemd/tsswarm.slice` keeps
 * systemd from stopping the containers before the daemon does.
 */

import { getStopMs, SHUTDOWN_MAX_MS } from '../agent/host-shutdown.ts'
import type { Runtime } from '../engine/runtime/runtime.ts'
import { runCommand } from '../engine/volumes/commands.ts'
import { MINUTE_MS, SECOND_MS } from '../lib/clock.ts'
import { raceTimeout } from '../lib/io/timeout.ts'
import type { Log } from '../lib/log.ts'
import type { Task } from '../proto/gen/objects.ts'
import { hasSystemd } from './keeper/cgroup.ts'
import type { KeeperClient } from './keeper/client/keeper-client.ts'

const ANSWER_MS = 2_000
/** Only a handover takes this long. Any other shutdown keeps systemd's own limits. */
const LONG_SHUTDOWN_MS = 20 * MINUTE_MS
const STOP_SECONDS = (SHUTDOWN_MAX_MS + 3 * MINUTE_MS) / SECOND_MS

/**
 * systemd forces a shutdown after 30 minutes. A reload gives running jobs their new limits, and the
 * files in /run end with this boot.
 */
export const EXTEND_SHUTDOWN: string = `cd /run/systemd/system
put() { mkdir -p "$1.d" && printf '[%s]\\n%s\\n' "$2" "$3" >"$1.d/tsswarm-handover.conf"; }
put tsswarm.service Service TimeoutStopSec=${STOP_SECONDS}
for target in reboot poweroff soft-reboot; do put $target.target Unit JobTimeoutSec=${STOP_SECONDS + 180}; done
systemctl daemon-reload`

/** Makes systemd wait for a handover of large volumes, if the daemon is still there after a while. */
export function extendLongShutdown(keeper: Pick<KeeperClient, 'run'>, log: Log): void {
  const warn = (error: unknown): void =>
    log.warn({ error }, 'could not make systemd wait for the handover')
  const extend = (): unknown => runCommand(keeper, ['sh', '-ec', EXTEND_SHUTDOWN]).catch(warn)
  setTimeout(extend, LONG_SHUTDOWN_MS).unref()
}

/**
 * Returns true if systemd is shutting the host down. Returns false otherwise, or if systemd's state
 * cannot be read.
 */
export async function isHostShuttingDown(keeper: Pick<KeeperClient, 'run'>): Promise<boolean> {
  if (!hasSystemd()) return false
  try {
    // `systemctl is-system-running` exits nonzero for every state except `running`, so read the
    // state from its output.
    const { stdout } = await keeper.run(['systemctl', 'is-system-running'], {
      timeoutMs: ANSWER_MS,
    })
    return stdout.trim() === 'stopping'
  } catch {
    return false
  }
}

/**
 * Stops the containers of these tasks. Resolves when all have exited or after `withinMs`
 * milliseconds, whichever comes first.
 */
export async function stopContainers(
  runtime: Runtime,
  tasks: readonly Task[],
  log: Log,
  withinMs: number = getStopMs(tasks),
): Promise<void> {
  log.info({ tasks: tasks.length }, 'stopping containers because the host is shutting down')
  const stops = tasks.map((task) =>
    runtime.stop(task, { isHostGoing: true }).catch((error: unknown) => {
      log.warn({ task: task.id, error: String(error) }, 'could not stop a container')
    }),
  )
  await raceTimeout(Promise.all(stops), withinMs)
}
