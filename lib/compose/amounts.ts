/**
 * Parses sizes and durations in Compose file syntax, and splits commands into words. The functions
 * return undefined for invalid text. The caller creates the error, because it knows the location in
 * the file.
 */
import { findDuration, SIZE_UNITS } from '../amount.ts'

/** Matches a size such as `1.5gb`. The digits are limited, so that long input cannot be slow. */
const SIZE = /^(\d{1,20}(?:\.\d{0,20})?|\.\d{1,20}) ?([kmgtp]?)(?:(?<=[kmgtp])i?b|b)?$/i

/** Parses a duration such as `1m30s`, `1.5h` or `2d` and returns nanoseconds. */
export function findNanoseconds(text: string): number | undefined {
  const nanoseconds = findDuration(text.replace(/^[-+]/, ''))
  return nanoseconds !== undefined && text.startsWith('-') ? -nanoseconds : nanoseconds
}

/**
 * Parses a size such as `512m`, `1.5 GiB` or `4096` and returns bytes. The size `-1` means that
 * there is no limit.
 */
export function findSize(text: string): number | undefined {
  if (/^[-+]?\d+$/.test(text)) return Number(text)
  const [, amount, unit] = SIZE.exec(text) ?? []
  if (amount === undefined || unit === undefined) return undefined
  return Math.floor(Number(amount) * 1024 ** SIZE_UNITS.indexOf(unit.toLowerCase()))
}

export type Words = { readonly words: readonly string[] } | { readonly problem: string }

/** Splits a command into words like a shell. Shell operators and variables are not supported. */
export function splitCommand(text: string): Words {
  const words: string[] = []
  let word: string | undefined
  let quote = ''
  for (let at = 0; at < text.length; at++) {
    const character = text.charAt(at)
    if (character === '\\' && quote !== "'") {
      at += 1
      if (at === text.length) return { problem: 'it ends with a backslash' }
      word = `${word ?? ''}${readEscape(text.charAt(at))}`
    } else if (quote !== '') {
      if (character === quote) quote = ''
      else word = `${word ?? ''}${character}`
    } else if (character === '"' || character === "'") {
      quote = character
      word ??= ''
    } else if (/\s/.test(character)) {
      if (word !== undefined) words.push(word)
      word = undefined
    } else if (/[;&|<>()`]/.test(character)) {
      const reason = `"${character}" needs a shell: write ["sh", "-c", "…"], or put it in quotes`
      return { problem: reason }
    } else word = `${word ?? ''}${character}`
  }
  if (quote !== '') return { problem: `the closing quote ${quote} is missing` }
  if (word !== undefined) words.push(word)
  return { words }
}

function readEscape(character: string): string {
  return character === 'n' ? '\n' : character === 't' ? '\t' : character
}
