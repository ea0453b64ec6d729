/**
 * Finds the no-break spaces that editors and web pages leave in commands. They look like spaces,
 * but a shell takes them for letters, and they turn a JSON array into a shell command.
 */
import { refusal } from '../errors.ts'

/** Matches the white space outside of ASCII. */
export const ODD_SPACES: RegExp = /[^\S\t-\r ]/g

/**
 * Throws if a command has such a space outside of quotes and comments. `lineOf` returns the line
 * number for a position in the command.
 */
export function checkSpaces(command: string, lineOf: (position: number) => number): void {
  if (command.search(ODD_SPACES) < 0) return
  // The character that ends the current quotes or comment.
  let end = ''
  for (let at = 0; at < command.length; at += 1) {
    const char = command.charAt(at)
    if (char === '\\' && (end === '' || end === '"')) at += 1
    else if (end !== '') end = char === end ? '' : end
    else if (char === '"' || char === "'") end = char
    else if (char === '#' && command.charAt(at - 1).trim() === '') end = '\n'
    else if (char > '~' && char.trim() === '') {
      const code = char.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')
      throw refusal(
        `dockerfile parse error line ${lineOf(at)}: a no-break space (U+${code}) does not separate words: use a normal space, or put it in quotes`,
      )
    }
  }
}
