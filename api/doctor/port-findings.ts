/**
 * Checks a node's published ports for `tsswarm doctor`, and reports each one that the node failed
 * to open.
 */
import type { ClosedPort } from '../../proto/gen/objects.ts'
import type { Finding } from './findings.ts'

export function checkPorts(closed: readonly ClosedPort[]): readonly Finding[] {
  if (closed.length === 0)
    return [{ check: 'ports', result: 'ok', message: 'all published ports are open', advice: '' }]
  return closed.map(({ protocol, publishedPort, reason }) => ({
    check: 'ports',
    result: 'problem',
    message: `published port ${publishedPort}/${protocol} is not open on this node: ${reason}`,
    advice:
      'stop the program that uses the port, and it opens within 10 s; or publish another port: tsswarm service update --publish-rm, --publish-add',
  }))
}
