/** Reads the flags of a running daemon, for the programs that help to restart it. */
import { readText } from '../../lib/io/read-text.ts'

/** Returns undefined if the process is no daemon, or has ended. */
export function findDaemonFlags(pid: number): readonly string[] | undefined {
  const words = readText(`/proc/${pid}/cmdline`).split('\0').slice(0, -1)
  const at = words.findIndex((word) => /\/node\/main\.[jt]s$/.test(word))
  return at < 0 ? undefined : words.slice(at + 1)
}
