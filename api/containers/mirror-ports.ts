/**
 * Keeps new standalone containers from the ports of mirrors, as `manager/model/claims/port-checks.ts`
 * does for services. A container that has such a port keeps it.
 */
import type { WantedStandalone } from '../../engine/standalone/model/requests.ts'
import { refusal } from '../../lib/errors.ts'
import { MIRROR_PORTS } from '../../rules/data/mirror.ts'

/** Refuses a port or range that has a port of mirrors in a swarm. A host outside a swarm only warns. */
export function checkMirrorPorts(
  { ports, options }: Pick<WantedStandalone, 'ports' | 'options'>,
  isInSwarm: boolean,
): readonly string[] {
  const { first, last } = MIRROR_PORTS
  const port = ports.find(
    ({ protocol, publishedPort }, at) =>
      protocol === 'tcp' &&
      publishedPort <= last &&
      (options.lastHostPorts[at] || publishedPort) >= first,
  )
  if (port === undefined) return []
  const message = `the container publishes port ${Math.max(port.publishedPort, first)}/tcp, which mirrors of volumes need: choose a port outside ${first} to ${last}`
  if (isInSwarm) throw refusal(message)
  return [message]
}
