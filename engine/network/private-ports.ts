/**
 * Generates the rules that close private ports to the internet (docs/networking.md). They judge both
 * addresses of each packet, so they need not know the host's addresses. The client's address matters,
 * because a cloud can translate a public address to the host's private one.
 *
 * The rules see a packet before its DNAT, so they also cover the keeper's proxy. They drop it,
 * because older kernels cannot reject a packet there.
 */
import { findAddress } from '../../lib/cidr.ts'
import { PRIVATE_SUBNETS } from '../../rules/public-address.ts'
import { formatChain, formatHook, formatSet } from './nft-table.ts'
import { ALL_IPV4, ALL_IPV6, type PublishedPort } from './published.ts'

const FAMILIES = [
  { family: 'ip', name: 'ipv4', bits: 32, all: ALL_IPV4 },
  { family: 'ip6', name: 'ipv6', bits: 128, all: ALL_IPV6 },
] as const

/** `links` matches the interfaces of this host's tasks. */
export function formatPrivatePorts(ports: readonly PublishedPort[], links: string): string {
  const matches = ports.filter((port) => port.isPrivate).flatMap(matchPort)
  if (matches.length === 0) return ''
  return [
    formatHook('private-ports', 'filter hook prerouting', [
      // An outgoing connection may have such a number as its source port.
      'ct direction reply return',
      ...matches.map((match) => `${match} fib daddr type local jump private-clients`),
    ]),
    formatChain('private-clients', [
      'iifname "lo" return',
      `iifname ${links} return`,
      ...FAMILIES.map(({ family }) => {
        const own = formatSet(
          PRIVATE_SUBNETS.filter((subnet) => subnet.includes(':') === (family === 'ip6')),
        )
        return `${family} saddr ${own} ${family} daddr ${own} return`
      }),
      'drop',
    ]),
  ].join('')
}

/** Another program may use the same number on the addresses that the port is not open on. */
function matchPort({ protocol, publishedPort, openOn }: PublishedPort): readonly string[] {
  const match = `${protocol} dport ${publishedPort}`
  if (openOn === undefined) return [match]
  return FAMILIES.flatMap(({ family, name, bits, all }) => {
    if (openOn.includes(all)) return `meta nfproto ${name} ${match}`
    const addresses = formatSet(openOn.filter((address) => findAddress(address)?.bits === bits))
    return addresses === undefined ? [] : `${family} daddr ${addresses} ${match}`
  })
}
