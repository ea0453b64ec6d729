/**
 * Lets task traffic through the Docker, ufw and firewalld firewalls, which drop unknown forwarded
 * packets. An accept rule in tsswarm's own nftables table is not enough, because a packet must pass
 * every table. So tsswarm changes the other firewalls:
 * - Docker and ufw: it inserts accept rules into their chains. A reload of either program removes
 *   the rules, and the daemon restores them at its next check of the kernel.
 * - A FORWARD chain that only rejects, as on Oracle Cloud: it inserts the same rules as for ufw.
 * - firewalld: it adds the tasks' interfaces to the `trusted` zone. This change is permanent.
 */
import { type NetworkCommand, tryRun } from './command.ts'

export type Firewall = 'docker' | 'ufw' | 'firewalld' | 'reject'

type IptablesFirewall = Exclude<Firewall, 'firewalld'>

export type FirewallView = {
  /** Firewalls that drop task traffic unless a rule accepts it. */
  readonly droppingFirewalls: readonly Firewall[]
  /**
   * The host's third-party firewalls, such as ufw, that are already set up to allow task traffic.
   */
  readonly openedFirewalls: readonly Firewall[]
}

export const NO_FIREWALLS: FirewallView = { droppingFirewalls: [], openedFirewalls: [] }

/** The family and name of the nftables table that firewalld uses. */
export const FIREWALLD_TABLE: readonly string[] = ['inet', 'firewalld']

export type Rulesets = {
  /** The output of `iptables -S`. Empty if iptables is not installed. */
  readonly iptables: string
  /** The output of `nft list table inet firewalld`. Empty if there is no such table. */
  readonly firewalld: string
}

export function readFirewalls(rulesets: Rulesets, linkPrefix: string): FirewallView {
  const lines = new Set(rulesets.iptables.split('\n').map((line) => line.trim()))
  const hasRules = (firewall: IptablesFirewall): boolean =>
    listRules(firewall, linkPrefix).every((rule) => lines.has(`-A ${rule.join(' ')}`))
  const isRejecting = onlyRejects([...lines], linkPrefix)
  const found: readonly (readonly [Firewall, isDropping: boolean, isOpened: boolean])[] = [
    ['docker', lines.has('-P FORWARD DROP') && lines.has('-N DOCKER-USER'), hasRules('docker')],
    ['ufw', lines.has('-A FORWARD -j ufw-before-forward'), hasRules('ufw')],
    ['firewalld', ...readFirewalld(rulesets, linkPrefix)],
    // A user may have written the same rules, so they count as ours only in such a chain.
    ['reject', isRejecting, isRejecting && hasRules('reject')],
  ]
  return {
    droppingFirewalls: found.flatMap(([firewall, isDropping]) => (isDropping ? firewall : [])),
    openedFirewalls: found.flatMap(([firewall, , isOpened]) => (isOpened ? firewall : [])),
  }
}

/** A user who has written other rules for forwarded packets has decided what may pass. */
function onlyRejects(lines: readonly string[], linkPrefix: string): boolean {
  const own = listRules('reject', linkPrefix).map((rule) => `-A ${rule.join(' ')}`)
  const [first] = lines.filter((line) => line.startsWith('-A FORWARD ') && !own.includes(line))
  return first?.startsWith('-A FORWARD -j REJECT') === true
}

/**
 * Returns two flags: whether firewalld drops task traffic by default, and whether the tasks'
 * interfaces are already in a firewalld zone. Any zone counts, not only `trusted`, so that tsswarm
 * does not override a user's choice of zone. Supports both firewalld backends, nftables and
 * iptables.
 */
function readFirewalld(
  { iptables, firewalld }: Rulesets,
  linkPrefix: string,
): readonly [isDropping: boolean, isOpened: boolean] {
  if (firewalld !== '') return [true, firewalld.includes(`"${linkPrefix}*"`)]
  return [
    /^-N FORWARD_(?:IN_)?ZONES$/m.test(iptables),
    new RegExp(`^-A FORWARD_(?:IN_)?ZONES -i ${linkPrefix}\\+ `, 'm').test(iptables),
  ]
}

/**
 * Returns the commands that make a firewall accept task traffic or, if `isWanted` is false, the
 * commands that undo that change.
 */
export function formatFirewallRules(
  firewall: Firewall,
  linkPrefix: string,
  isWanted: boolean,
): readonly NetworkCommand[] {
  if (firewall === 'firewalld') {
    const change = `--${isWanted ? 'add' : 'remove'}-interface=${linkPrefix}+`
    // Update both the runtime and the permanent configuration of firewalld. Ignore failures,
    // because firewalld might have stopped and left only its nftables table behind.
    return [[], ['--permanent']].map((scope) =>
      tryRun(['firewall-cmd', ...scope, '--zone=trusted', change]),
    )
  }
  return listRules(firewall, linkPrefix).map((rule) =>
    isWanted
      ? {
          kind: 'ensure',
          check: ['iptables', '-w', '-C', ...rule],
          argv: ['iptables', '-w', '-I', ...rule],
        }
      : tryRun(['iptables', '-w', '-D', ...rule]),
  )
}

/**
 * Returns the rules that let task traffic through a firewall in iptables. Each entry has a
 * chain name and a rule, in `iptables -S` format.
 */
function listRules(firewall: IptablesFirewall, linkPrefix: string): readonly (readonly string[])[] {
  const links = `${linkPrefix}+`
  const forward = (chain: string): readonly (readonly string[])[] =>
    ['-i', '-o'].map((direction) => [chain, direction, links, '-j', 'ACCEPT'])
  if (firewall === 'docker') return forward('DOCKER-USER')
  // Accept the tasks' DNS queries, which the host redirects to its resolver's port. The rule
  // matches only redirected (DNAT) packets, so tasks still cannot reach the host's other ports.
  const names = ['-i', links, '-m', 'conntrack', '--ctstate', 'DNAT', '-j', 'ACCEPT']
  if (firewall === 'reject') return [...forward('FORWARD'), ['INPUT', ...names]]
  return [...forward('ufw-before-forward'), ['ufw-before-input', ...names]]
}
