/** Helpers for the variables that a stack stores (docs/stack-settings.md). */
import type { StoredEnv } from '../../lib/compose/read-file.ts'
import { newWordFinder } from '../../lib/text/word-finder.ts'
import { escapeTemplates } from './env-templates.ts'

/** The variables of this env file also fill in `${NAME}`. */
export const DEFAULT_ENV_FILE = '.env'
/** Shorter values, such as `true` and `80`, occur in too many texts to be hidden. */
export const HIDDEN_LENGTH_MIN = 6

type Variable = { readonly file: string; readonly name: string; readonly value: string }

export function toStoredEnv(variables: readonly Variable[]): StoredEnv {
  const files = [...Map.groupBy(variables, ({ file }) => file)]
  return new Map(files.map(([file, own]) => [file, new Map(own.map((v) => [v.name, v.value]))]))
}

/** Returns a function that replaces these values in a text with an ellipsis. */
export function newValueHider(values: readonly string[]): (text: string) => string {
  const long = values.filter(({ length }) => length >= HIDDEN_LENGTH_MIN)
  const find = newWordFinder([...new Set([...long, ...long.map(escapeTemplates)])])
  return (text) => {
    const spans = find(text)
    const heads = spans.map(({ start }, at) => `${text.slice(spans[at - 1]?.end ?? 0, start)}…`)
    return heads.join('') + text.slice(spans.at(-1)?.end ?? 0)
  }
}
