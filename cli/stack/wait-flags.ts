/** The flags of the commands that change a stack and wait for it. `change-stack.ts` reads them. */
import type { FlagSpec } from '../command.ts'

export const WAIT_FLAGS: readonly FlagSpec[] = [
  { flags: '-d, --detach', help: 'Exit without waiting for the services to converge' },
  { flags: '--timeout <DURATION>', help: 'Maximum time to wait, such as 10m' },
  { flags: '-q, --quiet', help: 'Do not show progress' },
]
