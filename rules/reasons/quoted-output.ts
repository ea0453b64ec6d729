/**
 * Two errors end with what a user's program has printed. Verdicts and problems quote these errors
 * as text, so only their leading words show where the output begins.
 */

export const UNHEALTHY = 'unhealthy container'
export const BACKUP_COMMAND = 'the command before the backup'

/** A health check's output has been joined into one line. */
const CHECK_OUTPUT = new RegExp(`(${UNHEALTHY}): [^\\n]*`, 'g')
const COMMAND_OUTPUT = new RegExp(`(${BACKUP_COMMAND} exited with code -?\\d{1,10}): `)
const ADVICE = /^(?:Fix: |Details: tsswarm )/

/** Returns the text of a message without such output. */
export function withoutOutput(text: string): string {
  const short = text.replace(CHECK_OUTPUT, '$1')
  const match = COMMAND_OUTPUT.exec(short)
  if (match === null) return short
  // The command's output may have many lines, and nothing marks the last one.
  const later = short.slice(match.index).split('\n').slice(1)
  const advice = later.filter((line) => ADVICE.test(line))
  return [short.slice(0, match.index) + match[1], ...advice].join('\n')
}
