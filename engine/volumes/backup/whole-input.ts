/**
 * Gives restic a stream so that it saves all of it or nothing. restic takes the end of its input
 * for the end of the file, and that end also comes when the daemon dies. So a shell stands between
 * them. It passes the end on only if the daemon has created a mark, and otherwise kills restic.
 */
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Writable } from 'node:stream'

/** The line that follows restic's output if it has failed. */
export const GAVE_UP = 'restic has given up'

/** The second `cat` keeps the connection open, because a reset could lose restic's last words. */
const SCRIPT = `{ cat && rm -- "$0" 2>/dev/null || kill -KILL 0; } |
{ restic "$@" 2>&1 || { printf '\\n%s\\n' '${GAVE_UP}'; cat >/dev/null; exit 1; }; }`

export type OpenInput = (signal: AbortSignal) => AsyncIterable<Uint8Array>

export type WholeInput = {
  /** The command that runs restic with the arguments that follow it. */
  readonly argv: readonly string[]
  /** Writes the stream to that command. If this throws, the caller must kill the command. */
  readonly feed: (io: Writable, signal: AbortSignal) => Promise<void>
  readonly clean: () => Promise<void>
}

export function newWholeInput(folder: string, open: OpenInput): WholeInput {
  const mark = join(folder, `whole-${randomUUID()}`)
  const feed = async (io: Writable, signal: AbortSignal): Promise<void> => {
    for await (const chunk of open(signal)) {
      signal.throwIfAborted()
      if (!io.write(chunk)) await once(io, 'drain', { signal })
    }
    await new Promise<void>((resolve, reject) =>
      io.write('', (error) => (error ? reject(error) : resolve())),
    )
    signal.throwIfAborted()
    await writeFile(mark, '')
    io.end()
  }
  return { argv: ['sh', '-c', SCRIPT, mark], feed, clean: () => rm(mark, { force: true }) }
}
