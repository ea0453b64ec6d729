/** Parses the value of `COPY --chmod`, which is octal or symbolic, as for the `chmod` command. */
import { refusal } from '../errors.ts'

export type ModeChange = {
  readonly apply: (mode: number, isFolder: boolean) => number
  /** The mode of the destination's folders, if the copy has to create them. */
  readonly folderMode: number
}

export const FOLDER_MODE = 0o755
const LENGTH_MAX = 100
const CLAUSE = /^[ugoa]*(?:[-+=](?:[ugo]|[rwxXst]*))+$/
const CLASSES: Readonly<Record<string, number>> = { u: 0o4700, g: 0o2070, o: 0o1007, a: 0o7777 }
const RIGHTS: Readonly<Record<string, number>> = {
  r: 0o444,
  w: 0o222,
  x: 0o111,
  s: 0o6000,
  t: 0o1000,
}

/** Parses a mode such as `755` or `u=rwX,go=rX`. No umask applies. */
export function parseModeChange(text: string): ModeChange {
  if (/^0*[0-7]{1,4}$/.test(text)) {
    const mode = Number.parseInt(text, 8)
    // A user who may read the files must also be able to enter their new folder.
    return { apply: () => mode, folderMode: mode | ((mode & 0o444) >> 2) }
  }
  const clauses = text.split(',')
  if (text.length > LENGTH_MAX || !clauses.every((clause) => CLAUSE.test(clause)))
    throw refusal(
      `invalid chmod parameter: '${text}': use an octal mode up to 7777, or a symbolic one such as u+x`,
    )
  return {
    apply: (first, isFolder) =>
      clauses.reduce(
        (mode, clause) => applyClause(mode, clause, isFolder || (first & 0o111) !== 0),
        first & 0o7777,
      ),
    folderMode: FOLDER_MODE,
  }
}

function applyClause(given: number, clause: string, isExecutable: boolean): number {
  const mask = sumOf(clause.replace(/[-+=].*/, '') || 'a', CLASSES)
  let mode = given
  for (const [, operator, letters = ''] of clause.matchAll(/([-+=])(\w*)/g)) {
    const copied = ['o', 'g', 'u'].indexOf(letters)
    const rights = isExecutable || operator === '-' ? letters.replace('X', 'x') : letters
    const bits = mask & (copied < 0 ? sumOf(rights, RIGHTS) : ((mode >> (3 * copied)) & 7) * 0o111)
    if (operator === '=') mode &= ~mask
    mode = operator === '-' ? mode & ~bits : mode | bits
  }
  return mode
}

function sumOf(letters: string, values: Readonly<Record<string, number>>): number {
  return [...letters].reduce((sum, letter) => sum | (values[letter] ?? 0), 0)
}
