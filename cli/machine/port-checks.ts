/**
 * Decides which paths between hosts must be open, and names the fix for those that are not.
 * `port-probe.ts` tries the paths.
 */
import type { Problem } from './checks.ts'

export type Peer = {
  readonly name: string
  readonly ip: string
  /** A new host listens on all ports for the probe. A manager's daemon answers only on TCP. */
  readonly isNew: boolean
  /** Whether the probe can run on this host. */
  readonly canSend: boolean
  /** See `Facts`. */
  readonly firewall: string
  /** If another program has a port for WireGuard, the node takes the next one. */
  readonly usedPorts?: readonly string[]
}

export type Path = { readonly from: Peer; readonly to: Peer; readonly port: string }

/** Returns the ports between the nodes of a swarm. */
export function listPorts(dataPathPort: number, isEncrypted = false): readonly string[] {
  const data = isEncrypted ? [51_820, 51_821] : [dataPathPort || 4789]
  return ['2377/tcp', '7946/tcp', ...data.map((port) => `${port}/udp`)]
}

/** Returns each path from or to a new host that a probe can try. */
export function listPaths(peers: readonly Peer[], ports: readonly string[]): readonly Path[] {
  return peers
    .filter(({ canSend }) => canSend)
    .flatMap((from) =>
      peers
        .filter((to) => to !== from && (from.isNew || to.isNew))
        .flatMap((to) =>
          ports
            .filter((port) => port.endsWith('/tcp') || (to.isNew && !to.usedPorts?.includes(port)))
            .map((port) => ({ from, to, port })),
        ),
    )
}

/** Returns one problem for each host that cannot be reached on some of the paths. */
export function judgePaths(blocked: readonly Path[]): readonly Problem[] {
  return [...Map.groupBy(blocked, ({ to }) => to)].map(([to, paths]) => {
    const ports = [...new Set(paths.map(({ port }) => port))]
    const senders = [...new Set(paths.map(({ from }) => from))]
    const names = senders.map(({ name }) => name).join(', ')
    return {
      host: to.name,
      cause: `${names} cannot reach ${ports.join(', ')} at ${to.ip}`,
      fix: `${adviseOn(to.firewall, ports, senders)}. If the nodes share another network, name it with --advertise-addr`,
    }
  })
}

function adviseOn(firewall: string, ports: readonly string[], senders: readonly Peer[]): string {
  if (firewall === 'ufw')
    return `run '${ports.map((port) => `ufw allow ${port}`).join(' && ')}' on the host`
  if (firewall === 'firewalld')
    return `run 'firewall-cmd --permanent ${ports.map((port) => `--add-port=${port}`).join(' ')} && firewall-cmd --reload' on the host`
  const allow = `allow ${ports.join(', ')} from ${senders.map(({ ip }) => ip).join(', ')}`
  return firewall === 'rules'
    ? `${allow} in the host's firewall, which 'nft list ruleset' or 'iptables -S' shows`
    : `${allow} in each firewall on the way, such as your provider's security group`
}
