/**
 * Generates the HAProxy backend of one route. All of a route's options are rules of its backend, so
 * a request never passes the rules of another route. `frontends.ts` chooses the backend.
 */

import { isEqual } from '../../lib/equal.ts'
import type { Route, RouterSettings } from '../../proto/gen/routes.ts'
import { HTTPS_PORT, isStream, UPDATE_HOLD_MS } from '../../rules/routes/route.ts'
import { formatIsHttps } from './client.ts'
import { formatLoginChecks, formatLoginHeaders, LOGIN_BACKEND_RULES } from './login.ts'
import { TO_API } from './maps.ts'
import { IS_APPROVAL } from './on-demand.ts'
import { REFUSE_DOT_SEGMENTS } from './path-guard.ts'
import { POSTGRES_REPLAY } from './postgres.ts'
import { API_CLIENTS_SOCKET } from './process.ts'
import { HAS_TLS, IS_REPEATABLE } from './relay.ts'
import type { PlannedRoute } from './route-plan.ts'
import { HOLD_MS } from './script.ts'
import { formatHolds, formatServer, type Server } from './servers.ts'
import {
  formatAnswer,
  formatClients,
  formatSection,
  quoteFormat,
  when,
  whenBefore,
} from './syntax.ts'
import { getUserList } from './user-lists.ts'

export const NOT_FOUND: string = formatAnswer(404, 'no route has this host and path')

/**
 * The compressor of an older HAProxy holds the end of each piece back until the next one. So a
 * response that begins with a small piece is marked as encoded. Only these rules run early enough.
 */
const SPARE_STREAMS = whenBefore(
  '2.8.1',
  'tcp-response inspect-delay 10s',
  'tcp-response content lua.uncompressed if { status 200 } !{ res.hdr(content-length) -m found } !{ res.hdr(content-encoding) -m found } { res.body_len lt 1024 }',
  'http-after-response del-header content-encoding if { res.hdr(content-encoding) -m str identity }',
)

/** Server-sent events are left out, because a compressor may hold them back. */
const COMPRESSED_TYPES = [
  ...['html', 'plain', 'css', 'javascript', 'xml', 'csv', 'markdown'].map((type) => `text/${type}`),
  ...['json', 'javascript', 'xml', 'wasm', 'xhtml+xml', 'rss+xml', 'atom+xml', 'ld+json'].map(
    (type) => `application/${type}`,
  ),
  'image/svg+xml',
]
/** One address must not take all of a router's connections to the API. */
const API_CONNECTIONS_PER_ADDRESS_MAX = 512
export const IS_CANARY = '{ var(txn.canary) -m found }'
/** The table of correct logins. Only a reload changes a route's users, and that empties it. */
export const LOGINS = 'logins'
const IS_PREFLIGHT =
  '{ method OPTIONS } { req.hdr(origin) -m found } { req.hdr(access-control-request-method) -m found }'

/** The rules of each route, so that a change of one route does not format all others again. */
const ruleTexts: WeakMap<Route, { readonly key: unknown; readonly text: string }> = new WeakMap()

export function formatBackend(
  planned: PlannedRoute,
  servers: readonly Server[],
  settings: RouterSettings,
): string {
  const { name, route } = planned
  const key = [name, planned.fault, settings]
  let known = ruleTexts.get(route)
  if (known === undefined || !isEqual(known.key, key)) {
    const head = `backend ${name} from ${isStream(route) ? 'tcp' : 'http'}`
    known = { key, text: formatSection(head, formatRules(planned, settings)) }
    ruleTexts.set(route, known)
  }
  const lines = servers.map(
    (server) => `  server ${server.taskId} ${formatServer(route, server)}\n`,
  )
  return known.text + lines.join('')
}

/** Returns the backend that gives the API's connections to the daemon, with each client's address. */
export function formatApiBackend({ route }: PlannedRoute): string {
  return formatSection(`backend ${TO_API} from tcp`, [
    ...formatClientData(route, ',conn_cur'),
    ...formatRateCheck(route, 'reject').map((action) => `tcp-request content ${action}`),
    `tcp-request content reject if { sc0_conn_cur gt ${API_CONNECTIONS_PER_ADDRESS_MAX} }`,
    `server local unix@/${API_CLIENTS_SOCKET} send-proxy`,
  ])
}

function formatRules(planned: PlannedRoute, settings: RouterSettings): readonly string[] {
  const { route, fault } = planned
  if (planned.isLogin) return LOGIN_BACKEND_RULES
  if (fault === undefined)
    return isStream(route) ? formatStream(route) : formatWeb(planned, settings)
  return isStream(route)
    ? ['tcp-request content reject']
    : [`http-request ${formatAnswer(503, 'the route is not valid')}`]
}

function formatStream(route: Route): readonly string[] {
  const actions = [
    ...formatAddressCheck(route, 'reject'),
    ...formatRateCheck(route, 'reject'),
    ...formatHolds('{ nbsrv eq 0 }'),
  ]
  return [
    ...formatClientData(route),
    `tcp-request inspect-delay ${UPDATE_HOLD_MS + HOLD_MS}ms`,
    ...actions.map((action) => `tcp-request content ${action}`),
    ...when(route.scheme === 'tls', POSTGRES_REPLAY),
  ]
}

function formatWeb(planned: PlannedRoute, settings: RouterSettings): readonly string[] {
  const { httpsPort } = settings
  const { route } = planned
  const { plainHttp, maxBodyBytes, responseHeaders, requestHeaders } = route
  const port = httpsPort === HTTPS_PORT ? '' : `:${httpsPort}`
  const actions = [
    ...when(route.approvalPath !== '', `allow if ${IS_APPROVAL}`),
    ...when(plainHttp === 'only', `${NOT_FOUND} if ${HAS_TLS}`),
    ...formatAddressCheck(route, formatAnswer(403, 'this address is not allowed')),
    ...when(
      plainHttp === 'redirect',
      `redirect location https://%[var(txn.host)]${port}%[pathq] code 308 unless ${formatIsHttps(settings)}`,
    ),
    // The rate limit comes first, so that it also limits the guessing of passwords.
    ...formatRateCheck(route, formatAnswer(429, 'too many requests')),
    ...formatPassword(planned),
    ...formatLoginChecks(route.logins, planned.trustedHeaders),
    ...when(
      maxBodyBytes > 0,
      `${formatAnswer(413, 'the body is too large')} if { req.hdr_val(content-length) gt ${maxBodyBytes} }`,
      `set-var(txn.limit) int(${maxBodyBytes}) unless { req.hdr(content-length) -m found }`,
    ),
    ...formatStripping(route),
    ...formatHeaders(requestHeaders),
    ...formatLoginHeaders(route.logins),
    ...when(!route.isIdempotent, `disable-l7-retry unless ${IS_REPEATABLE}`),
    ...formatRedirect(route),
  ]
  return [
    ...formatClientData(route),
    ...when(
      maxBodyBytes > 0,
      'filter lua.limit',
      'http-error status 400',
      'http-after-response set-status 413 if { var(txn.oversized) -m found }',
    ),
    ...when(
      route.compress,
      'filter compression',
      'compression algo gzip',
      `compression type ${COMPRESSED_TYPES.join(' ')}`,
      ...SPARE_STREAMS,
    ),
    ...actions.map((action) => `http-request ${action}`),
    ...formatHeaders(responseHeaders).map((action) => `http-after-response ${action}`),
    ...formatSticky(planned),
    `use-server %[var(txn.canary)] if ${IS_CANARY}`,
  ]
}

/** A password's hash is slow on purpose, so the digest of a correct login is remembered. */
function formatPassword(planned: PlannedRoute): readonly string[] {
  const { name, route } = planned
  if (route.users.size === 0) return []
  const isRight = '{ var(req.admitted) -m found }'
  return [
    `set-var(req.login) req.fhdr(authorization,1),concat(/${name}),sha2`,
    `set-var(req.admitted) bool(1) if { var(req.login),in_table(${LOGINS}) } || { http_auth(${getUserList(planned)}) }`,
    `track-sc1 var(req.login) table ${LOGINS} if ${isRight}`,
    `auth realm restricted unless ${isRight}${route.allowsPreflight ? ` || ${IS_PREFLIGHT}` : ''}`,
  ]
}

/** Returns the address lists, and the table that counts each client's requests. */
function formatClientData(
  { allowed, denied, rate, ratePeriodMs }: Route,
  more = '',
): readonly string[] {
  return [
    ...formatClients('allowed', allowed),
    ...formatClients('denied', denied),
    ...when(
      rate > 0,
      `stick-table type ipv6 size 100k expire ${2 * ratePeriodMs}ms store gpc0_rate(${ratePeriodMs}ms)${more}`,
    ),
  ]
}

function formatAddressCheck({ allowed, denied }: Route, refuse: string): readonly string[] {
  return [
    ...when(denied.length > 0, `${refuse} if denied`),
    ...when(allowed.length > 0, `${refuse} unless allowed`),
  ]
}

/** Refused requests do not count, so a client that sends too fast still gets its share. */
function formatRateCheck({ rate }: Route, refuse: string): readonly string[] {
  return when(
    rate > 0,
    'track-sc0 src',
    `${refuse} if { sc0_gpc0_rate ge ${rate} }`,
    'sc-inc-gpc0(0)',
  )
}

function formatStripping({ stripPrefixes }: Route): readonly string[] {
  const isStripped = '{ var(req.prefix) -m found }'
  return [
    ...[...new Set(stripPrefixes)].flatMap((prefix) => [
      `set-var(req.prefix) str(${prefix}) if !${isStripped} { path_beg ${prefix} }`,
      `replace-path ^.{${prefix.length}}/?(.*) /\\1 if { var(req.prefix) -m str ${prefix} }`,
    ]),
    ...when(
      stripPrefixes.length > 0,
      `set-header x-forwarded-prefix %[var(req.prefix)] if ${isStripped}`,
      REFUSE_DOT_SEGMENTS,
    ),
  ]
}

function formatRedirect({ redirect }: Route): readonly string[] {
  if (redirect === undefined) return []
  const { url, keepsPath, status } = redirect
  return [`redirect location ${quoteFormat(url)}${keepsPath ? '%[pathq]' : ''} code ${status}`]
}

function formatHeaders(headers: ReadonlyMap<string, string>): readonly string[] {
  return [...headers].map(([name, value]) =>
    value === '' ? `del-header ${name}` : `set-header ${name} ${quoteFormat(value)}`,
  )
}

/** The cookie's value is a digest of the task's address, so it is the same on every router. */
function formatSticky({ serviceId, route }: PlannedRoute): readonly string[] {
  const { stickyCookie, plainHttp, match, path } = route
  const attributes = [
    ...when(plainHttp === 'redirect', 'secure'),
    // Without this, two services on one host would overwrite each other's cookie.
    ...when(path !== '' && match !== 'prefix', `attr Path=${path}`),
  ]
  return when(
    stickyCookie !== '',
    [`cookie ${stickyCookie} insert indirect nocache dynamic httponly`, ...attributes].join(' '),
    `dynamic-cookie-key ${serviceId}`,
    `ignore-persist if ${IS_CANARY}`,
  )
}
