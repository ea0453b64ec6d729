/**
 * Rewrites the former names of commands and flags, so that they work but are shown nowhere. Flags
 * that have become commands are declared with `isHidden`. `grammar.test.ts` has the rules for names.
 */
import { type CommandSpec, JSON_FLAG, type Loaded } from './command.ts'

const RENAMED: Readonly<Record<string, string>> = {
  'backup now': 'run',
  'backup schedule': 'update',
  'backup update --check-every': '--check-interval',
  'backup update --every': '--interval',
  'registry login --renew-every': '--renew-interval',
  'route settings': 'update',
  'stack env set': 'update',
  'volume set': 'update',
  'volume update --backup-every': '--backup-interval',
  'volume update --check-every': '--check-interval',
}

/** Takes the words after a group's name. In the result, the first one is the command's whole name. */
export function respell({ entry, commands }: Loaded, words: readonly string[]): readonly string[] {
  const [first, ...rest] = words
  if (first === undefined) return words
  // The flags of an action take no values, and may stand before it.
  const at = rest.findIndex((word) => word === '--' || !word.startsWith('-'))
  const others = rest.toSpliced(at, 1)
  const verb = RENAMED[`${entry.name} ${first} ${rest[at]}`] ?? rest[at]
  const action = commands.find(({ name }) => name === `${first} ${verb}`)
  if (action && (first !== 'follow' || isMeant(action, others))) return [action.name, ...others]
  const name = RENAMED[`${entry.name} ${first}`] ?? first
  const rename = (flag: string): string => RENAMED[`${entry.name} ${name} ${flag}`] ?? flag
  return [name, ...rest.map((word) => word.replace(/^--[a-z-]+(?==|$)/, rename))]
}

/** A stack can be called `run`. `stack follow run` and `stack follow run --off` are about that stack. */
function isMeant({ flags }: CommandSpec, words: readonly string[]): boolean {
  const known = [...flags, JSON_FLAG].flatMap((flag) => flag.flags.split(/[ ,]+/))
  const isForeign = (word: string): boolean =>
    word.startsWith('-') && word !== '--' && !known.includes(/^--[^=]*|^-./.exec(word)?.[0] ?? '')
  if (words.includes('--help') || words.includes('-h')) return true
  return words.some((word) => !word.startsWith('-')) && !words.some(isForeign)
}
