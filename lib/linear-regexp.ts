/**
 * Compiles user-supplied regular expressions. As with Go's RE2, matching takes linear time in the
 * length of the text, so no expression can block the process. V8 has a linear-time engine behind a
 * flag, which this file sets when it is loaded. Other regular expressions are unaffected, because
 * each expression must opt in. The engine does not support lookarounds or backreferences, so these
 * are refused.
 */
import { setFlagsFromString } from 'node:v8'
import { messageOf, SwarmError } from './errors.ts'

setFlagsFromString('--enable-experimental-regexp-engine')

export type LinearRegExp = { readonly test: (text: string) => boolean }

/**
 * Compiles the expression. Throws SwarmError `invalid-argument` if it is invalid or not supported.
 */
export function compileLinear(text: string): LinearRegExp {
  // In Go, a leading `(?i)` makes an expression case-insensitive. V8's linear-time engine lacks
  // this flag, so emulate it by lowercasing both the expression and the text.
  const ignoresCase = text.startsWith('(?i)')
  const pattern = ignoresCase
    ? text
        .slice(4)
        .replaceAll(/\\.|[^\\]+/gs, (part) => (part.startsWith('\\') ? part : part.toLowerCase()))
    : text
  try {
    const expression = new RegExp(pattern, 'l')
    return { test: (tried) => expression.test(ignoresCase ? tried.toLowerCase() : tried) }
  } catch (cause) {
    const message = `"${text}" is not a valid regular expression: ${messageOf(cause)}`
    throw new SwarmError('invalid-argument', message, { cause })
  }
}
