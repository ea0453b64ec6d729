/**
 * Finds firewall chains of other programs that drop network traffic which the swarm needs. An
 * accept rule in tsswarm's own table does not help, because a packet must pass the tables of all
 * programs. The code follows sample packets through the rules. If a rule depends on something
 * unknown, the code assumes that the packet passes, so it reports only chains that are guaranteed
 * to drop the traffic.
 */
import type { Barrier, Traffic } from '../../proto/gen/container-streams.ts'

/**
 * The header fields of a sample packet that is traced through the firewall rules, named as in
 * nftables. A missing field can have any value.
 */
export type SamplePacket = {
  readonly hook: 'input' | 'forward'
  readonly iifname?: string
  readonly oifname?: string
  readonly protocol?: 'tcp' | 'udp'
  readonly dport?: number
}

export type Chain = {
  readonly family: string
  readonly table: string
  readonly name: string
  /**
   * The hook, which is the stage of packet processing at which the kernel calls this chain. Empty
   * if only other chains call it.
   */
  readonly hook: string
  readonly policy: string
  readonly rules: readonly Rule[]
}

export type Rule = {
  readonly matches: readonly Match[]
  readonly verdict: Verdict
}

export type Match = {
  /**
   * The property of the packet that the rule checks: `iifname`, `oifname`, `l4proto`, `dport` or
   * `state`. Empty for any other property.
   */
  readonly key: string
  readonly isNegated: boolean
  /**
   * The values with which a firewall rule compares the packet property `key`. Each one is a name,
   * which may end with an asterisk, or a range of numbers such as `80-90`.
   */
  readonly values: readonly string[]
}

export type Verdict =
  | { readonly kind: 'accept' | 'drop' | 'return' | 'continue' }
  | { readonly kind: 'jump' | 'goto'; readonly target: string }

type Outcome = 'accept' | 'drop' | 'continue'

/** How deeply firewall chains can call each other. The kernel has the same limit. */
const DEPTH_MAX = 16

/**
 * Returns a sample packet for each kind of traffic that the swarm needs. `linkPrefix` is the start
 * of the names of all tasks' network links.
 */
function listTraffic(
  linkPrefix: string,
  vxlanPort: number,
): readonly (readonly [Traffic, SamplePacket])[] {
  const task = `${linkPrefix}-1`
  return [
    ['tunnel', { hook: 'input', protocol: 'udp', dport: vxlanPort }],
    ['names', { hook: 'input', iifname: task, protocol: 'udp' }],
    ['outgoing', { hook: 'forward', iifname: task }],
    ['published', { hook: 'forward', oifname: task }],
  ]
}

/**
 * Returns the firewall chains that drop traffic of the swarm. `linkPrefix` is the start of the
 * names of all tasks' network links.
 */
export function findBarriers(
  chains: readonly Chain[],
  linkPrefix: string,
  vxlanPort: number,
): readonly Barrier[] {
  return listTraffic(linkPrefix, vxlanPort).flatMap(([traffic, packet]) =>
    chains
      .filter((chain) => chain.hook === packet.hook)
      .filter((chain) => follow(chains, chain, packet) === 'drop')
      .map(({ family, table, name }) => ({
        ...{ family, table, chain: name, traffic, links: `${linkPrefix}-*`, port: vxlanPort },
      })),
  )
}

/**
 * Returns what this chain of firewall rules does with the packet. If no rule of the chain decides,
 * its default policy does.
 */
function follow(chains: readonly Chain[], chain: Chain, packet: SamplePacket): Outcome {
  const outcome = walk(chains, chain, { packet, depth: 0 })
  return outcome === 'continue' && chain.policy === 'drop' ? 'drop' : outcome
}

function walk(
  chains: readonly Chain[],
  chain: Chain,
  at: { readonly packet: SamplePacket; readonly depth: number },
): Outcome {
  if (at.depth > DEPTH_MAX) return 'accept'
  for (const { matches, verdict } of chain.rules) {
    const fits = matches.map((match) => fitsMatch(match, at.packet))
    if (fits.includes('no')) continue
    const isSure = !fits.includes('maybe')
    if (verdict.kind === 'accept') return 'accept'
    if (verdict.kind === 'drop' && isSure) return 'drop'
    if (verdict.kind === 'return' && isSure) return 'continue'
    if (verdict.kind !== 'jump' && verdict.kind !== 'goto') continue
    const next = chains.find(
      ({ family, table, name }) =>
        family === chain.family && table === chain.table && name === verdict.target,
    )
    const outcome =
      next === undefined ? 'continue' : walk(chains, next, { ...at, depth: at.depth + 1 })
    if (outcome === 'accept' || (outcome === 'drop' && isSure)) return outcome
    if (verdict.kind === 'goto' && isSure) return 'continue'
  }
  return 'continue'
}

function fitsMatch(
  { key, values, isNegated }: Match,
  packet: SamplePacket,
): 'yes' | 'no' | 'maybe' {
  const known = findValue(key, packet)
  const isInterface = key === 'iifname' || key === 'oifname'
  // A sample packet without an interface name stands for traffic to or from another machine. So it
  // never matches a rule that names only the loopback interface or the tasks' interfaces (`ts…`).
  const isElsewhere = isInterface && values.every((value) => /^(?:lo$|ts)/.test(value))
  if (known === undefined && !isElsewhere) return 'maybe'
  const isThere = known !== undefined && values.some((value) => includes(value, known))
  return isThere === isNegated ? 'no' : 'yes'
}

/**
 * Returns whether a value in a firewall rule matches `known`, the value in the packet. The rule
 * contains a name, which may end with an asterisk, or a range of numbers.
 */
function includes(value: string, known: string): boolean {
  if (value.endsWith('*')) return known.startsWith(value.slice(0, -1))
  const [, from, to] = /^(\d+)-(\d+)$/.exec(value) ?? []
  if (from === undefined) return value === known
  return Number(from) <= Number(known) && Number(known) <= Number(to)
}

function findValue(key: string, packet: SamplePacket): string | undefined {
  switch (key) {
    case 'iifname':
      return packet.iifname
    case 'oifname':
      return packet.oifname
    case 'l4proto':
      return packet.protocol
    case 'dport':
      return packet.dport?.toString()
    // The firewall rules are tested with the first packet of a connection, so its conntrack state
    // is "new".
    case 'state':
      return 'new'
    default:
      return undefined
  }
}
