/**
 * Translates the middlewares of a Traefik router into the options of a route. Traefik runs them one
 * after another, but a route has one value for each option. So a list is refused if its options
 * would replace each other.
 */

import { findDuration, GO_UNITS } from '../../../lib/amount.ts'
import { HOUR_MS, SECOND_MS } from '../../../lib/clock.ts'
import { formatFields } from '../../../lib/docker/csv.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { emptyRoute, type Route } from '../../../proto/gen/routes.ts'
import { formatLogin } from '../login.ts'
import { applyOptions, type Middlewares } from '../route-options.ts'
import { translateHeaders } from './headers.ts'
import { findPart, type Part, parseParts, quote } from './labels.ts'
import { parseRedirection, type Redirection } from './redirect-regex.ts'

/** One middleware. `effect` is an empty route with its options. */
export type Step = {
  readonly options: readonly string[]
  readonly effect: Route
  readonly redirection?: Redirection
}

/** The most middlewares that one router may name, with all chains and their members. */
const STEPS_MAX = 32

const TRANSLATORS: Readonly<Record<string, (part: Part) => readonly string[]>> = {
  basicauth: (part) => [
    ...readEach(part, 'basicauth.users', 'user'),
    ...(part.readBoolean('basicauth.removeheader') ? ['request-header=authorization:'] : []),
  ],
  buffering: (part) => {
    // A router passes a body on at once, so it needs no memory for it.
    part.readNumber('buffering.memrequestbodybytes')
    const bytes = part.readNumber('buffering.maxrequestbodybytes') ?? 0
    return bytes === 0 ? [] : [`max-body=${bytes}`]
  },
  compress: (part) => (part.readBoolean('compress') === false ? [] : ['compress']),
  forwardauth: translateForwardAuth,
  headers: translateHeaders,
  ipallowlist: (part) => readEach(part, 'ipallowlist.sourcerange', 'allow'),
  ipwhitelist: (part) => readEach(part, 'ipwhitelist.sourcerange', 'allow'),
  ratelimit: translateRateLimit,
  redirectscheme: (part) => {
    if (part.read('redirectscheme.scheme') !== 'https')
      throw part.refusal('redirectscheme.scheme', 'routes redirect only to HTTPS: write https')
    if ((part.readNumber('redirectscheme.port') ?? 443) !== 443)
      throw part.refusal('redirectscheme.port', 'routes redirect to their own port: remove it')
    part.readBoolean('redirectscheme.permanent')
    return ['http=redirect']
  },
  stripprefix: (part) => {
    // A request never has an empty path, whatever this option says.
    part.readBoolean('stripprefix.forceslash')
    return readEach(part, 'stripprefix.prefixes', 'strip')
  },
}

/** What only one middleware of a router may do. */
const EXCLUSIVE: Readonly<Record<string, (effect: Route) => boolean>> = {
  'ask for a password': ({ users }) => users.size > 0,
  'ask a login service': ({ logins }) => logins.length > 0,
  'list the allowed addresses': ({ allowed }) => allowed.length > 0,
  'limit the rate': ({ rate }) => rate > 0,
  'limit the body': ({ maxBodyBytes }) => maxBodyBytes > 0,
  'strip a prefix': ({ stripPrefixes }) => stripPrefixes.length > 0,
}

/** Reads the middlewares of one service's routers, each of them once. */
export class StepReader {
  readonly #parts: readonly Part[]
  readonly #named: Middlewares
  readonly #steps = new Map<Part | string, Step>()

  constructor(parts: readonly Part[], named: Middlewares) {
    this.#parts = parts
    this.#named = named
  }

  /** Returns the router's middlewares in order, and adds their labels to `used`. */
  read(router: Part, used: Set<Part>): readonly Step[] {
    const steps: Step[] = []
    let count = 0
    const visit = (owner: Part, option: string): void => {
      for (const reference of owner.readList(option)) {
        if (++count > STEPS_MAX)
          throw owner.refusal(
            option,
            `give a router at most ${STEPS_MAX} middlewares, and no chain that contains itself`,
          )
        const part = findPart(this.#parts, router.protocol, 'middlewares', reference)
        if (part !== undefined) used.add(part)
        if (part !== undefined && part.readList('chain.middlewares').length > 0) {
          part.checkAllRead()
          visit(part, 'chain.middlewares')
          continue
        }
        const [name = ''] = reference.split('@')
        const step =
          this.#steps.get(part ?? name) ??
          (part === undefined
            ? owner.explain(option, () => this.#newStep([`use=${name}`]))
            : this.#translate(part))
        this.#steps.set(part ?? name, step)
        if (!steps.includes(step) || step.effect.stripPrefixes.length > 0) steps.push(step)
      }
    }
    visit(router, 'middlewares')
    for (const [what, does] of Object.entries(EXCLUSIVE))
      if (steps.filter(({ effect }) => does(effect)).length > 1)
        throw router.refusal('middlewares', `two of its middlewares ${what}: keep one`)
    return steps
  }

  #translate(part: Part): Step {
    const [first = ''] = part.listOptions('')
    const [type = ''] = first.split('.')
    const other = part.listOptions('').find((option) => option.split('.')[0] !== type)
    if (other !== undefined)
      throw part.refusal(other, `the middleware is a ${quote(type)} too: use two names`)
    if (type === 'chain') throw part.refusal(first, 'name the members in chain.middlewares')
    const redirection = type === 'redirectregex' ? parseRedirection(part) : undefined
    const options = Object.hasOwn(TRANSLATORS, type) ? (TRANSLATORS[type]?.(part) ?? []) : []
    part.checkAllRead()
    const step = part.explain(part.listOptions('').length > 1 ? type : first, () =>
      this.#newStep(options),
    )
    return redirection === undefined ? step : { ...step, redirection }
  }

  #newStep(options: readonly string[]): Step {
    // A named middleware may strip the route's own path, so the route needs one.
    return { options, effect: applyOptions({ ...emptyRoute, path: '/' }, options, this.#named) }
  }
}

/** Returns the options for the requests to one host, with or without TLS. */
export function listOptions(
  steps: readonly Step[],
  host: string,
  isSecure: boolean,
): readonly string[] {
  const options: string[] = []
  const responseHeaders = new Map<string, string>()
  let isRedirected = false
  for (const { options: own, effect, redirection } of steps) {
    const added = redirection?.(host, isSecure) ?? own
    const redirects = effect.redirect !== undefined || added[0]?.startsWith('redirect=') === true
    // The first redirect answers, so nothing after it changes the URL.
    if (isRedirected && (redirection !== undefined || redirects || effect.stripPrefixes.length > 0))
      continue
    isRedirected ||= redirects
    options.push(...added)
    // A response passes the middlewares backwards, so the first one decides a header.
    for (const [name, value] of effect.responseHeaders) {
      const first = responseHeaders.getOrInsert(name, value)
      if (first !== value) options.push(`response-header=${name}:${first}`)
    }
  }
  return options
}

/** Returns a route's option for each item of a list. An empty list would protect nothing. */
function readEach(part: Part, option: string, routeOption: string): readonly string[] {
  const items = part.readList(option)
  if (items.length > 0) return items.map((item) => `${routeOption}=${item}`)
  part.checkAllRead()
  throw part.refusal(option, 'the list is empty: fill it, or remove the middleware')
}

/** Returns a forwardauth in these labels as the value of a named middleware, if it can be one. */
export function findForwardAuth(
  labels: ReadonlyMap<string, string>,
  name: string,
  stack: string,
): string | undefined {
  const own = [...labels].filter(([key]) => key.split('.')[3] === name)
  try {
    const part = findPart(parseParts(new Map(own)), 'http', 'middlewares', name)
    if (part === undefined) return undefined
    const options = translateForwardAuth(part)
    const [login] = applyOptions(emptyRoute, options, new Map(), stack).logins
    return login && formatFields([`login=${formatLogin(login)}`, ...options.slice(1)])
  } catch (error) {
    if (error instanceof SwarmError) return undefined
    throw error
  }
}

function translateForwardAuth(part: Part): readonly string[] {
  // The swarm's trusted proxies decide whose forwarding headers count.
  part.readBoolean('forwardauth.trustforwardheader')
  // Routers have their own limit for the answer of a login service. Traefik writes no limit as -1.
  const size = 'forwardauth.maxresponsebodysize'
  if (part.read(size) !== '-1') part.readNumber(size)
  const headers = part.readList('forwardauth.authresponseheaders')
  const address = part.read('forwardauth.address') ?? ''
  part.checkAllRead()
  const [, service, port = '80', rest = ''] =
    /^http:\/\/([\w-]+)(?::(\d+))?([/?].*)?$/.exec(address) ?? []
  if (service === undefined)
    throw part.refusal(
      'forwardauth.address',
      'a login is a service of this swarm: write http://SERVICE:PORT/PATH',
    )
  return [
    `login=${service}:${port}${rest.replace(/^\/?/, '/')}`,
    ...headers.map((name) => `login-header=${name}`),
  ]
}

/**
 * Traefik has a bucket of `burst` requests that fills at the average rate. A route counts requests
 * in a period, so its period is the time in which the bucket fills, as far as routes allow that.
 */
function translateRateLimit(part: Part): readonly string[] {
  const average = part.readNumber('ratelimit.average') ?? 0
  const burst = part.readNumber('ratelimit.burst') ?? 1
  const period = part.read('ratelimit.period') ?? '1s'
  const periodNs = findDuration(/^\d+$/.test(period) ? `${period}s` : period, GO_UNITS)
  if (periodNs === undefined) throw part.refusal('ratelimit.period', 'write a time such as 1m')
  if (average === 0) return []
  const periodMs = periodNs / 1e6 || SECOND_MS
  const least = Math.ceil((average * SECOND_MS) / periodMs)
  const count = Math.min(Math.max(burst, least), Math.floor((average * HOUR_MS) / periodMs))
  return [`rate=${count}/${Math.ceil((count * periodMs) / average)}ms`]
}
