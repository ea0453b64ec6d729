/** Opens the node's logs of removed tasks, and makes them give way when the disk fills. */
import { join } from 'node:path'
import { KeptLogs } from '../../engine/logs/kept/kept-logs.ts'
import { addExpendableFiles } from '../../engine/runtime/expendable-files.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import type { Log } from '../../lib/log.ts'
import type { Task } from '../../proto/gen/objects.ts'

const TRIM_MS = 2_000
const ENDED_TRIM_MS = 10 * MINUTE_MS

export function openKeptLogs(
  logDirectory: string,
  config: { readonly stateDirectory: string; readonly keptLogsBytesMax: number },
  log: Log,
): KeptLogs {
  const directory = join(config.stateDirectory, 'kept-logs')
  const logs = new KeptLogs({ logDirectory, directory, bytesMax: config.keptLogsBytesMax, log })
  addExpendableFiles(logDirectory, logs)
  const trim = (): void => void logs.trim().then(() => setTimeout(trim, TRIM_MS).unref())
  trim()
  return logs
}

/** Bounds the logs of the ended tasks among those that have a container. */
export function watchEndedLogs(logs: KeptLogs, listTasks: () => readonly Task[]): void {
  setInterval(() => void logs.trimEnded(listTasks()), ENDED_TRIM_MS).unref()
}
