/** Joins the two words of an action, such as `follow pause`. `grammar.test.ts` has the rules for names. */
import { type CommandSpec, JSON_FLAG, type Loaded } from './command.ts'

/** Takes the words after a group's name. In the result, the first one is the command's whole name. */
export function joinAction({ commands }: Loaded, words: readonly string[]): readonly string[] {
  const [first, ...rest] = words
  if (first === undefined) return words
  // The flags of an action take no values, and may stand before it.
  const at = rest.findIndex((word) => word === '--' || !word.startsWith('-'))
  const others = rest.toSpliced(at, 1)
  const action = commands.find(({ name }) => name === `${first} ${rest[at]}`)
  if (action && (first !== 'follow' || isMeant(action, others))) return [action.name, ...others]
  return words
}

/** A stack can be called `run`. `stack follow run` and `stack follow run --off` are about that stack. */
function isMeant({ flags }: CommandSpec, words: readonly string[]): boolean {
  const known = [...flags, JSON_FLAG].flatMap((flag) => flag.flags.split(/[ ,]+/))
  const isForeign = (word: string): boolean =>
    word.startsWith('-') && word !== '--' && !known.includes(/^--[^=]*|^-./.exec(word)?.[0] ?? '')
  if (words.includes('--help') || words.includes('-h')) return true
  return words.some((word) => !word.startsWith('-')) && !words.some(isForeign)
}
