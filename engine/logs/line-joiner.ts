/**
 * Joins chunks of a container's output (`log-file.ts`) into whole lines, separately for stdout and
 * stderr. An unfinished line is buffered until the rest arrives, or until it reaches the maximum
 * line length (`lib/lines.ts`).
 */

import { joinBytes } from '../../lib/bytes.ts'
import { LINE_BYTES_MAX, NEWLINE } from '../../lib/lines.ts'
import type { LogPiece } from './log-file.ts'

export class LineJoiner {
  /** The buffered partial line for each output stream. */
  readonly #partialLines = new Map<LogPiece['stream'], LogPiece>()

  get isEmpty(): boolean {
    return this.#partialLines.size === 0
  }

  /**
   * Adds a chunk of output and returns the lines that it completes, including one that began in an
   * earlier chunk. Returns undefined if no line is complete.
   */
  add(piece: LogPiece): LogPiece | undefined {
    const begun = this.#partialLines.get(piece.stream)
    const text = begun === undefined ? piece.text : joinBytes([begun.text, piece.text])
    const unfinished = text.length - (text.lastIndexOf(NEWLINE) + 1)
    const rest = unfinished % LINE_BYTES_MAX
    if (rest === 0) this.#partialLines.delete(piece.stream)
    // Copy the unfinished line, so that it does not keep the whole input buffer in memory.
    else this.#partialLines.set(piece.stream, { ...piece, text: text.slice(text.length - rest) })
    if (rest === text.length) return undefined
    return { ...piece, text: text.subarray(0, text.length - rest) }
  }

  /** Flushes the partial lines of all output streams. Called at the end of the log. */
  end(): readonly LogPiece[] {
    const begun = [...this.#partialLines.values()]
    this.#partialLines.clear()
    return begun
  }
}
