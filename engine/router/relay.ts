/**
 * Generates the rules that keep a client from repeating a request which may have reached a task.
 *
 * If a task closes its connection without an answer, HAProxy may refuse the stream or close the
 * client's connection, which tells clients that a repeat is safe. Before version 3.0, it does so unless
 * the request is the first on an HTTP/1 connection. Later versions do so if the task's connection was
 * reused. Neither holds for a first request, which gets 502. So the frontend `web` passes each
 * request that must not be repeated to its twin, unchanged and on a new local connection.
 *
 * Before version 3.0, even a first request gets no answer if writing its body fails. An upload
 * therefore passes the twin twice, and each pass closes late, so that the one before it can still write.
 */
import { formatLookup, MAPS, READ_PLACE } from './maps.ts'
import type { RoutePlan } from './route-plan.ts'
import { formatSection, when, whenBefore } from './syntax.ts'

export const IS_REPEATABLE = '{ method GET HEAD OPTIONS PUT DELETE }'
/** Whether the client's connection has TLS. It must be the only condition of its rule. */
export const HAS_TLS = '{ ssl_fc } || { fe_name relayed } { so_name https }'
/** Each socket is named after the protocol that its clients have used. */
export const PROTOCOLS: readonly string[] = ['http', 'https']

/** The sockets on which old workers hand their requests over are numbered from here. */
export const HANDOVER_SOCKET_ID = 100
export const IS_HANDED_OVER: string = `{ so_id ge ${HANDOVER_SOCKET_ID} }`

const NEEDS_RELAY = `!${IS_REPEATABLE} !${IS_HANDED_OVER}`
const IS_SMALL = '{ req.hdr_val(content-length) le 4096 }'
const HAS_GRPC_STATUS = '{ res.hdr(grpc-status) -m found }'
/** The twin's sockets are numbered in this order. */
const SOCKETS = ['relay', 'again'].flatMap((pass) => PROTOCOLS.map((name) => ({ pass, name })))

const TWIN_RULES = [
  ...whenBefore(
    '3.0',
    'filter lua.linger',
    `http-request set-var(txn.lingers) bool(1) unless ${IS_SMALL}`,
    'http-after-response unset-var(txn.lingers) if { status lt 400 }',
    ...formatPass('again', `{ so_id le ${PROTOCOLS.length} } !${IS_SMALL}`),
  ),
  // A gRPC status in the headers must end the stream. Over HTTP/1.1, only 204 keeps it that way.
  `http-response set-status 204 if { status 200 } ${HAS_GRPC_STATUS}`,
]

/** Returns the first rules for requests in the frontend `web`. */
export function formatRelayRules(plan: RoutePlan): readonly string[] {
  const lookup = formatLookup(plan, { into: 'req.repeats', map: MAPS.repeats, path: 'txn.path' })
  return [
    ...when(
      plan.routes.some(({ route }) => route.isIdempotent),
      ...[...READ_PLACE, ...lookup].map((action) => `http-request ${action}`),
    ),
    ...formatPass('relay', `${NEEDS_RELAY} !{ var(req.repeats) -m str yes }`),
  ]
}

/** Returns the twin of `web`, and the backends that lead to it. `withShared` adds the rules of both. */
export function formatRelay(
  id: string,
  withShared: (own: readonly string[]) => readonly string[],
): readonly string[] {
  return [
    formatSection('frontend relayed from http', [
      ...SOCKETS.map(
        ({ pass, name }, at) =>
          `bind abns@${id}-${pass}-${name} accept-proxy name ${name} id ${at + 1}`,
      ),
      ...withShared(TWIN_RULES),
    ]),
    ...SOCKETS.map(({ pass, name }) =>
      formatSection(`backend ${pass}-${name} from http`, [
        'retry-on conn-failure',
        'http-reuse never',
        'option http-server-close',
        // A client may close its side as soon as it has sent the request.
        ...when(pass === 'relay', 'no option abortonclose'),
        'http-request set-log-level silent',
        `http-request wait-for-body time 60s if ${IS_SMALL} !{ req.hdr(expect) -m found }`,
        `http-response set-status 200 if { status 204 } ${HAS_GRPC_STATUS}`,
        `server local abns@${id}-${pass}-${name} send-proxy-v2`,
      ]),
    ),
  ]
}

function formatPass(pass: string, condition: string): readonly string[] {
  return [
    `http-request set-var-fmt(txn.route) ${pass}-%[so_name] if ${condition}`,
    'http-request allow if { var(txn.route) -m found }',
  ]
}
