/**
 * Creates a container's /etc/resolv.conf. If the service sets name servers, search domains or
 * options, they replace those of the host, as in Docker. On overlay networks, the file always names
 * the swarm's own DNS resolver as the name server. That resolver forwards queries to the service's
 * name servers.
 */
import type { DnsConfig } from '../../proto/gen/specs.ts'
import { SEARCH_DOMAIN } from '../../rules/search-domain.ts'

const OVERLAY_RESOLVER = /^nameserver 127\.0\.0\.11$/m
/**
 * With this resolver option, a name without dots, such as a service name, is looked up as is before
 * any search domain is tried.
 */
const NO_DOTS = 'ndots:0'

export function withDns(resolvConf: string, dns: DnsConfig | undefined): string {
  return withOwnNamesFirst(dns === undefined ? resolvConf : withSettings(resolvConf, dns))
}

/**
 * With `ndots` above 0, a container tries `web.example.org` before `web`, and an outside server may
 * know that name. So the resolver's own domain becomes the first search domain.
 */
function withOwnNamesFirst(resolvConf: string): string {
  const isSearchedFirst = /^options\s.*\bndots:0*[1-9]/m.test(resolvConf)
  if (!isSearchedFirst || !OVERLAY_RESOLVER.test(resolvConf)) return resolvConf
  return resolvConf.replace(/^(?:search|domain)\b/gm, `search ${SEARCH_DOMAIN}`)
}

function withSettings(resolvConf: string, dns: DnsConfig): string {
  const isOnOverlay = OVERLAY_RESOLVER.test(resolvConf)
  const servers = isOnOverlay ? [] : dns.nameservers
  const needsNoDots = isOnOverlay && !dns.options.some((option) => option.startsWith('ndots:'))
  const options = needsNoDots ? [...dns.options, NO_DOTS] : dns.options
  const kinds: readonly (readonly [RegExp, readonly string[]])[] = [
    [/^\s*nameserver\s/, servers.map((server) => `nameserver ${server}`)],
    [/^\s*(?:search|domain)\s/, dns.search.length > 0 ? [`search ${dns.search.join(' ')}`] : []],
    [/^\s*options\s/, dns.options.length > 0 ? [`options ${options.join(' ')}`] : []],
  ]
  const given = kinds.filter(([, lines]) => lines.length > 0)
  const kept = resolvConf
    .split('\n')
    .filter((line) => line !== '' && !given.some(([kind]) => kind.test(line)))
  return [...given.flatMap(([, lines]) => lines), ...kept, ''].join('\n')
}
