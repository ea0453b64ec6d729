/**
 * Parses env files the way Docker Compose does: `.env`, `--env-file` and a service's `env_file`.
 * Values may be quoted, span multiple lines, and refer to other variables. Errors never quote the
 * file's contents, because any line could be part of a password or key.
 */
import { refusal, SwarmError } from '../errors.ts'
import { findHiddenCharacter } from '../text-file.ts'
import { type Lookup, type Substitution, substitute } from './template.ts'

const NO_VALUE = 'the variable has no value: write NAME=value, and put several lines in quotes'
const SPACE = /[^\S\n]*/y
const KEY = /[\p{L}\p{N}_.[\]-]/u
const ESCAPE = /\\(?:[abcfnrtv$"\\]|0\d{0,3})/g
const ESCAPED: Readonly<Record<string, string>> = {
  '\\a': '\u0007',
  '\\b': '\b',
  '\\f': '\f',
  '\\n': '\n',
  '\\r': '\r',
  '\\t': '\t',
  '\\v': '\v',
  '\\"': '"',
  '\\\\': '\\',
  // An escaped dollar sign becomes `$$`, which the later interpolation step turns back into a
  // single `$`.
  '\\$': '$$',
}

export type DotenvSource = {
  /** The name of the file being parsed, for error messages. */
  readonly file: string
  /** Looks up a variable in the environment, which takes precedence over the `.env` file. */
  readonly lookup: Lookup
  /** The variables from previously read env files. Values in the current file can refer to them. */
  readonly earlier: ReadonlyMap<string, string>
  readonly budget: Substitution['budget']
  readonly onMissing?: Substitution['onMissing']
  /** Refuses a name without `=`, which would otherwise take its value from `lookup`. */
  readonly needsValues?: true
}

export function parseDotenv(text: string, source: DotenvSource): ReadonlyMap<string, string> {
  return new DotenvParser(text, source).parse()
}

/**
 * Parses an env file in the `raw` format, where values are taken literally, including quotes, `$`
 * and `#`.
 */
export function parseRawVariables(
  text: string,
  { file, lookup, needsValues }: DotenvSource,
): ReadonlyMap<string, string> {
  const found = new Map<string, string>()
  for (const [index, line] of text.split('\n').entries()) {
    const start = line.trimStart()
    if (start === '' || start.startsWith('#')) continue
    const equals = start.indexOf('=')
    const name = equals < 0 ? start : start.slice(0, equals)
    if (name === '' || /\s/.test(name))
      throw refusal(`${file}: line ${index + 1}: the name of the variable is empty or has a space`)
    if (equals < 0 && needsValues) throw refusal(`${file}: line ${index + 1}: ${NO_VALUE}`)
    const value = equals < 0 ? lookup(name) : start.slice(equals + 1)
    if (value !== undefined) found.set(name, value)
  }
  return found
}

class DotenvParser {
  readonly #text: string
  readonly #source: DotenvSource
  readonly #found = new Map<string, string>()
  #at = 0

  constructor(text: string, source: DotenvSource) {
    this.#text = text
    this.#source = source
  }

  parse(): ReadonlyMap<string, string> {
    while (this.#skipToStatement()) {
      const start = this.#at
      const { name, hasValue } = this.#readName()
      if (/\s/.test(name)) {
        const reason = 'the name has a space and no value: a variable has the form NAME=value'
        throw this.#refuse(start, reason)
      }
      if (!hasValue && this.#source.needsValues) throw this.#refuse(start, NO_VALUE)
      const value = hasValue ? this.#readValue() : this.#source.lookup(name)
      if (value !== undefined) this.#found.set(name, value)
    }
    return this.#found
  }

  /** Skips blank lines and comments. Returns false at the end of the file. */
  #skipToStatement(): boolean {
    for (;;) {
      while (/\s/.test(this.#text.charAt(this.#at))) this.#at += 1
      if (this.#text.charAt(this.#at) !== '#') return this.#at < this.#text.length
      this.#at = this.#lineEnd()
    }
  }

  /**
   * Reads a variable name, up to the `=` or `:`. A bare name gets its value from the environment.
   */
  #readName(): { readonly name: string; readonly hasValue: boolean } {
    const prefix = /export\s+/y
    prefix.lastIndex = this.#at
    if (prefix.test(this.#text)) this.#at = prefix.lastIndex
    const start = this.#at
    for (; this.#at < this.#text.length; this.#at++) {
      const character = this.#text.charAt(this.#at)
      if (character === '\n') break
      if (character === '=' || character === ':') {
        const name = this.#text.slice(start, this.#at).trimEnd()
        this.#at += 1
        return { name, hasValue: true }
      }
      if (/\s/.test(character) || KEY.test(character)) continue
      const hidden = findHiddenCharacter(character)
      if (hidden !== undefined)
        throw this.#refuse(start, `the variable name contains ${hidden}: delete it`)
      throw this.#refuse(start, `unexpected character "${character}" in variable name`)
    }
    return { name: this.#text.slice(start, this.#at).trimEnd(), hasValue: false }
  }

  #readValue(): string {
    SPACE.lastIndex = this.#at
    this.#at += SPACE.exec(this.#text)?.[0].length ?? 0
    const quote = this.#text.charAt(this.#at)
    if (quote === '"' || quote === "'") return this.#readQuoted(quote)
    const end = this.#lineEnd()
    const line = this.#text.slice(this.#at, end)
    const comment = line.indexOf(' #')
    const written = comment < 0 ? line : line.slice(0, comment)
    const hidden = findHiddenCharacter(written.match(/.#/g)?.join('') ?? '')
    if (hidden !== undefined)
      throw this.#refuse(
        this.#at,
        `${hidden} comes before "#": use a space to start a comment, or quote the value`,
      )
    const value = this.#expand(written, this.#at)
    this.#at = end
    return value
  }

  #readQuoted(quote: string): string {
    const start = this.#at
    let end = start + 1
    while (end < this.#text.length && this.#text.charAt(end) !== quote)
      end += this.#text.charAt(end) === '\\' ? 2 : 1
    if (end >= this.#text.length)
      throw this.#refuse(start, 'unterminated quoted value: its closing quote is missing')
    this.#at = end + 1
    const inside = this.#text.slice(start + 1, end)
    if (quote === "'") return inside.replaceAll("\\'", "'")
    return this.#expand(inside.replace(ESCAPE, expandEscape), start, false)
  }

  #expand(value: string, at: number, isTrimmed = true): string {
    const { lookup, earlier, budget, onMissing } = this.#source
    try {
      return substitute(isTrimmed ? value.trimEnd() : value, {
        lookup: (name) => lookup(name) ?? this.#found.get(name) ?? earlier.get(name),
        budget,
        isSecret: true,
        ...(onMissing && { onMissing }),
      })
    } catch (error) {
      throw error instanceof SwarmError ? this.#refuse(at, error.message) : error
    }
  }

  #lineEnd(): number {
    const end = this.#text.indexOf('\n', this.#at)
    return end < 0 ? this.#text.length : end
  }

  #refuse(at: number, reason: string): SwarmError {
    const line = this.#text.slice(0, at).split('\n').length
    return refusal(`${this.#source.file}: line ${line}: ${reason}`)
  }
}

function expandEscape(sequence: string): string {
  if (!sequence.startsWith('\\0')) return ESCAPED[sequence] ?? sequence
  // An escape such as `\0123` is an octal character code.
  const code = sequence.slice(2)
  return code.length === 3 && Number(code) < 400 && !/[89]/.test(code)
    ? String.fromCharCode(Number.parseInt(code, 8))
    : sequence
}
