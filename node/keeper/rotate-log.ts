/**
 * Rotates a log file that other programs keep open, by copying it to `PATH.1` and truncating it.
 * The programs write in append mode, so they need not reopen the file.
 *
 * A line written between the copy and the truncation would be lost, so the writing process is
 * briefly suspended with SIGSTOP. If this process (the keeper) dies in the meantime, its successor
 * calls `resume` to wake the writer.
 */
import {
  closeSync,
  copyFileSync,
  openSync,
  readdirSync,
  readFileSync,
  readSync,
  renameSync,
  statSync,
  truncateSync,
  writeSync,
} from 'node:fs'
import { sleepSync } from '../../lib/io/sleep-sync.ts'
import { isAlive, type ProcessIdentity } from './process-identity.ts'

/**
 * SIGSTOP takes a moment to suspend all threads of the process that writes the log. This is the
 * maximum number of times to poll until they are suspended.
 */
const CHECKS_MAX = 200
const CHECK_MS = 0.1

export type Rotation = {
  readonly path: string
  readonly bytesMax: number
  /**
   * Another process that writes to the file. Undefined if the calling process is the only writer.
   */
  readonly writer?: ProcessIdentity | undefined
}

/** Rotates the file to `PATH.1` if it exceeds `bytesMax` bytes. Returns whether it was rotated. */
export function rotateLog({ path, bytesMax, writer }: Rotation): boolean {
  const size = statSync(path, { throwIfNoEntry: false })?.size ?? 0
  if (size <= bytesMax) return false
  const copy = `${path}.1`
  copyFileSync(path, `${copy}.new`)
  const isStopped = writer === undefined || stop(writer)
  try {
    // The process that writes to the log could not be suspended in time, so the log cannot be
    // rotated safely now. The next check tries again.
    if (!isStopped) return false
    appendRest(path, `${copy}.new`)
    truncateSync(path)
  } finally {
    if (writer !== undefined) resume(writer)
  }
  renameSync(`${copy}.new`, copy)
  return true
}

export function resume(writer: ProcessIdentity): void {
  if (isAlive(writer)) process.kill(writer.pid, 'SIGCONT')
}

/** Suspends the process. Returns true if all its threads have stopped or the process has exited. */
function stop(writer: ProcessIdentity): boolean {
  if (!isAlive(writer)) return true
  process.kill(writer.pid, 'SIGSTOP')
  for (let check = 0; check < CHECKS_MAX; check++) {
    if (isStopped(writer.pid)) return true
    sleepSync(CHECK_MS)
  }
  return false
}

function isStopped(pid: number): boolean {
  try {
    return readdirSync(`/proc/${pid}/task`).every((thread) => {
      const stat = readFileSync(`/proc/${pid}/task/${thread}/stat`, 'utf8')
      // In /proc's `stat` file, the format is `(name) state`. The thread's name can itself contain
      // `)`, so look for the last `)`.
      return 'TtZX'.includes(stat.charAt(stat.lastIndexOf(')') + 2))
    })
  } catch {
    // Reading /proc fails if the inspected process or one of its threads has just exited. The
    // caller will poll again.
    return false
  }
}

/**
 * Brings the copy of a log file up to date, by appending whatever was written to the original since
 * it was copied.
 */
function appendRest(from: string, to: string): void {
  const [source, target] = [openSync(from, 'r'), openSync(to, 'a')]
  try {
    const buffer = Buffer.allocUnsafe(64 * 1024)
    for (let position = statSync(to).size; ;) {
      const count = readSync(source, buffer, 0, buffer.length, position)
      if (count === 0) return
      writeSync(target, buffer, 0, count)
      position += count
    }
  } finally {
    closeSync(source)
    closeSync(target)
  }
}
