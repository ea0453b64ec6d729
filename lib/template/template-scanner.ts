/**
 * The lexer for Go text/template syntax. It splits a template into text and actions (`{{…}}`), and
 * actions into tokens. It reads each character only once, so it runs in linear time.
 * `template-parser.ts` builds the tree. A template may contain a secret, so errors give the line
 * and column but never quote the template.
 */
import { refusal, type SwarmError } from '../errors.ts'

export type Token = {
  readonly kind: 'text' | 'number' | 'sign' | 'variable' | 'field' | 'word'
  readonly text: string
  readonly at: number
  /**
   * Whether this token directly follows the previous one with no space, like `.Name` in
   * `$service.Name`.
   */
  readonly isJoined: boolean
}

export type Piece =
  | { readonly kind: 'text'; readonly text: string }
  | { readonly kind: 'action'; readonly tokens: readonly Token[]; readonly at: number }

const KINDS = ['number', 'sign', 'variable', 'field', 'word'] as const
/** Matches one token. The alternatives do not overlap, so there is little backtracking. */
const TOKEN = /(-?\d+(?:\.\d+)?)|(:=|[|(),])|(\$\w*)|((?:\.\w+)+|\.)|(\w+)/y
const SPACE = /\s*/y
const ESCAPES: Readonly<Record<string, string>> = { n: '\n', t: '\t', r: '\r' }

/**
 * Splits a template into plain text and actions. The spaces next to `{{-` and `-}}` are removed,
 * and comments are left out.
 */
export function scanTemplate(source: string): readonly Piece[] {
  const pieces: Piece[] = []
  let from = 0
  let isTrimming = false
  while (from < source.length) {
    const open = source.indexOf('{{', from)
    const isTrimmed = open >= 0 && /^-\s/.test(source.slice(open + 2, open + 4))
    const raw = source.slice(from, open < 0 ? undefined : open)
    const left = isTrimming ? raw.trimStart() : raw
    const text = isTrimmed ? left.trimEnd() : left
    if (text !== '') pieces.push({ kind: 'text', text })
    if (open < 0) break
    const start = open + (isTrimmed ? 3 : 2)
    const comment = skipComment(source, start)
    const { tokens, end } = scanAction(source, comment ?? start, open)
    if (comment === undefined) pieces.push({ kind: 'action', tokens, at: open })
    else if (tokens.length > 0) throw templateError(source, open, 'text follows a comment')
    isTrimming = source[end - 3] === '-'
    from = end
  }
  return pieces
}

/**
 * Returns the position after the comment that starts at `from`, or undefined if none starts there.
 */
function skipComment(source: string, from: number): number | undefined {
  const start = skipSpace(source, from)
  if (!source.startsWith('/*', start)) return undefined
  const end = source.indexOf('*/', start + 2)
  if (end < 0) throw templateError(source, start, 'unclosed comment')
  return end + 2
}

/**
 * Scans one `{{…}}` expression. Returns the expression's tokens and the position after the closing
 * `}}`.
 */
function scanAction(
  source: string,
  from: number,
  open: number,
): { readonly tokens: readonly Token[]; readonly end: number } {
  const tokens: Token[] = []
  let at = from
  while (at < source.length) {
    const start = skipSpace(source, at)
    if (source.startsWith('}}', start)) return { tokens, end: start + 2 }
    if (start > at && source.startsWith('-}}', start)) return { tokens, end: start + 3 }
    if (start === source.length) break
    const isJoined = tokens.length > 0 && start === at
    const token = scanString(source, start) ?? scanToken(source, start)
    tokens.push({ kind: token.kind, text: token.text, at: start, isJoined })
    at = token.end
  }
  throw templateError(source, open, 'unclosed action')
}

type Scanned = {
  readonly kind: Token['kind']
  readonly text: string
  readonly end: number
}

function scanToken(source: string, from: number): Scanned {
  TOKEN.lastIndex = from
  const match = TOKEN.exec(source)
  const group = KINDS.findIndex((_, index) => match?.[index + 1] !== undefined)
  const kind = KINDS[group]
  if (match === null || kind === undefined)
    throw templateError(source, from, 'unexpected character')
  return { kind, text: match[0], end: TOKEN.lastIndex }
}

/**
 * Reads a string in double quotes or backticks. The result has its quotes removed and escapes such
 * as `\n` decoded.
 */
function scanString(source: string, from: number): Scanned | undefined {
  const quote = source[from]
  if (quote === '`') {
    const end = source.indexOf('`', from + 1)
    if (end < 0) throw templateError(source, from, 'unclosed string')
    return { kind: 'text', text: source.slice(from + 1, end), end: end + 1 }
  }
  if (quote !== '"') return undefined
  const parts: string[] = []
  let plainFrom = from + 1
  for (let at = plainFrom; at < source.length; at += 1) {
    if (source[at] === '"') {
      parts.push(source.slice(plainFrom, at))
      return { kind: 'text', text: parts.join(''), end: at + 1 }
    }
    if (source[at] !== '\\') continue
    const letter = source[at + 1] ?? ''
    parts.push(source.slice(plainFrom, at), ESCAPES[letter] ?? letter)
    at += 1
    plainFrom = at + 1
  }
  throw templateError(source, from, 'unclosed string')
}

function skipSpace(source: string, from: number): number {
  SPACE.lastIndex = from
  SPACE.exec(source)
  return SPACE.lastIndex
}

/**
 * Returns an error that gives the line and column of the offset `at` in the template. `reason` must
 * not include any text from the template, because a template can contain a secret.
 */
export function templateError(source: string, at: number, reason: string): SwarmError {
  const before = source.slice(0, at)
  const line = before.split('\n').length
  const column = at - before.lastIndexOf('\n')
  return refusal(`template parsing error: line ${line}, column ${column}: ${reason}`)
}
