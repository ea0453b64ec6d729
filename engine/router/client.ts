/**
 * Generates the rules that find a request's client, protocol, host and port, and tell the task about
 * them. All belong to the connection, unless trusted proxies name them.
 */
import type { RouterSettings } from '../../proto/gen/routes.ts'
import { HTTP_PORT, HTTPS_PORT } from '../../rules/routes/route.ts'
import { IS_HANDED_OVER } from './relay.ts'
import { formatClients, quote, when } from './syntax.ts'

/** CGI and its descendants read `_` in a header's name as `-`. */
const FORWARDING_HEADERS = quote(
  '^(x[-_]forwarded[-_](for|proto|host|port|prefix|scheme|ssl)|x[-_]real[-_]ip|forwarded)$',
)
/** The most trusted proxies that a request may pass in a row. */
const PROXIES_MAX = 3
/** Matches a host with an optional port. */
export const HOST: string = quote(String.raw`^[\w.-]+(:\d+)?$`)
const PORT = quote(String.raw`^\d{1,5}$`)
/** Removes the brackets and the port of an address. Anything else yields no value. */
const TO_ADDRESS = String.raw`,regsub('^\[([^]]*)].*|^([\d.]+):.*','\1\2'),ipmask(32,128)`
/** The ways in which proxies and CDNs say that the visitor has used HTTPS. */
const SAYS_HTTPS = [
  '{ req.hdr(x-forwarded-proto,-1) -m str -i https }',
  '{ req.hdr(x-forwarded-scheme,-1) -m str -i https }',
  '{ req.hdr(x-forwarded-ssl,-1) -m str -i on }',
  '{ req.hdr(cloudfront-forwarded-proto,-1) -m str -i https }',
  '{ req.fhdr(cf-visitor) -m sub https }',
  `{ ${readForwarded('proto', 1)} -m str https }`,
]

/** Returns the expression for the client's protocol. Each socket is named after its protocol. */
export function formatProtocol({ trustedProxies }: RouterSettings): string {
  return trustedProxies.length > 0 ? 'var(txn.proto)' : 'so_name'
}

export function formatIsHttps(settings: RouterSettings): string {
  return `{ ${formatProtocol(settings)} -m str https }`
}

/** Returns the list of trusted proxies, and the rule that reads their PROXY protocol. */
export function formatTrust({ trustedProxies, proxyProtocol }: RouterSettings): readonly string[] {
  return [
    ...formatClients('trusted', trustedProxies),
    ...when(
      proxyProtocol && trustedProxies.length > 0,
      'tcp-request connection expect-proxy layer4 if trusted',
    ),
  ]
}

/** Formatting an address is slow, so a connection with one client does it only once. */
export function formatSessionRules(settings: RouterSettings): readonly string[] {
  return when(!trustsHeaders(settings), 'tcp-request session set-var-fmt(sess.client) %[src]')
}

/** Returns the actions that replace all that a client claims about itself. */
export function formatForwarding(settings: RouterSettings): readonly string[] {
  const { trustedProxies, proxyProtocol } = settings
  const isProxied = trustsHeaders(settings)
  const client = isProxied ? 'src' : 'var(sess.client)'
  const hasPort = '{ var(req.port) -m len 1: }'
  return [
    'set-var(req.host) req.fhdr(host)',
    ...when(trustedProxies.length > 0, 'set-var(txn.proto) so_name'),
    // A load balancer that ends TLS still names the port that the visitor has called.
    ...when(
      proxyProtocol && trustedProxies.length > 0,
      `set-var(txn.proto) str(https) if { dst_port ${HTTPS_PORT} }`,
    ),
    ...when(isProxied, ...formatProxies(settings)),
    `set-var(req.port) var(req.host),field(2,:) unless ${hasPort}`,
    `set-var(req.port) str(${HTTPS_PORT}) if !${hasPort} ${formatIsHttps(settings)}`,
    `set-var(req.port) str(${HTTP_PORT}) unless ${hasPort}`,
    `del-header ${FORWARDING_HEADERS} -m reg`,
    `add-header x-forwarded-for %[${client}]`,
    `add-header x-real-ip %[${client}]`,
    `add-header x-forwarded-proto %[${formatProtocol(settings)}]`,
    'add-header x-forwarded-host %[var(req.host)]',
    'add-header x-forwarded-port %[var(req.port)]',
  ]
}

function trustsHeaders({ trustedProxies, proxyProtocol }: RouterSettings): boolean {
  return trustedProxies.length > 0 && !proxyProtocol
}

function formatProxies({ clientHeader }: RouterSettings): readonly string[] {
  const hop = (back: number): string =>
    clientHeader === 'forwarded'
      ? readForwarded('for', back, TO_ADDRESS)
      : `req.hdr_ip(${clientHeader || 'x-forwarded-for'},-${back})`
  // Each proxy appends its client. The search ends at the first address that is not trusted.
  const hops = Array.from({ length: PROXIES_MAX }, (_, at) => {
    const passed = Array.from({ length: at }, (_, before) => ` { ${hop(before + 1)} -m found }`)
    return `set-src ${hop(at + 1)} if trusted${passed.join('')}`
  })
  const believe = (name: string, value: string, form: string): string => {
    const isValid = `{ ${value} -m reg ${form} }`
    return `set-var(req.${name}) ${value} if trusted ${isValid} || ${IS_HANDED_OVER} ${isValid}`
  }
  return [
    ...SAYS_HTTPS.map((says) => `set-var(txn.proto) str(https) if trusted ${says}`),
    believe(
      'host',
      clientHeader === 'forwarded' ? readForwarded('host', 1) : 'req.hdr(x-forwarded-host,-1)',
      HOST,
    ),
    believe('port', 'req.hdr(x-forwarded-port,-1)', PORT),
    ...hops,
  ]
}

/** Returns the expression for a parameter of the header `Forwarded` (RFC 7239), counted from its end. */
function readForwarded(name: string, back: number, converters = ''): string {
  const value = String.raw`regsub('^(.*; *)?${name}="?([^;"]*).*|.*','\2')`
  return quote(`req.hdr(forwarded,-${back}),lower,${value}${converters}`)
}
