/**
 * Selects the host interfaces that must not forward packets to each other. Tasks need the
 * `ip_forward` sysctl, but it also lets any neighboring machine use the host as a router. So if
 * tsswarm has to turn `ip_forward` on, it adds firewall rules that block forwarding between the
 * host's existing interfaces. If `ip_forward` was already on, nothing is blocked. Interfaces added
 * later, for example by Docker or a VPN, are never restricted.
 */
import type { KernelView } from './kernel.ts'
import { formatSet } from './nft-table.ts'

export type ClosedLinks = {
  readonly links: readonly string[]
  /** The subset of `links` (names of host interfaces) that are bridges. */
  readonly bridges: readonly string[]
}

export const NONE_CLOSED: ClosedLinks = { links: [], bridges: [] }

/**
 * Returns the host interfaces that must not route packets to each other once tsswarm turns on
 * `ip_forward`. The result is empty if `ip_forward` is already on, because the host is then a
 * router anyway. Must be called before tsswarm configures its first network.
 */
export function findClosedLinks({
  isForwarding,
  linkNames,
  bridgeNames,
}: Pick<KernelView, 'isForwarding' | 'linkNames' | 'bridgeNames'>): ClosedLinks {
  if (isForwarding) return NONE_CLOSED
  // Select all host interfaces except loopback and the tasks' interfaces, whose names start with
  // "ts". Tasks have their own firewall rules.
  const links = linkNames.filter((name) => !/^(?:lo$|ts)/.test(name) && canBeQuoted(name)).sort()
  return { links, bridges: bridgeNames.filter((name) => links.includes(name)).sort() }
}

/**
 * Returns `forward` chain rules that block routing between the host interfaces in `links`. The
 * rules do not affect traffic between two ports of the same bridge, which some kernels also pass
 * through this chain.
 */
export function formatClosedLinks({ links, bridges }: ClosedLinks): readonly string[] {
  const all = formatNames(links)
  const others = formatNames(links.filter((name) => !bridges.includes(name)))
  if (all === undefined) return []
  return [
    ...(others === undefined
      ? []
      : [
          `meta nfproto ipv4 iifname ${others} oifname ${all} drop`,
          `meta nfproto ipv4 iifname ${all} oifname ${others} drop`,
        ]),
    ...bridges.flatMap((bridge) => {
      const rest = formatNames(bridges.filter((name) => name !== bridge))
      return rest === undefined
        ? []
        : [`meta nfproto ipv4 iifname "${bridge}" oifname ${rest} drop`]
    }),
  ]
}

function formatNames(names: readonly string[]): string | undefined {
  return formatSet(names.map((name) => `"${name}"`))
}

/**
 * Whether an interface name is safe to use in an nftables rule. For example, an asterisk would act
 * as a wildcard and match other interfaces.
 */
function canBeQuoted(name: string): boolean {
  return /^[^\s"*\\]+$/.test(name)
}
