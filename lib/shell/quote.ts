/** Quotes text for a POSIX shell, so that the shell expands nothing in it. */
import { SwarmError } from '../errors.ts'

/** Returns the text as one word of a shell script. Throws for a zero byte, which no word can hold. */
export function quote(text: string): string {
  if (text.includes('\0'))
    throw new SwarmError('invalid-argument', 'a command argument must not contain a zero byte')
  return `'${text.replaceAll("'", `'\\''`)}'`
}
