/**
 * Says which ports of a new standalone container are closed to the internet. Docker would open them,
 * so the client must hear of it. `api/shape/standalone/standalone-ports.ts` chooses them.
 */
import type { PortConfig } from '../../proto/gen/types.ts'

export function listPrivatePortWarnings(ports: readonly PortConfig[]): readonly string[] {
  return ports
    .filter((port) => port.isPrivate)
    .map(({ publishedPort, targetPort, protocol }) => {
      const flag = `0.0.0.0:${publishedPort || ''}:${targetPort}${protocol === 'tcp' ? '' : `/${protocol}`}`
      return `port ${publishedPort || targetPort} belongs to a database, so it is closed on public addresses and to clients from the internet: to open it, publish it as ${flag}`
    })
}
