/** Reads a flag that limits a wait for a host. */
import type { Flags } from '../command.ts'
import { parseDuration } from '../text/units.ts'
import { usageError } from '../usage-error.ts'

export function readMs(flags: Flags, name: string, fallback: string): number {
  const ms = parseDuration(flags.text(name) ?? fallback, name) / 1e6
  if (ms < 1_000) throw usageError(`--${name} ${flags.text(name)} is too short: give at least 1s`)
  return ms
}
