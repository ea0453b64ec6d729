/**
 * Parses hand-written JSON with helpful errors. `JSON.parse` decides what is valid, but its errors
 * often lack the position and the reason. After such an error, this file scans the tokens itself to
 * find the line, the column and the reason.
 */
import { SwarmError } from '../errors.ts'
import { findHiddenCharacter } from '../text-file.ts'

const TOKEN =
  /"(?:[^"\\\p{Cc}]|\\(?:["\\/bfnrt]|u[\da-f]{4}))*"|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:e[+-]?\d+)?|true|false|null|[{}[\],:]/iuy
const SPACE = /[ \t\r\n]*/y

/** The tokens that may come next in the JSON text. */
type Next = 'value' | 'value or ]' | 'name' | 'name or }' | ':' | ', or end'

type SyntaxIssue = { readonly at: number; readonly reason: string }

/**
 * Parses the text. If it is invalid, the error names the file, the line, the column and the reason.
 */
export function parseJsonText(text: string, name: string): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    const { at, reason } = findSyntaxIssue(text)
    const before = text.slice(0, at).split('\n')
    const column = (before.at(-1)?.length ?? 0) + 1
    throw new SwarmError(
      'invalid-argument',
      `${name} is not valid JSON: line ${before.length}, column ${column}: ${reason}`,
      { cause },
    )
  }
}

/** Returns a key that one object of a valid text has twice. `JSON.parse` drops its first value. */
export function findRepeatedKey(text: string): string | undefined {
  const open: Set<string>[] = []
  let last = ''
  for (let at = skipSpace(text, 0); at < text.length; at = skipSpace(text, at + last.length)) {
    TOKEN.lastIndex = at
    const token = TOKEN.exec(text)?.[0]
    if (token === undefined) break
    if (token === '{') open.push(new Set())
    if (token === '}') open.pop()
    if (token === ':') {
      const key = String(JSON.parse(last))
      if (open.at(-1)?.has(key)) return key
      open.at(-1)?.add(key)
    }
    last = token
  }
  return undefined
}

function findSyntaxIssue(text: string): SyntaxIssue {
  const open: string[] = []
  let next: Next = 'value'
  for (let at = skipSpace(text, 0); ; at = skipSpace(text, at)) {
    if (at >= text.length) return { at, reason: describeEnd(open, next) }
    TOKEN.lastIndex = at
    const token = TOKEN.exec(text)?.[0]
    if (token === undefined) return { at, reason: describeCharacter(text.slice(at, at + 2)) }
    const after = nextState(token, next, open)
    if (after === undefined) return { at, reason: describeToken(token, next) }
    next = after
    at += token.length
  }
}

/**
 * Advances the JSON parser by one token. `next` says which tokens are allowed here. Returns which
 * tokens are allowed after `token`, or undefined if `token` itself is not allowed.
 */
function nextState(token: string, next: Next, open: string[]): Next | undefined {
  const isEnd = token === '}' || token === ']'
  if (isEnd) {
    const opener = token === '}' ? '{' : '['
    const isPlace = next === ', or end' || next === (token === '}' ? 'name or }' : 'value or ]')
    return isPlace && open.pop() === opener ? ', or end' : undefined
  }
  if (next === ':') return token === ':' ? 'value' : undefined
  if (next === ', or end') {
    if (token !== ',' || open.length === 0) return undefined
    return open.at(-1) === '{' ? 'name' : 'value'
  }
  if (next === 'name' || next === 'name or }') return token.startsWith('"') ? ':' : undefined
  if (token === ',' || token === ':') return undefined
  if (token !== '{' && token !== '[') return ', or end'
  open.push(token)
  return token === '{' ? 'name or }' : 'value or ]'
}

function skipSpace(text: string, at: number): number {
  SPACE.lastIndex = at
  return at + (SPACE.exec(text)?.[0].length ?? 0)
}

function describeEnd(open: readonly string[], next: Next): string {
  const last = open.at(-1)
  if (last === undefined) return next === 'value' ? 'there is no value' : 'it ends unexpectedly'
  return `it ends before the ${last === '{' ? 'closing }' : 'closing ]'}`
}

function describeCharacter(text: string): string {
  if (text === '//' || text === '/*' || text.startsWith('#')) return 'JSON has no comments'
  if (text.startsWith("'")) return 'JSON strings must use double quotes'
  if (text.startsWith('"'))
    return 'this string is not closed on the same line, or has an invalid escape'
  if (/^[\u2018-\u201F]/.test(text)) return 'JSON strings must use straight double quotes'
  const hidden = findHiddenCharacter(text.slice(0, 1))
  if (hidden !== undefined) return `there is ${hidden}: delete it`
  return `unexpected ${JSON.stringify(text.slice(0, 1))}`
}

function describeToken(token: string, next: Next): string {
  if (token === '}' || token === ']')
    return next === 'name' || next === 'value'
      ? `a comma before ${token} is not allowed`
      : `unexpected ${token}`
  const wanted = next === ', or end' ? 'a comma' : next === ':' ? 'a colon' : `a ${next}`
  return `${wanted} is missing before ${token.slice(0, 20)}`
}
