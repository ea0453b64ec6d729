/** Breaks a message into lines for a terminal, which would otherwise break it within words. */
import { widthOf } from './table.ts'

/**
 * Returns lines of at most `width` characters, except that a longer word stays whole. So does a
 * clause that fits on one line, because it may be a command that the user wants to copy.
 */
export function wrap(text: string, width: number): readonly string[] {
  const pieces = text
    .split(/(?<=[:;,]|&&) /)
    .flatMap((clause) => (widthOf(clause) <= width ? [clause] : clause.split(' ')))
  const lines: string[] = []
  for (const piece of pieces) {
    const isFitting = lines.length > 0 && widthOf(`${lines.at(-1)} ${piece}`) <= width
    lines.push(isFitting ? `${lines.pop()} ${piece}` : piece)
  }
  return lines
}
