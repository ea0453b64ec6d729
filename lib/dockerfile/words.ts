/**
 * Expands variables and removes quotes in Dockerfile arguments, like a shell. The syntax matches
 * Docker's own lexer: `$NAME`, `${NAME}`, and `${NAME:-word}` with the operators `-`, `+` and `?`.
 * `value-pattern.ts` applies the operators `#`, `%` and `/`.
 */
import { refusal } from '../errors.ts'
import { Budget } from './limits.ts'
import { applyPattern } from './value-pattern.ts'

/** The maximum depth of defaults such as `${A:-${B:-x}}`. The lexer is recursive. */
const DEPTH_MAX = 50
const NAME = /\p{Nd}+|[\p{L}_][\p{L}\p{Nd}_]*|[@*#?$!-]/uy
const OPERATOR = /\}|:?[-+?]|##?|%%?|\/\/?/y

export type Expansion = {
  readonly find: (name: string) => string | undefined
  readonly escapeChar: string
  readonly budget: Budget
}

/** Creates the expansion for one instruction. `find` returns the value of a variable. */
export function newExpansion(find: Expansion['find'], escapeChar: string): Expansion {
  return { find, escapeChar, budget: new Budget() }
}

/** Returns the text with variables expanded and quotes removed. */
export function expandWord(text: string, expansion: Expansion): string {
  return new Lexer(text, expansion).run().text
}

/**
 * Like `expandWord`, but splits the result into words at unquoted spaces, including spaces in a
 * variable's value.
 */
export function expandWords(text: string, expansion: Expansion): readonly string[] {
  return new Lexer(text, expansion).run().words
}

/**
 * Replaces variables in a here-document, where quotes have no special meaning. As in BuildKit, a
 * backslash escapes the next character and is removed.
 */
export function expandText(text: string, expansion: Expansion): string {
  return new Lexer(text, { ...expansion, escapeChar: '\\' }).replaceAll()
}

/** Splits at spaces outside of quotes. The words keep their quotes and escapes. */
export function splitWords(text: string, escapeChar: string): readonly string[] {
  const words: string[] = []
  let word = ''
  let quote = ''
  for (let at = 0; at < text.length; at += 1) {
    const char = text.charAt(at)
    if (char === escapeChar && quote !== "'") {
      word += char + text.charAt(at + 1)
      at += 1
      continue
    }
    if (quote === '' && /\s/.test(char)) {
      if (word !== '') words.push(word)
      word = ''
      continue
    }
    if (quote === '' && (char === '"' || char === "'")) quote = char
    else if (char === quote) quote = ''
    word += char
  }
  return word === '' ? words : [...words, word]
}

class Lexer {
  readonly #text: string
  readonly #expansion: Expansion
  #at = 0
  #depth = 0
  #hasQuotes = true
  #result = ''
  #words: string[] = []
  #word: string | undefined

  constructor(text: string, expansion: Expansion) {
    this.#text = text
    this.#expansion = expansion
  }

  run(): { readonly text: string; readonly words: readonly string[] } {
    while (this.#at < this.#text.length) this.#step()
    this.#endWord()
    return { text: this.#result, words: this.#words }
  }

  /**
   * Returns the text with all variables expanded. Quote marks are treated as ordinary characters.
   */
  replaceAll(): string {
    this.#hasQuotes = false
    return this.#readUntil('')
  }

  #step(): void {
    const char = this.#take()
    if (char === "'") this.#add(this.#readSingleQuoted())
    else if (char === '"') this.#add(this.#readDoubleQuoted())
    else if (char === '$') this.#addValue(this.#variable())
    else if (char === this.#expansion.escapeChar) this.#add(this.#take())
    else this.#addPlain(char)
  }

  #readSingleQuoted(): string {
    const end = this.#text.indexOf("'", this.#at)
    if (end < 0)
      throw refusal('unexpected end of statement while looking for matching single-quote')
    const text = this.#text.slice(this.#at, end)
    this.#at = end + 1
    return text
  }

  #readDoubleQuoted(): string {
    const { escapeChar } = this.#expansion
    let text = ''
    for (;;) {
      if (this.#at >= this.#text.length)
        throw refusal('unexpected end of statement while looking for matching double-quote')
      const char = this.#take()
      if (char === '"') return text
      if (char === '$') text += this.#variable()
      else if (char === escapeChar) {
        const next = this.#take()
        // Inside of quotes, an escape character has an effect only before a quote, a dollar sign or
        // another escape character.
        text += next === '"' || next === '$' || next === escapeChar ? next : char + next
      } else text += char
    }
  }

  #variable(): string {
    this.#depth += 1
    if (this.#depth > DEPTH_MAX)
      throw refusal(`variables are nested more than ${DEPTH_MAX} deep: use several ARG lines`)
    const value = this.#readVariable()
    this.#expansion.budget.spendText(value.length)
    this.#depth -= 1
    return value
  }

  #readVariable(): string {
    const { find, budget } = this.#expansion
    const start = this.#at
    const hasBraces = this.#takeMatch(/\{/y) !== ''
    const name = this.#takeMatch(NAME)
    if (!hasBraces) return name === '' ? '$' : (find(name) ?? '')
    const operator = this.#takeMatch(OPERATOR)
    if (name === '' || operator === '')
      throw refusal(
        `unsupported modifier or bad substitution in "$${this.#text.slice(start, start + 80)}"`,
      )
    const value = find(name)
    if (operator === '}') return value ?? ''
    if (/[#%/]/.test(operator)) {
      const isReplacing = operator.startsWith('/')
      const pattern = this.#readUntil(isReplacing ? '/' : '}', { keepsEscapes: true })
      const replacement = isReplacing ? this.#readUntil('}', { keepsEscapes: true }) : ''
      return applyPattern(value ?? '', { operator, pattern, replacement }, budget)
    }
    const other = this.#readUntil('}')
    const isThere = value !== undefined && (value !== '' || !operator.startsWith(':'))
    if (operator.endsWith('+')) return isThere ? other : ''
    if (isThere) return value
    if (operator.endsWith('-')) return other
    throw refusal(`${name}: ${other || `is not allowed to be ${value === '' ? 'empty' : 'unset'}`}`)
  }

  /** Reads up to the character `end`, or everything if it is empty, and replaces the variables. */
  #readUntil(end: string, { keepsEscapes = false } = {}): string {
    const { escapeChar } = this.#expansion
    let text = ''
    for (let char = this.#take(); char !== end; char = this.#take()) {
      if (char === '')
        throw refusal(`unexpected end of statement while looking for matching ${end}`)
      if (char === '$') text += this.#variable()
      else if (char === "'" && this.#hasQuotes) text += this.#readSingleQuoted()
      else if (char === '"' && this.#hasQuotes) text += this.#readDoubleQuoted()
      else if (char === escapeChar) text += (keepsEscapes ? char : '') + this.#take()
      else text += char
    }
    return text
  }

  #takeMatch(sticky: RegExp): string {
    sticky.lastIndex = this.#at
    const [text = ''] = sticky.exec(this.#text) ?? []
    this.#at += text.length
    return text
  }

  #take(): string {
    const char = this.#text.charAt(this.#at)
    this.#at += 1
    return char
  }

  #add(text: string): void {
    this.#result += text
    this.#word = (this.#word ?? '') + text
  }

  /** Adds the value of an unquoted variable. Its spaces separate words. */
  #addValue(value: string): void {
    this.#result += value
    for (const [at, part] of value.split(/\s+/).entries()) {
      if (at > 0) this.#endWord()
      if (part !== '') this.#word = (this.#word ?? '') + part
    }
  }

  #addPlain(char: string): void {
    if (/\s/.test(char)) {
      this.#result += char
      this.#endWord()
    } else this.#add(char)
  }

  #endWord(): void {
    if (this.#word !== undefined) this.#words.push(this.#word)
    this.#word = undefined
  }
}
