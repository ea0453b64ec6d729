/**
 * Raises the CPU priority of a benchmark on a busy machine. Linux shares CPU time between process
 * sessions (autogroups) first, and each daemon has its own session, so the nice value is set per
 * session. This needs root and a kernel with autogroups. Without them the priority stays unchanged,
 * and the results vary more.
 */
import { writeFileSync } from 'node:fs'

/**
 * Sets the nice value of each given process's autogroup (session). Prints a message if the user
 * lacks permission.
 */
export function raisePriority(nice: number, pids: readonly number[]): void {
  if (nice === 0) return
  for (const pid of pids) {
    try {
      writeFileSync(`/proc/${pid}/autogroup`, String(nice))
    } catch {
      process.stderr.write(`bench: the priority of process ${pid} could not be raised\n`)
    }
  }
}
