/**
 * Reads the rule of a Traefik router, such as "Host(`a.example.com`) && PathPrefix(`/api`)", and
 * returns the hosts and paths that it matches. No regular expression from a rule is ever run.
 */
import { refusal } from '../../../lib/errors.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { parseHost } from '../parse-route.ts'
import { matchesPath, SERVICE_ROUTES_MAX } from '../route.ts'
import { parsePath } from '../route-options.ts'
import { type Protocol, quote } from './labels.ts'

/** The requests that one route gets. While a rule is read, an empty host stands for any host. */
export type Target = Pick<Route, 'host' | 'path' | 'match'>

const DEPTH_MAX = 16
const ANY: Target = { host: '', path: '/', match: 'prefix' }
/** The expressions that people write for "any name", such as `.+`, `[^.]+` and `[a-z0-9-]+`. */
const ANY_NAME = /^(?:\.|\\w|\[\^\\?\.\]|\[(?=[^\]]*(?:a-z|\\w))[\w\\.-]{2,20}\])[+*]$/

type Matchers = Readonly<Record<string, (argument: string) => Target>>

const MATCHERS: Readonly<Record<Protocol, Matchers>> = {
  http: {
    host: matchHost,
    hostheader: matchHost,
    hostregexp: matchHostPattern,
    path: (path) => ({ ...ANY, path: parsePath(path), match: 'exact' }),
    pathprefix: (path) => ({ ...ANY, path: parsePath(path) }),
  },
  tcp: { hostsni: matchHost, hostsniregexp: matchHostPattern },
}

/** Throws SwarmError `invalid-argument` unless routes can match the same requests. */
export function parseRule(rule: string, protocol: Protocol): readonly Target[] {
  const tokens = (rule.match(/&&|\|\||\w+|`[^`]*`|"[^"]*"|\S/g) ?? []).reverse()
  const accept = (token: string): boolean => tokens.at(-1) === token && tokens.pop() !== undefined
  const expect = (token: string): void => {
    if (!accept(token)) throw unexpected(tokens.at(-1), quote(token))
  }
  const readAny = (depth: number): readonly Target[] => {
    let targets = readAll(depth)
    while (accept('||')) targets = unite(targets, readAll(depth))
    return targets
  }
  const readAll = (depth: number): readonly Target[] => {
    let targets = readOne(depth)
    while (accept('&&')) targets = combine(targets, readOne(depth))
    return targets
  }
  const readOne = (depth: number): readonly Target[] => {
    if (depth > DEPTH_MAX) throw refusal(`use at most ${DEPTH_MAX} levels of parentheses`)
    let targets: readonly Target[] = []
    if (accept('(')) targets = readAny(depth + 1)
    else {
      const matcher = getMatcher(tokens.pop(), MATCHERS[protocol])
      expect('(')
      do targets = unite(targets, [matcher(parseString(tokens.pop()))])
      while (accept(','))
    }
    expect(')')
    return targets
  }
  const targets = readAny(0)
  if (tokens.length > 0) throw unexpected(tokens.at(-1), '&& or ||')
  if (targets.some(({ host }) => host === ''))
    throw refusal('a route needs a host: add Host(`…`) to each alternative of the rule')
  return targets
}

function getMatcher(token: string | undefined, matchers: Matchers): Matchers[string] {
  if (token === undefined || !/^[\w!]/.test(token)) throw unexpected(token, 'a matcher')
  const name = token.toLowerCase()
  const matcher = Object.hasOwn(matchers, name) ? matchers[name] : undefined
  if (matcher === undefined)
    throw refusal(
      `routes cannot match with ${quote(token)}: use only Host, HostRegexp, Path and PathPrefix, or HostSNI for TCP`,
    )
  return matcher
}

function parseString(token: string | undefined): string {
  if (token === undefined || !/^["`]./s.test(token)) throw unexpected(token, 'a text in backticks')
  const text = token.slice(1, -1)
  return token.startsWith('"') ? text.replaceAll('\\\\', '\\') : text
}

function unexpected(token: string | undefined, expected: string): Error {
  return refusal(`write ${expected} ${token === undefined ? 'at the end' : `for ${quote(token)}`}`)
}

function matchHost(host: string): Target {
  if (host === '*') throw refusal('a route needs a host: name one, or publish a port instead')
  return { ...ANY, host: parseHost(host) }
}

/** Reads `{name:.+}.example.com` of Traefik 2, and `^.+\.example\.com$` of Traefik 3. */
function matchHostPattern(pattern: string): Target {
  const text = pattern.replace(/^(?:\(\?i\))?\^?/, '').replace(/\$$/, '')
  const plain = text.replaceAll('\\.', '.')
  if (/^[\w.-]+$/.test(plain)) return matchHost(plain)
  const [, name = '', domain] =
    /^\{\w+(?::([^{}]{1,30}))?\}\.([\w.-]+)$/.exec(plain)?.map((part) => part ?? '.+') ??
    /^\(?([^()]{1,30}?[+*])\)?\.([\w.-]+)$/.exec(plain) ??
    []
  if (domain === undefined || !ANY_NAME.test(name))
    throw refusal(
      `routes run no regular expression such as ${quote(pattern)}: list the hosts, or write Host(\`*.example.com\`)`,
    )
  return matchHost(`*.${domain}`)
}

function unite(left: readonly Target[], right: readonly Target[]): readonly Target[] {
  checkCount(left.length + right.length)
  return [...left, ...right]
}

function combine(left: readonly Target[], right: readonly Target[]): readonly Target[] {
  checkCount(left.length * right.length)
  return left.flatMap((one) => right.map((other) => intersect(one, other)))
}

function checkCount(count: number): void {
  if (count > SERVICE_ROUTES_MAX)
    throw refusal(`the rule needs more than ${SERVICE_ROUTES_MAX} routes: use fewer alternatives`)
}

function intersect(left: Target, right: Target): Target {
  if (left.host !== '' && right.host !== '' && left.host !== right.host)
    throw refusal(`&& joins the hosts ${left.host} and ${right.host}: join them with ||`)
  const covers = (wide: Target, narrow: Target): boolean =>
    matchesPath(wide, narrow.path) && (wide.match !== 'exact' || narrow.match === 'exact')
  if (!covers(left, right) && !covers(right, left))
    throw refusal(`&& joins the paths ${left.path} and ${right.path}: join them with ||`)
  return { ...(covers(left, right) ? right : left), host: left.host || right.host }
}
