/**
 * Raises the CPU priority of a benchmark's processes on a busy machine. With autogroups, Linux
 * divides CPU time among sessions (see `setsid`), and a process's nice value matters only within
 * its session. This file therefore sets the nice value of each process's session.
 *
 * This needs root and a kernel with autogroups. Otherwise the priority stays unchanged, and the
 * results vary more.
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
