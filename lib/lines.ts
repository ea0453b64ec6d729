/**
 * Splits output into lines for log readers. Overlong lines are broken up at the same length as in
 * Docker.
 */

/** The maximum length of a line in bytes. Longer lines are split into parts of this size. */
export const LINE_BYTES_MAX: number = 16 * 1024
export const NEWLINE = 0x0a

/**
 * A line, or a fragment of a line, without the newline. `partial` is true for a fragment that does
 * not reach the end of its line.
 */
export type Line = { readonly data: Uint8Array; readonly partial: boolean }

/**
 * Splits a buffer into lines. A last line without a newline is marked as partial. The lines are
 * views of the buffer, not copies.
 */
export function splitLines(text: Uint8Array): readonly Line[] {
  const lines: Line[] = []
  for (let at = 0; at < text.length;) {
    const newline = text.indexOf(NEWLINE, at)
    const lineEnd = newline < 0 ? text.length : newline
    const end = Math.min(lineEnd, at + LINE_BYTES_MAX)
    const partial = end !== newline
    lines.push({ data: text.subarray(at, end), partial })
    at = partial ? end : end + 1
  }
  return lines
}
