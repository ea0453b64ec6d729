/**
 * Escapes control characters in untrusted strings such as labels, names and errors. Otherwise such
 * a string could move the cursor, change colours or set the terminal's title. Control characters
 * are shown in JSON's notation, such as `\u001b`, so JSON output stays valid.
 */
import { isObject, type Json } from '../../lib/json/json.ts'

/**
 * Matches all control characters except newline and tab. It also matches Unicode's bidirectional
 * overrides, which change the direction of text.
 */
const CONTROLS = /[^\P{Cc}\n\t]|[\u202a-\u202e\u2066-\u2069]/gu
const LINES = /[\n\t]/g

/** Escapes the control characters in a string. Newlines and tabs stay unchanged. */
export function escapeControls(text: string): string {
  return text.replaceAll(CONTROLS, encode)
}

/**
 * Escapes all control characters, including newlines and tabs, so that the text stays on one line
 * or in one table cell.
 */
export function escapeLine(text: string): string {
  return escapeControls(text.trimEnd()).replaceAll(LINES, encode)
}

/** Applies `escapeLine` to all strings and keys in a JSON value. */
export function escapeTexts<T extends Json>(json: T): T
export function escapeTexts(json: Json): Json {
  if (typeof json === 'string') return escapeLine(json)
  if (Array.isArray(json)) return json.map(escapeTexts)
  if (!isObject(json)) return json
  return Object.fromEntries(
    Object.entries(json).map(([name, value]) => [escapeLine(name), escapeTexts(value)]),
  )
}

function encode(character: string): string {
  if (character === '\n') return String.raw`\n`
  if (character === '\t') return String.raw`\t`
  if (character === '\r') return String.raw`\r`
  return String.raw`\u` + character.charCodeAt(0).toString(16).padStart(4, '0')
}
