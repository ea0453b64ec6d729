/**
 * Generates HAProxy's frontends, which choose the backend of a route. `client.ts` finds the client.
 *
 * Normally the frontend `web` listens on both ports. If a route has the scheme `tcp` or `tls`, or
 * certificates on demand, the frontend `sni` takes the HTTPS port instead. It reads the name in the
 * TLS handshake, and passes the connection to a task, or over a local socket to a frontend that
 * ends TLS.
 *
 * After a reload, the old worker still gets one request on each open connection. It accepts no more
 * changes of its tasks, so it passes these requests on to the current worker.
 */

import type { RouterSettings } from '../../proto/gen/routes.ts'
import { API_SERVICE_ID, isStream, UPDATE_HOLD_MS } from '../../rules/routes/route.ts'
import { formatApiBackend, IS_CANARY, LOGINS, NOT_FOUND } from './backend.ts'
import { CERTIFICATE_LIST } from './certificates.ts'
import {
  formatForwarding,
  formatIsHttps,
  formatProtocol,
  formatSessionRules,
  formatTrust,
  HOST,
} from './client.ts'
import { formatLookup, MAPS, MISDIRECTED, READ_PLACE, TO_TCP, TO_WEB, UNKNOWN } from './maps.ts'
import { ANY_PATH, formatGuardHolds, formatWaits } from './new-guards.ts'
import { findApprover, formatApproval, formatWaiting } from './on-demand.ts'
import { formatCaseGuard, formatPathGuard, IS_UNUSUAL } from './path-guard.ts'
import { IS_POSTGRES, POSTGRES_GREETING } from './postgres.ts'
import { PROBE_SECTIONS } from './probes.ts'
import { LISTENERS } from './process.ts'
import { formatRelay, formatRelayRules, HANDOVER_SOCKET_ID, HAS_TLS, PROTOCOLS } from './relay.ts'
import type { RoutePlan } from './route-plan.ts'
import { HOLD_MS } from './script.ts'
import { CANARY_SLOTS, formatHolds, LIVE_MAP } from './servers.ts'
import { formatAnswer, formatSection, quote, when } from './syntax.ts'

const TLS = `ssl crt-list ${CERTIFICATE_LIST}`
const CHALLENGE = quote(String.raw`^/[.]well-known/acme-challenge/[\w-]+$`)

const ASKS_IF_READY = '{ path /.well-known/tsswarm/ready }'
const ASKS_FOR_CANARY = '{ req.hdr(tsswarm-canary) -m str 1 }'
const HAS_NO_TASK = '{ var(txn.route),nbsrv eq 0 }'
const LACKS_GUARD = formatWaits('txn.route', ',txn.path')
const STREAM_LACKS_GUARD = formatWaits('txn.stream', ANY_PATH)
/** The sockets on which a connection that has waited for a guard reaches the next worker. */
const STREAM_SOCKETS = ['tls', 'postgres']

const LOGGED = '"time":"%[date,utime(%Y-%m-%dT%H:%M:%SZ)]","client":"%ci"'
const LOGGED_HOST = '"host":"%[var(txn.host),json(utf8s)]"'
/** The query is left out, because it often has secrets. */
const LOGGED_REQUEST =
  '"method":"%[capture.req.method,json(utf8s)]","path":"%[var(txn.path),bytes(0,512),json(utf8s)]","status":%ST'

/** `id` keeps the local sockets of two routers in one network namespace apart. */
export function formatFrontends(plan: RoutePlan, id: string): string {
  const { settings } = plan
  const approver = findApprover(plan)
  const readsName = approver !== undefined || plan.routes.some(({ route }) => isStream(route))
  const https = readsName ? `abns@${id}-${TO_WEB} accept-proxy` : `"$${LISTENERS.https}"`
  const actions = [
    ...formatForwarding(settings),
    ...formatRouting(plan),
    ...formatHandOver(settings),
  ]
  const withShared = (own: readonly string[]): readonly string[] => [
    ...formatTrust(settings),
    ...formatLog(settings, `${LOGGED_REQUEST},"ms":%Ta`),
    ...formatSessionRules(settings),
    ...own,
    ...actions.map((action) => `http-request ${action}`),
    'use_backend %[var(txn.route)]',
    `default_backend ${UNKNOWN}`,
  ]
  return [
    formatSection('frontend web from http', [
      `bind "$${LISTENERS.http}" name http`,
      `bind ${https} ${TLS} alpn h2,http/1.1 name https`,
      ...PROTOCOLS.map(
        (each, at) =>
          `bind abns@${id}-${each} accept-proxy name ${each} id ${HANDOVER_SOCKET_ID + at}`,
      ),
      'option idle-close-on-response',
      ...withShared(formatRelayRules(plan)),
    ]),
    ...formatRelay(id, withShared),
    ...PROTOCOLS.map((each) =>
      formatSection(`backend successor-${each} from http`, [
        'retry-on conn-failure',
        'http-request set-log-level silent',
        `server local abns@${id}-${each} send-proxy-v2`,
      ]),
    ),
    formatSection(`backend ${LOGINS} from http`, [
      'stick-table type binary len 32 size 10k expire 10m',
    ]),
    formatSection(`backend ${UNKNOWN} from http`, [`http-request ${NOT_FOUND}`]),
    // A browser may reuse a connection for every name in its certificate. 421 asks for a new one.
    formatSection(`backend ${MISDIRECTED} from http`, [
      `http-request ${formatAnswer(421, 'this host needs its own connection')} if ${HAS_TLS}`,
      `http-request ${NOT_FOUND}`,
    ]),
    ...(readsName ? formatStreamFrontends(plan, id) : []),
    ...(approver ? formatApproval(approver) : []),
    PROBE_SECTIONS,
  ].join('')
}

function formatLog({ accessLog }: RouterSettings, fields: string): readonly string[] {
  return when(
    accessLog,
    'log stdout len 4096 format raw local0 info info',
    'option dontlognull',
    `error-log-format '{${LOGGED},"error":"%[fc_err_str]"}'`,
    `log-format '{${LOGGED},${LOGGED_HOST},${fields},"bytes":%B,"task":"%s"}'`,
  )
}

function formatRouting(plan: RoutePlan): readonly string[] {
  const isChallenge = '{ var(req.thumbprint) -m found }'
  return [
    ...READ_PLACE,
    // A slash in the host would otherwise count as a part of the path.
    `${NOT_FOUND} unless { req.fhdr(host) -m reg ${HOST} } || ${ASKS_IF_READY}`,
    ...formatLookup(plan, { into: 'txn.route', map: MAPS.routes, path: 'txn.path' }),
    ...formatCaseGuard(plan, 'txn.path'),
    // Most requests need none of the remaining rules. A path below /.well-known is unusual too.
    `allow unless ${[IS_UNUSUAL, ASKS_FOR_CANARY, HAS_NO_TASK, LACKS_GUARD, '{ stopping }'].join(' || ')}`,
    `set-log-level silent if ${ASKS_IF_READY}`,
    `${formatAnswer(503, 'this node is drained')} if ${ASKS_IF_READY} { str(leaving),map_str(${LIVE_MAP}) -m found }`,
    `${formatAnswer(200, 'ready')} if ${ASKS_IF_READY}`,
    // The authority follows the redirect of a CDN, so a challenge can come over HTTPS.
    `set-var(req.thumbprint) str(thumbprint),map_str(${LIVE_MAP}) if { path -m reg ${CHALLENGE} }`,
    // An unknown host gets an answer too, because its order may come before the next reload.
    ...formatLookup(plan, { into: 'req.orderer', map: MAPS.hosts, condition: isChallenge }),
    `return status 200 content-type text/plain lf-string %[path,field(4,/)].%[var(req.thumbprint)] if ${isChallenge} !{ var(req.orderer) -m str task }`,
    ...formatPathGuard(plan),
    `set-var(req.slot) rand(${CANARY_SLOTS}) if ${ASKS_FOR_CANARY}`,
    `set-var(txn.canary) var(txn.route),field(1,_),concat(/,req.slot),map_str(${LIVE_MAP}) if { var(req.slot) -m found }`,
  ]
}

function formatHandOver(settings: RouterSettings): readonly string[] {
  return [
    `set-var(req.holds) var(txn.route),map_str(${MAPS.holds}) if ${HAS_NO_TASK} !${IS_CANARY}`,
    `set-var(req.holds) str(both) if { var(req.holds) -m str https } ${formatIsHttps(settings)}`,
    ...formatHolds(`{ var(req.holds) -m str both } ${HAS_NO_TASK}`),
    // A guard may arrive while a request waits for a task.
    'set-var(req.place) var(txn.path)',
    `set-var(req.place) str(${ANY_PATH}) if ${IS_UNUSUAL}`,
    ...formatGuardHolds(
      formatWaits('txn.route', ',req.place'),
      formatAnswer(503, 'the route is not ready'),
    ),
    `set-var-fmt(txn.route) successor-%[${formatProtocol(settings)}] if { stopping }`,
  ]
}

function formatStreamFrontends(plan: RoutePlan, id: string): readonly string[] {
  const { settings } = plan
  const waiting = findApprover(plan) ? formatWaiting(plan, LIVE_MAP) : []
  const choose = (name: string, map: string, more: readonly string[] = []): readonly string[] => [
    ...[
      `set-var(txn.host) ${name},lower,rtrim(.)`,
      ...formatLookup(plan, { into: 'txn.route', map }),
      ...more,
    ].map((action) => `tcp-request content ${action}`),
    ...formatLog(settings, '"ms":%Tt'),
    `use_backend %[var(txn.route)] unless { var(txn.route) -m str ${UNKNOWN} }`,
  ]
  return [
    formatSection('frontend sni from tcp', [
      `bind "$${LISTENERS.https}"`,
      ...STREAM_SOCKETS.map((name) => `bind abns@${id}-sni-${name} accept-proxy name ${name}`),
      ...formatTrust(settings),
      `tcp-request inspect-delay ${10_000 + (waiting.length > 0 ? HOLD_MS : 0)}ms`,
      ...POSTGRES_GREETING,
      'tcp-request content reject unless { req.ssl_hello_type 1 }',
      ...choose('req.ssl_sni', MAPS.sni, [
        ...waiting,
        ...formatLookup(plan, { into: 'txn.stream', map: MAPS.tcp }),
        `set-var(txn.route) str(hold-for-guard) if ${STREAM_LACKS_GUARD}`,
      ]),
      `default_backend ${TO_WEB}`,
    ]),
    formatSection('backend hold-for-guard from tcp', [
      `tcp-request inspect-delay ${UPDATE_HOLD_MS + HOLD_MS}ms`,
      ...['set-log-level silent', ...formatGuardHolds(STREAM_LACKS_GUARD, 'reject')].map(
        (action) => `tcp-request content ${action}`,
      ),
      `use-server postgres if ${IS_POSTGRES}`,
      'use-server tls if TRUE',
      ...STREAM_SOCKETS.map((name) => `server ${name} abns@${id}-sni-${name} send-proxy-v2`),
    ]),
    formatSection('frontend ended from tcp', [
      `bind abns@${id}-${TO_TCP} accept-proxy ${TLS} alpn postgresql`,
      ...choose('ssl_fc_sni', MAPS.tcp),
    ]),
    ...plan.routes.filter(({ serviceId }) => serviceId === API_SERVICE_ID).map(formatApiBackend),
    ...[TO_WEB, TO_TCP].map((name) =>
      formatSection(`backend ${name} from tcp`, [
        'tcp-request content set-log-level silent',
        `server local abns@${id}-${name} send-proxy-v2`,
      ]),
    ),
  ]
}
