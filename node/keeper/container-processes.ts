/**
 * Signals a container without containerd, which may hang as the daemon does. The container's
 * processes are those in its control group, whose name ends with the host's hash and the task's id.
 */
import { readdirSync } from 'node:fs'
import { constants } from 'node:os'
import { readText } from '../../lib/io/read-text.ts'
import { identityOf, isAlive } from './process-identity.ts'

/**
 * Returns a function that sends SIGKILL to all processes of the container, and any other signal to
 * its first process. Returns undefined if the container has no process.
 */
export function findContainer(
  hash: string,
  taskId: string,
): ((signal: number) => void) | undefined {
  const cgroup = new RegExp(`tsswarm[/-]${hash}[/-]${taskId}(?:\\.scope)?(?:/|$)`, 'm')
  const processes = readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name) && cgroup.test(readText(`/proc/${name}/cgroup`)))
    .map((name) => identityOf(Number(name)))
    .filter(isAlive)
    .sort((one, other) => Number(one.startTime) - Number(other.startTime) || one.pid - other.pid)
  if (processes.length === 0) return undefined
  return (signal) => {
    for (const { pid } of signal === constants.signals.SIGKILL ? processes : processes.slice(0, 1))
      try {
        process.kill(pid, signal)
      } catch {
        // The process has ended meanwhile.
      }
  }
}
