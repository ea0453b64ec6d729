/**
 * Parses the CSV values of flags such as `--mount`: comma-separated fields, with double quotes
 * around any field that contains a comma. It also splits `--entrypoint` and `--args` values into
 * words, as a shell does.
 */
import { findFields } from '../../lib/docker/csv.ts'
import { usageError } from '../usage-error.ts'
import { splitPair } from './label.ts'

/** Returns the fields in order as key-value pairs. A key without `=` has an undefined value. */
export function parseFields(
  text: string,
  flag: string,
): readonly (readonly [string, string | undefined])[] {
  const fields = findFields(text)
  if (fields === undefined)
    throw usageError(`invalid argument "${text}" for "--${flag}": bad quotes`)
  return fields.map((entry) => {
    const [key, value] = splitPair(entry)
    if (key === '') throw usageError(`invalid field "${entry}" in "--${flag} ${text}"`)
    return [key.trim().toLowerCase(), value]
  })
}

/** Splits a string into words like a POSIX shell, but without expanding variables or patterns. */
export function splitWords(text: string, flag: string): readonly string[] {
  const words: string[] = []
  let word: string | undefined
  const part = /(\s+)|'([^']*)'|"((?:[^"\\]|\\[\s\S])*)"|\\([\s\S])|([^\s'"\\]+)/y
  while (part.lastIndex < text.length) {
    const match = part.exec(text)
    if (match === null)
      throw usageError(`invalid argument "${text}" for "--${flag}": a quote is not closed`)
    const [, space, single, double, escaped, plain] = match
    if (space === undefined)
      word = `${word ?? ''}${single ?? double?.replaceAll(/\\(["\\$`])/g, '$1') ?? escaped ?? plain}`
    else if (word !== undefined) {
      words.push(word)
      word = undefined
    }
  }
  return word === undefined ? words : [...words, word]
}
