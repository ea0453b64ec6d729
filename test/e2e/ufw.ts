/**
 * Loads ufw's firewall chains and rules into a host's namespace. Only those that can affect tasks
 * are included.
 */
import { execFileSync } from 'node:child_process'

const CHAINS = `*filter
:INPUT DROP [0:0]
:FORWARD DROP [0:0]
:ufw-before-input - [0:0]
:ufw-before-forward - [0:0]
-A INPUT -j ufw-before-input
-A FORWARD -j ufw-before-forward
COMMIT
`
/** `iptables-restore` flushes each declared chain before it loads the rules. */
const RULES = `*filter
:ufw-before-input - [0:0]
:ufw-before-forward - [0:0]
-A ufw-before-input -i lo -j ACCEPT
-A ufw-before-input -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A ufw-before-forward -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
COMMIT
`

/** Simulates `ufw enable`: the host neither accepts nor forwards new connections. */
export function enableUfw(namespace: string): void {
  restore(namespace, CHAINS)
  reloadUfw(namespace)
}

/** Simulates `ufw reload`: rules that other programs have added to ufw's chains disappear. */
export function reloadUfw(namespace: string): void {
  restore(namespace, RULES)
}

/** Simulates `ufw disable`: the firewall and its chains are removed. */
export function disableUfw(namespace: string): void {
  const argv = [`--net=/run/netns/${namespace}`, 'nft', 'delete', 'table', 'ip', 'filter']
  execFileSync('nsenter', argv)
}

function restore(namespace: string, input: string): void {
  const argv = [`--net=/run/netns/${namespace}`, 'iptables-restore', '-n']
  execFileSync('nsenter', argv, { input })
}
