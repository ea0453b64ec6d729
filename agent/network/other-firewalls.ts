/**
 * Lets packets of tasks pass the firewalls of Docker, ufw and firewalld, which drop unknown
 * forwarded packets. An accept rule in tsswarm's own nftables table is not enough, because a packet
 * must pass every table. So accept rules are inserted into the chains of Docker and ufw, and the
 * tasks' interfaces are added to firewalld's `trusted` zone. Reloading Docker or ufw removes these
 * rules, but the daemon's next check of the kernel restores them. firewalld stores the change
 * permanently.
 */
import { type NetworkCommand, tryRun } from './command.ts'

export type Firewall = 'docker' | 'ufw' | 'firewalld'

type IptablesFirewall = Exclude<Firewall, 'firewalld'>

/** The firewalls of other programs on a host that affect packets of tasks. */
export type FirewallView = {
  /** Firewalls that drop packets of tasks unless a rule accepts them. */
  readonly droppingFirewalls: readonly Firewall[]
  /** Firewalls that already have all the accept rules for packets of this host's tasks. */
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
  const found: readonly (readonly [Firewall, isDropping: boolean, isOpened: boolean])[] = [
    ['docker', lines.has('-P FORWARD DROP') && lines.has('-N DOCKER-USER'), hasRules('docker')],
    ['ufw', lines.has('-A FORWARD -j ufw-before-forward'), hasRules('ufw')],
    ['firewalld', ...readFirewalld(rulesets, linkPrefix)],
  ]
  return {
    droppingFirewalls: found.flatMap(([firewall, isDropping]) => (isDropping ? firewall : [])),
    openedFirewalls: found.flatMap(([firewall, , isOpened]) => (isOpened ? firewall : [])),
  }
}

/**
 * Returns whether firewalld drops packets of tasks, and whether the tasks' network links already
 * belong to one of its zones. firewalld writes its rules either to an nftables table or to
 * iptables. If a user has put the tasks' links into another zone than `trusted`, they stay in that
 * zone.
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
 * Returns the commands that make this firewall accept packets of tasks. If `isWanted` is false,
 * returns the commands that undo this.
 */
export function formatFirewallRules(
  firewall: Firewall,
  linkPrefix: string,
  isWanted: boolean,
): readonly NetworkCommand[] {
  if (firewall === 'firewalld') {
    const change = `--${isWanted ? 'add' : 'remove'}-interface=${linkPrefix}+`
    // Update both the runtime and the permanent configuration of firewalld. Both commands fail if
    // firewalld was stopped but left its nftables table in the kernel.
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
 * Returns the rules that let packets of tasks pass the firewall of Docker or ufw. Each entry
 * contains the name of a chain and the rule for this chain, in the format of `iptables -S`.
 */
function listRules(firewall: IptablesFirewall, linkPrefix: string): readonly (readonly string[])[] {
  const links = `${linkPrefix}+`
  const forward = (chain: string): readonly (readonly string[])[] =>
    ['-i', '-o'].map((direction) => [chain, direction, links, '-j', 'ACCEPT'])
  if (firewall === 'docker') return forward('DOCKER-USER')
  // The host redirects DNS queries of tasks to one of its own ports. This rule accepts only
  // redirected packets, so tasks cannot reach the host's other ports.
  const names = ['-i', links, '-m', 'conntrack', '--ctstate', 'DNAT', '-j', 'ACCEPT']
  return [...forward('ufw-before-forward'), ['ufw-before-input', ...names]]
}
