/**
 * Parses and edits labels and environment variables (`KEY=VALUE`) from flags and files. An edit
 * first removes keys and then adds others. Removing and adding the same key therefore changes its
 * value.
 */
import { type Json, type JsonObject, labelsAt } from '../../lib/json/json.ts'
import { findHiddenCharacter } from '../../lib/text-file.ts'
import { readText } from '../text/read-text.ts'
import { usageError } from '../usage-error.ts'
import type { ListEdit } from './list-edit.ts'

/** Parses labels such as `key=value`. If there is no `=`, the value is empty, as in Docker. */
export function parseLabels(
  texts: readonly string[],
  flag: string,
): Readonly<Record<string, string>> {
  return Object.fromEntries(
    texts.map((text) => {
      const [key, value] = splitPair(text)
      if (key === '') throw usageError(`invalid argument "${text}" for "--${flag}": it has no key`)
      if (/[\0\r\n]/.test(text))
        throw usageError(`invalid argument for "--${flag}": label "${key}" has a line break or NUL`)
      return [key, value ?? '']
    }),
  )
}

export function editLabels(labels: Json, edit: ListEdit): JsonObject {
  const kept = [...labelsAt(labels)].filter(([key]) => !edit.remove.includes(key))
  return { ...Object.fromEntries(kept), ...parseLabels(edit.add, 'label-add') }
}

export type Environment = Readonly<Record<string, string | undefined>>

/**
 * Returns the environment variables from `--env-file` and `--env`. If a variable is set twice, the
 * last value wins, and `--env` overrides the files. A variable without `=` takes its value from the
 * caller's environment, and is omitted if it is not set there.
 */
export function readEnv(given: {
  readonly files: readonly string[]
  readonly entries: readonly string[]
  readonly environment: Environment
  readonly warn: (line: string) => void
}): readonly string[] {
  const lines = [...given.files.flatMap((path) => readEnvFile(path, given.warn)), ...given.entries]
  return mergeEnv(
    [],
    lines.flatMap((line) => resolveEntry(line, given.environment)),
  )
}

function readEnvFile(path: string, warn: (line: string) => void): readonly string[] {
  return readText(path, `--env-file ${path}`)
    .split('\n')
    .flatMap((text, at) => {
      const line = text.trimStart()
      if (line === '' || line.startsWith('#')) return []
      const [key, value] = splitPair(line)
      const place = `--env-file ${path}: line ${at + 1}`
      if (key === '') throw usageError(`${place} has no variable name before the "="`)
      const hidden = findHiddenCharacter(key)
      if (hidden !== undefined)
        throw usageError(`${place}: the variable name contains ${hidden}: delete it`)
      if (/\s/.test(key))
        throw usageError(`${place}: the variable name "${key}" contains a space or tab`)
      const edge = findHiddenCharacter(`${value?.at(0) ?? ''}${value?.at(-1) ?? ''}`)
      if (edge !== undefined)
        throw usageError(
          `${place}: the value of ${key} starts or ends with ${edge}: delete it, or use --env`,
        )
      const surprise = findUnstrippedPart(value ?? '')
      if (surprise !== undefined)
        warn(`WARNING: ${place}: the value of ${key} includes ${surprise}, as in Docker`)
      return [line]
    })
}

/**
 * Checks an `--env-file` value for quotes, a comment or surrounding spaces. A shell or Compose
 * would strip these, but `--env-file` keeps them. Returns a description of what it found, such as
 * "its quotes", or undefined if it found nothing.
 */
function findUnstrippedPart(value: string): string | undefined {
  if (/^(["']).*\1$/.test(value)) return 'its quotes'
  if (/\s#/.test(value)) return 'the text from "#" on'
  return value === value.trim() ? undefined : 'the spaces at its start or end'
}

/**
 * Returns the environment variables with removals and additions applied. Unchanged variables keep
 * their position, because reordering them would restart the tasks.
 */
export function editEnv(
  entries: readonly string[],
  edit: ListEdit,
  environment: Environment,
): readonly string[] {
  const kept = entries.filter((entry) => !edit.remove.includes(splitPair(entry)[0]))
  return mergeEnv(
    kept,
    edit.add.flatMap((entry) => resolveEntry(entry, environment)),
  )
}

function mergeEnv(before: readonly string[], added: readonly string[]): readonly string[] {
  const byKey = new Map([...before, ...added].map((entry) => [splitPair(entry)[0], entry]))
  return [...byKey.values()]
}

function resolveEntry(entry: string, environment: Environment): readonly string[] {
  const [key, value] = splitPair(entry)
  if (key === '') throw usageError(`invalid environment variable: "${entry}"`)
  if (value !== undefined) return [entry]
  const inherited = environment[key]
  return inherited === undefined ? [] : [`${key}=${inherited}`]
}

/** Splits `KEY=VALUE` at the first `=`. The value is undefined if there is no `=`. */
export function splitPair(text: string): readonly [string, string | undefined] {
  const at = text.indexOf('=')
  return at < 0 ? [text, undefined] : [text.slice(0, at), text.slice(at + 1)]
}
