/**
 * Translates Traefik's middleware `redirectregex`. Routers run no regular expression, so this works
 * only if the expression is a fixed beginning of the URL and a group for all the rest.
 */
import { isWildcard } from '../route.ts'
import type { Part } from './labels.ts'

/** Returns the options for the requests to one host, with or without TLS. */
export type Redirection = (host: string, isSecure: boolean) => readonly string[]

const REGEX = 'redirectregex.regex'
const REPLACEMENT = 'redirectregex.replacement'
/** Its groups are the scheme, an optional `www.`, the fixed text and the repetition of the rest. */
const FORM = /^\^?(http|https\??):\/\/(\((?:\?:)?www\.\)\?)?([a-z\d.-]*\/?)\(\.([*+])\)\$?$/

export function parseRedirection(part: Part): Redirection {
  const regex = (part.read(REGEX) ?? '').replace(/\\([./-])/g, '$1')
  const [, scheme, www, fixed = '', repetition] = FORM.exec(regex) ?? []
  if (scheme === undefined || (repetition === '+' && fixed.endsWith('/')))
    throw part.refusal(
      REGEX,
      'routes run no regular expression: write a form such as ^https?://www\\.(.*), or use a route with the option redirect or redirect-to',
    )
  const group = www === '(www.)?' ? '2' : '1'
  const [, start, reference] =
    /^(https?:\/\/[\w.:/~-]*)\$(\d|\{\d\})$/.exec(part.read(REPLACEMENT) ?? '') ?? []
  const badReplacement = (): Error =>
    part.refusal(
      REPLACEMENT,
      `write a fixed URL and then \${${group}}, so that the path stays whole, with $$ for $ in a Compose file`,
    )
  if (start === undefined || !reference?.includes(group)) throw badReplacement()
  // Traefik answers GET with 301 or 302. These codes mean the same, and keep every method.
  const status = part.readBoolean('redirectregex.permanent') ? 308 : 307
  return (host, isSecure) => {
    if (scheme !== 'https?' && isSecure !== (scheme === 'https')) return []
    if (isWildcard(host))
      throw part.refusal(REGEX, `it cannot redirect the wildcard ${host}: list the hosts`)
    const starts = www === undefined ? [fixed] : [`www.${fixed}`, fixed]
    const matched = starts.find((each) => `${host}/`.startsWith(each))
    if (matched === undefined) return []
    const url = `${start}${`${host}/`.slice(matched.length)}`
    if (!url.endsWith('/') || url.endsWith('//')) throw badReplacement()
    if (url === `${isSecure ? 'https' : 'http'}://${host}/`) return []
    if (url === `https://${host}/`) return ['http=redirect']
    return [`redirect=${url}`, `redirect-status=${status}`]
  }
}
