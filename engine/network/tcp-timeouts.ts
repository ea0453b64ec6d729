/**
 * Sets how long conntrack remembers silent TCP connections. Its entry ties a client's address and
 * port to the chosen backend, so a translated connection works only while the entry exists.
 */
import { type NetworkCommand, runSysctls, tryRun } from './command.ts'

const UNANSWERED = 'netfilter/nf_conntrack_tcp_timeout_syn_sent'
/**
 * While an unanswered attempt is remembered, the client's retries go to the same backend, and so
 * does any new connection from the same port. After this time, a dead node has normally been
 * removed from load balancing (`diagnosis/reachability.ts`).
 */
const UNANSWERED_SECONDS = 2

const HALF_CLOSED = 'netfilter/nf_conntrack_tcp_timeout_close_wait'
const HALF_CLOSED_DEFAULT_SECONDS = 60
/**
 * A client may close its sending side and then wait long for the answer. This time exceeds TCP's
 * default keepalive interval of two hours, so a connection with keepalive never expires. It is not
 * longer, because clients that vanish leave such entries behind.
 */
const HALF_CLOSED_SECONDS = 3 * 3_600

/** Returns the commands that set the timeouts in a namespace that balances connections. */
export function setTcpTimeouts(namespace: string): readonly NetworkCommand[] {
  // Networks work without these settings, so a host that refuses them can still run tasks.
  return [
    runSysctls(namespace, String(UNANSWERED_SECONDS), [UNANSWERED]),
    runSysctls(namespace, String(HALF_CLOSED_SECONDS), [HALF_CLOSED]),
  ].map((command) => ({ ...command, mayFail: true }))
}

/**
 * Returns the command that sets the host's timeout for half-closed connections. It replaces only
 * the kernel's default, because other programs share this setting.
 */
export function setHostTimeout(): NetworkCommand {
  const script = `grep -qvx ${HALF_CLOSED_DEFAULT_SECONDS} "$0" || echo ${HALF_CLOSED_SECONDS} >"$0"`
  return tryRun(['sh', '-c', script, `/proc/sys/net/${HALF_CLOSED}`])
}
