/**
 * Generates the sections through which the daemon probes the tasks of routes
 * (`node/host/router/probes.ts`). The daemon names a task in a line of the PROXY protocol, and
 * HAProxy passes the bytes on. A probe thus meets no password or rate limit, and is in no route's
 * counts and no access log.
 */
import { formatSection } from './syntax.ts'

export const PROBE_SOCKET = 'probe.sock'

export const PROBE_SECTIONS: string = [
  formatSection('frontend probe from tcp', [
    `bind unix@${PROBE_SOCKET} mode 600 accept-proxy`,
    'default_backend probed',
  ]),
  // This address stands for the destination of the client's connection.
  formatSection('backend probed from tcp', ['retries 0', 'server task 0.0.0.0']),
].join('')

/** `address` is an IPv4 address with a port. */
export function formatProbeLine(address: string): string {
  const [host, port] = address.split(':')
  return `PROXY TCP4 127.0.0.1 ${host} 1 ${port}\r\n`
}
