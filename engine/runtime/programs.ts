/**
 * How the engine runs programs that move much data, such as rsync, restic and tar. The keeper starts
 * them, because a fork would block the daemon. Their data does not pass through the keeper.
 */
import type { Duplex } from 'node:stream'

export type ProgramOptions = {
  /** Kills the program and all of its children. So does the end of the daemon. */
  readonly signal: AbortSignal
  /** Added to a minimal environment. Secrets belong here, because everybody can read arguments. */
  readonly env?: Readonly<Record<string, string>>
  readonly cwd?: string
}

export type ProgramExit = {
  /** 128 plus the number of the signal, if one ended the program. */
  readonly code: number
  /** The end of what the program wrote to its standard error. */
  readonly stderr: string
}

export type Program = {
  /** Writes to the program's input, and reads its output. `end()` closes only the input. */
  readonly io: Duplex
  /** Settles when no process of the program is left. It never rejects. */
  readonly ended: Promise<ProgramExit>
}

export interface Programs {
  /** Starts a program from the host's PATH. Throws a SwarmError if it is not installed. */
  start(argv: readonly string[], options: ProgramOptions): Promise<Program>
  /** Starts programs that yield to containers. The others come before containers. */
  readonly background?: Programs
}
