/**
 * Generates HAProxy's configuration, with the maps and the script that it refers to. The result
 * works with HAProxy 2.6 and later. All paths are relative to the router's directory.
 *
 * The configuration carries a version: a digest of all that only a reload can change. Tasks,
 * weights and certificates are not part of it.
 */

import { countHeaderBytes } from '../../rules/routes/route.ts'
import { digestVersion } from '../network/nft-table.ts'
import { formatBackend } from './backend.ts'
import { CERTIFICATE_LIST } from './certificates.ts'
import { formatFrontends } from './frontends.ts'
import { formatLoginFrontend, formatLoginGlobals } from './login.ts'
import { formatMap, formatMaps } from './maps.ts'
import { CONFIG_FILE, WORKER_SOCKET } from './process.ts'
import type { RoutePlan } from './route-plan.ts'
import { SCRIPT, SCRIPT_FILE } from './script.ts'
import { type Backend, LIVE_MAP, type ServerPlan } from './servers.ts'
import { SPARES } from './spares.ts'
import { formatSection, when } from './syntax.ts'
import { formatUserLists } from './user-lists.ts'

/** The workers' root directory. It is empty, apart from the socket for the API's clients. */
export const JAIL = 'empty'
/** The user and group `nobody`. */
const NOBODY = 65_534
const KIB = 1_024

export type RouterConfig = {
  readonly plan: RoutePlan
  readonly version: string
  /** A digest of all but the routes' backends and maps. */
  readonly frame: string
  /** The sections before the routes' backends. */
  readonly head: string
  /** The sections after them. */
  readonly userLists: string
  /** The maps and the script, by file name. */
  readonly files: ReadonlyMap<string, string>
}

/** A planned backend belongs to one plan of routes, so its settings never change. */
const backendTexts: WeakMap<Backend, string> = new WeakMap()

const FAST_START = [
  'ssl-load-extra-files none',
  // No rule uses HAProxy's own HTTP client, which would read all of the system's authorities.
  'httpclient.ssl.verify none',
]

const GLOBAL = [
  `uid ${NOBODY}`,
  `gid ${NOBODY}`,
  `chroot ${JAIL}`,
  // The worker gets its tasks on this socket while the master reloads.
  `stats socket unix@${WORKER_SOCKET} mode 600 level admin`,
  'fd-hard-limit 200000',
  'tune.http.maxhdr 500',
  // An old worker keeps its WebSockets for this long after a reload.
  'hard-stop-after 24h',
  'ssl-default-bind-options ssl-min-ver TLSv1.2',
  'ssl-default-bind-ciphers ECDHE+AESGCM:ECDHE+CHACHA20',
  ...FAST_START,
  `lua-load-per-thread ${SCRIPT_FILE}`,
]

const COMMON = [
  'balance roundrobin',
  'retries 4',
  'option redispatch 1',
  'option clitcpka',
  // A task that is gone resets a connection only when it gets a packet, and a waiting request sends none.
  'option srvtcpka',
  'srvtcpka-idle 10s',
  'srvtcpka-intvl 10s',
  'timeout connect 2s',
  'timeout client 60s',
  'timeout client-fin 30s',
  'timeout server 1h',
  'timeout tunnel 24h',
]

const DEFAULTS = [
  formatSection('defaults tcp', ['mode tcp', ...COMMON]),
  formatSection('defaults http', [
    'mode http',
    ...COMMON,
    'retry-on conn-failure empty-response',
    // A relayed request learns only from the end of its connection that its client has cancelled it.
    'option abortonclose',
    'timeout http-request 10s',
    'timeout http-keep-alive 65s',
  ]),
].join('')

/** A configuration that only reads the certificates, for a check. */
export const CERTIFICATES_CONFIG: string = [
  formatSection('global', FAST_START),
  formatSection('frontend check', [
    `bind :1 ssl crt-list ${CERTIFICATE_LIST}`,
    'timeout client 1s',
  ]),
].join('')

/** `id` is a short word that no other router on this machine has. */
export function newConfig(plan: RoutePlan, id: string): RouterConfig {
  const files = new Map([...formatMaps(plan), [SCRIPT_FILE, SCRIPT]])
  const hasLogins = plan.logins.length > 0
  const global = [
    ...GLOBAL,
    ...formatBuffers(plan),
    ...when(hasLogins, ...formatLoginGlobals(id, plan.settings)),
  ]
  const sections = [
    DEFAULTS,
    formatFrontends(plan, id),
    ...when(hasLogins, formatLoginFrontend(id)),
    formatBackends({ ...plan, routes: SPARES, logins: [] }),
  ].join('')
  const frame = digestVersion(JSON.stringify([global, sections]))
  const userLists = formatUserLists(plan)
  const version = digestVersion(JSON.stringify([frame, formatBackends(plan), userLists, ...files]))
  const head = formatSection('global', [`description ${version}`, ...global]) + sections
  return { plan, version, frame, head, userLists, files }
}

/**
 * Returns the files from which a new worker starts, apart from the certificates. Each file is a list
 * of pieces, and only the piece of a backend that has changed is formatted again.
 */
export function formatFiles(
  { plan, head, userLists, files }: RouterConfig,
  { backends, values }: ServerPlan,
): ReadonlyMap<string, readonly string[]> {
  const pieces = [...plan.routes, ...plan.logins].map((each) => {
    const backend = backends.get(each.name)
    if (backend === undefined) return formatBackend(each, [], plan.settings)
    return backendTexts.getOrInsertComputed(backend, () =>
      formatBackend(each, backend.servers, plan.settings),
    )
  })
  return new Map<string, readonly string[]>([
    ...[...files].map(([name, text]) => [name, [text]] as const),
    [LIVE_MAP, [formatMap(values)]],
    [CONFIG_FILE, [head, ...pieces, userLists]],
  ])
}

/** The buffers are as small as the routes allow, because each repeatable request copies one. */
function formatBuffers({ routes, settings }: RoutePlan): readonly string[] {
  const added = routes.map(({ route, fault }) =>
    fault === undefined ? countHeaderBytes(route) : 0,
  )
  const spare = KIB * (1 + Math.ceil(Math.max(0, ...added) / KIB))
  return [`tune.bufsize ${settings.maxHeaderBytes + spare}`, `tune.maxrewrite ${spare}`]
}

function formatBackends({ routes, logins, settings }: RoutePlan): string {
  return [...routes, ...logins].map((each) => formatBackend(each, [], settings)).join('')
}
