/**
 * Reads each Traefik router with its service and middlewares, and lists what it does with each host
 * and path. `translate.ts` turns that list into routes.
 */
import { formatFields } from '../../../lib/docker/csv.ts'
import { refusal } from '../../../lib/errors.ts'
import { PORT_MAX } from '../../../lib/port.ts'
import { emptyRoute, type Route } from '../../../proto/gen/routes.ts'
import { parseRoute } from '../parse-route.ts'
import { SERVICE_ROUTES_MAX } from '../route.ts'
import { applyOptions, type Middlewares } from '../route-options.ts'
import { findPart, type Part, quote } from './labels.ts'
import { listOptions, StepReader } from './middlewares.ts'
import { parseRule, type Target } from './rule.ts'

/** What one router does with one host and path, either with or without TLS. */
export type Handler = {
  readonly router: Part
  readonly service: Part | undefined
  readonly priority: number
  readonly isSecure: boolean
  /** Whether the labels leave open if the router has TLS. It then has a handler of each kind. */
  readonly isGuessed: boolean
  readonly fields: readonly string[]
  /** Its `plainHttp` is `redirect` only if a middleware asks for that. */
  readonly route: Route
}

/**
 * Only Traefik's own settings say what an entry point is. Any name but these usual ones may be a
 * private port, whose routers must not become public.
 */
const PLAIN_ENTRY_POINT = /^(?:web|http|(?:web[-_]?)?insecure)$/i
const SECURE_ENTRY_POINT = /^(?:https|(?:web[-_]?)?secured?)$/i
export const SECURE_COOKIE = 'loadbalancer.sticky.cookie.secure'
/** A route usually comes from two routers, one of which redirects. */
const TARGETS_MAX = 2 * SERVICE_ROUTES_MAX
/** Many hosts can share long middlewares, so short labels could cause much work on the leader. */
const OPTIONS_MAX = 8_000

/** Throws SwarmError `invalid-argument` if a label is not understood, or no router uses it. */
export function listHandlers(parts: readonly Part[], named: Middlewares): readonly Handler[] {
  const routers = parts.filter(({ kind }) => kind === 'routers')
  if (routers.length === 0)
    throw refusal(
      'the Traefik labels define no router: add "traefik.http.routers.NAME.rule", or set "traefik.enable=false"',
    )
  const used = new Set(routers)
  const stepReader = new StepReader(parts, named)
  let count = 0
  let optionCount = 0
  const handlers = routers.flatMap((router) => {
    const rule = router.read('rule') ?? ''
    if (rule === '') throw router.refusal('rule', 'write a rule such as Host(`example.com`)')
    const targets = router.explain('rule', () => parseRule(rule, router.protocol))
    count += targets.length
    if (count > TARGETS_MAX)
      throw refusal(`a service may have at most ${SERVICE_ROUTES_MAX} routes`)
    const priority = router.readNumber('priority') || rule.length
    const { sides, isGuessed } = readSides(router)
    const service = findService(router, parts)
    if (service !== undefined) used.add(service)
    const backend = [...readScheme(router), ...(service === undefined ? [] : readService(service))]
    const port = service === undefined ? '' : readPort(service)
    service?.checkAllRead()
    const steps = stepReader.read(router, used)
    if (!/^(?:v2|v3|default)$/.test(router.read('rulesyntax') ?? 'v3'))
      throw router.refusal('rulesyntax', 'write v2 or v3')
    router.checkAllRead()
    return targets.flatMap((target) =>
      sides.map((isSecure): Handler => {
        const options = [...backend, ...listOptions(steps, target.host, isSecure)]
        optionCount += options.length
        if (optionCount > OPTIONS_MAX)
          throw router.refusal(
            'middlewares',
            'the routes get too many options: use fewer hosts or options',
          )
        const fields = [...formatTarget(target, port), ...options]
        const route = readRoute(router, fields, named)
        return { router, service, priority, isSecure, isGuessed, fields, route }
      }),
    )
  })
  const unused = parts.find((part) => !used.has(part))
  if (unused !== undefined)
    throw unused.refusal(
      unused.listOptions('')[0] ?? '',
      unused.kind === 'services'
        ? 'no router of this service uses it: name it in a router, or remove it'
        : 'no router of this service uses it: name it in a router, or remove it and share it through "tsswarm route update --middleware-add"',
    )
  return handlers
}

/** Returns whether the router names Traefik's service that never answers. */
export function isEmptyService(router: Part): boolean {
  return router.read('service') === 'noop@internal'
}

function formatTarget({ host, path, match }: Target, port: string): readonly string[] {
  if (match === 'prefix' && path === '/') return [`${host}${port}`]
  return [`${host}${path}${port}`, `match=${match}`]
}

function readRoute(
  router: Part,
  [target = '', ...options]: readonly string[],
  named: Middlewares,
): Route {
  const start = router.protocol === 'http' ? ['http=allow'] : []
  return router.explain('middlewares', () =>
    parseRoute(formatFields([target, ...start, ...options]), named),
  )
}

/** Returns `true` in `sides` if the router answers with TLS, and `false` if it answers without. */
function readSides(router: Part): { sides: readonly boolean[]; isGuessed: boolean } {
  const names = router.readList('entrypoints')
  const unknown = names.find(
    (name) =>
      !SECURE_ENTRY_POINT.test(name) &&
      (router.protocol === 'tcp' || !PLAIN_ENTRY_POINT.test(name)),
  )
  if (unknown !== undefined)
    throw router.refusal(
      'entrypoints',
      `entry point ${quote(unknown)} may be a private port: write ${router.protocol === 'tcp' ? '' : 'web or '}websecure to use the public ports of the routes, or publish a port instead`,
    )
  if (readTls(router)) return { sides: [true], isGuessed: false }
  if (router.protocol === 'tcp')
    throw router.refusal('tls', 'a TCP route needs TLS: set it to true, or publish a port instead')
  if (names.length === 0) return { sides: [false, true], isGuessed: true }
  const sides = new Set(names.map((name) => SECURE_ENTRY_POINT.test(name)))
  return { sides: [...sides], isGuessed: false }
}

function readTls(router: Part): boolean {
  const options = router.listOptions('tls.')
  // The swarm obtains a certificate for each host itself.
  for (const option of options)
    if (/^tls\.(?:certresolver|domains\[\d+\]\.(?:main|sans))$/.test(option)) router.read(option)
  if ((router.read('tls.options') ?? 'default') !== 'default')
    throw router.refusal(
      'tls.options',
      'routes have no TLS options, such as client certificates: remove the label if the service is safe without them',
    )
  const isOn = router.read('tls') === '' || router.readBoolean('tls')
  if (isOn === false && options.length > 0)
    throw router.refusal('tls', 'the router has other TLS labels: remove them, or write true')
  return isOn ?? options.length > 0
}

function readScheme(router: Part): readonly string[] {
  if (router.protocol === 'http') return []
  return [router.readBoolean('tls.passthrough') ? 'scheme=tls' : 'scheme=tcp']
}

/** Returns undefined if the router needs no service, or takes the port that the image exposes. */
function findService(router: Part, parts: readonly Part[]): Part | undefined {
  if (isEmptyService(router)) return undefined
  const name = router.read('service') ?? ''
  if (name === '') {
    const services = parts.filter(
      ({ kind, protocol }) => kind === 'services' && protocol === router.protocol,
    )
    if (services.length > 1) throw router.refusal('service', 'there are several services: name one')
    return services[0]
  }
  const service = findPart(parts, router.protocol, 'services', name)
  if (service === undefined)
    throw router.refusal(
      'service',
      name.endsWith('@internal')
        ? `${quote(name)} is a part of Traefik: remove the router`
        : `a route leads only to its own service, whose labels do not define ${quote(name)}: give that name a loadbalancer.server.port, or move the router`,
    )
  return service
}

function readPort(service: Part): string {
  const port = service.readNumber('loadbalancer.server.port')
  if (port !== undefined && (port < 1 || port > PORT_MAX))
    throw service.refusal('loadbalancer.server.port', `write a port from 1 to ${PORT_MAX}`)
  return port === undefined ? '' : `:${port}`
}

function readService(service: Part): readonly string[] {
  if (service.protocol === 'tcp') return []
  const scheme = service.read('loadbalancer.server.scheme') ?? 'http'
  if (!['http', 'https', 'h2c'].includes(scheme))
    throw service.refusal('loadbalancer.server.scheme', 'write http, https or h2c')
  if (service.readBoolean('loadbalancer.passhostheader') === false)
    throw service.refusal(
      'loadbalancer.passhostheader',
      'routes always pass the host on: remove the label',
    )
  return [...(scheme === 'http' ? [] : [`scheme=${scheme}`]), ...readSticky(service)]
}

function readSticky(service: Part): readonly string[] {
  const cookie = 'loadbalancer.sticky.cookie'
  const hasOptions = service.listOptions(`${cookie}.`).length > 0
  if (!(service.readBoolean(cookie) ?? hasOptions)) return []
  // The cookie is always HttpOnly. It is Secure unless the route serves plain HTTP.
  service.readBoolean(`${cookie}.httponly`)
  service.readBoolean(SECURE_COOKIE)
  const name = service.read(`${cookie}.name`) ?? ''
  const options = [name === '' ? 'sticky' : `sticky=${name}`]
  service.explain(`${cookie}.name`, () => applyOptions(emptyRoute, options, new Map()))
  return options
}
