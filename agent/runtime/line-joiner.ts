/**
 * Joins chunks of a container's output (`log-file.ts`) into whole lines, separately for stdout and
 * stderr. An unfinished line is buffered until the rest arrives, or until it reaches the maximum
 * line length (`lib/lines.ts`).
 */
import { LINE_BYTES_MAX, NEWLINE } from '../../lib/lines.ts'
import type { LogPiece } from './log-file.ts'

export class LineJoiner {
  /** The beginning of the unfinished line of each output stream. */
  readonly #begun = new Map<LogPiece['stream'], LogPiece>()

  /** Whether no unfinished line is buffered. */
  get isEmpty(): boolean {
    return this.#begun.size === 0
  }

  /**
   * Adds a piece of output. Returns all lines that are finished now, including a line that began in
   * an earlier piece. Returns undefined if no line is finished.
   */
  add(piece: LogPiece): LogPiece | undefined {
    const begun = this.#begun.get(piece.stream)
    const text = begun === undefined ? piece.text : concatenate(begun.text, piece.text)
    const unfinished = text.length - (text.lastIndexOf(NEWLINE) + 1)
    const rest = unfinished % LINE_BYTES_MAX
    if (rest === 0) this.#begun.delete(piece.stream)
    // Copy the unfinished line, so that it does not keep the whole input buffer in memory.
    else this.#begun.set(piece.stream, { ...piece, text: text.slice(text.length - rest) })
    if (rest === text.length) return undefined
    return { ...piece, text: text.subarray(0, text.length - rest) }
  }

  /** Returns the unfinished lines of all output streams. It is called when the log has ended. */
  end(): readonly LogPiece[] {
    const begun = [...this.#begun.values()]
    this.#begun.clear()
    return begun
  }
}

function concatenate(first: Uint8Array, second: Uint8Array): Uint8Array {
  const both = new Uint8Array(first.length + second.length)
  both.set(first)
  both.set(second, first.length)
  return both
}
