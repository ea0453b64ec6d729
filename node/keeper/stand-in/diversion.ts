/**
 * The nftables commands that lead the packets for the keeper's name server to its stand-in.
 *
 * The rules change the port after all filters, and change it back before connection tracking. So
 * firewalls and NAT see only the keeper's port, and no flow sticks to the stand-in. Each rule needs
 * a lease that runs out, so a stand-in that is killed cannot keep the queries from the keeper.
 */

export const LEASE_SECONDS = 10

export type Diversion = {
  readonly address: string
  readonly keeperPort: number
  readonly ownPort: number
}

/** Returns the command that adds the rules. They do nothing without a lease. */
export function formatRules(diversion: Diversion): string {
  const { address, keeperPort, ownPort } = diversion
  const change = (match: string, field: string, from: number, to: number): string =>
    ['udp', 'tcp']
      .map((protocol) => `${protocol} ${field}`)
      .map((port) => `${match} ${address} ${port} ${from} ${port} @leased ${port} set ${to};`)
      .join(' ')
  return `${formatRemoval(diversion)}
table ${tableOf(diversion)} {
  set leased { type inet_service; flags timeout; }
  chain queries { type filter hook input priority 300; ${change('ip daddr', 'dport', keeperPort, ownPort)} }
  chain answers { type filter hook output priority -350; ${change('ip saddr', 'sport', ownPort, keeperPort)} }
}`
}

/** Returns the command that replaces the lease. Answers may be diverted for longer than queries. */
export function formatLease(diversion: Diversion, what: 'all' | 'answers'): string {
  const { keeperPort, ownPort } = diversion
  const ports = what === 'all' ? [keeperPort, ownPort] : [ownPort]
  const elements = ports.map((port) => `${port} timeout ${LEASE_SECONDS}s`).join(', ')
  const set = `${tableOf(diversion)} leased`
  return `flush set ${set}; add element ${set} { ${elements} }`
}

/** Returns the command that removes the rules. It also succeeds if there are none. */
export function formatRemoval(diversion: Diversion): string {
  return `add table ${tableOf(diversion)}; delete table ${tableOf(diversion)}`
}

function tableOf({ ownPort }: Diversion): string {
  return `ip tsswarm-stand-in-${ownPort}`
}
