/** Declares the flags for time zones, limits and checks that several backup commands share. */
import type { FlagSpec } from '../command.ts'

export const SCHEDULE_FLAGS: readonly FlagSpec[] = [
  { flags: '--timezone <ZONE>', help: 'Zone of that time, such as Europe/Berlin (default UTC)' },
  {
    flags: '--check-interval <DURATION>',
    help: 'Time between trial restores (default 7d, 0 for none)',
  },
]

export function newTimeoutFlag(name: string): FlagSpec {
  return { flags: `--${name} <DURATION>`, help: 'Time limit of a backup (0 for the default)' }
}

export function newExcludeFlag(name: string): FlagSpec {
  return { flags: `--${name} <PATTERN>`, help: "Files to leave out ('' for none)", isList: true }
}
