/**
 * Limits how long a load balancer remembers a TCP connection attempt that got no answer. Conntrack
 * ties the client's address and port to the chosen backend, by default for two minutes. If that
 * backend is dead, the client's retries fail, and so does any new connection from the same port.
 */
import { type NetworkCommand, runSysctls } from './command.ts'

/**
 * After this time, a dead node has normally been removed from load balancing
 * (`diagnosis/reachability.ts`).
 */
const UNANSWERED_SECONDS = 2

/** Returns the command that sets the timeout in a namespace that balances connections. */
export function setConnectTimeout(namespace: string): NetworkCommand {
  const paths = ['netfilter/nf_conntrack_tcp_timeout_syn_sent']
  // Networks work without this setting, so a host that refuses it can still run tasks.
  return { ...runSysctls(namespace, String(UNANSWERED_SECONDS), paths), mayFail: true }
}
