/**
 * Gives a service with one replica and with data a host name that outlasts its tasks (docs/mounts.md).
 * Programs such as RabbitMQ keep their files under that name, and would start empty with a new one.
 */
import { sha256 } from '../../../lib/crypto.ts'
import { DOCKER_SOCKETS } from '../../../lib/docker/defaults.ts'
import { SHORT_ID_LENGTH } from '../../../lib/docker/short-id.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { API_SOCKET } from '../../../rules/api-socket.ts'
import { listWrittenMounts } from '../../../rules/volume-mounts.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'

/**
 * Returns the host name of a slot's next task, or '' if that is named after its id. The name comes
 * from the service's, so it also outlasts a removal. `last` is the slot's newest task.
 */
export function getLastingHostname(service: Service, slot: number, last: Task | undefined): string {
  const { spec, keptHostname } = service
  const { hostname = '', mounts = [] } = spec?.task?.container ?? {}
  if (slot !== 1 || spec?.mode?.kind !== 'replicated' || hostname !== '') return ''
  // Two tasks that run at once may tell their files apart by their names.
  if (spec.update?.order === 'start-first' || listWrittenMounts(spec).length === 0) return ''
  // Such a program may look its own container up by its host name.
  if (mounts.some(({ source }) => [...DOCKER_SOCKETS, API_SOCKET].includes(source))) return ''
  if (getMostReplicas(spec) > 1 && !last?.hostname && keptHostname === '') return ''
  const sum = sha256(new TextEncoder().encode(nameOf(service)))
  return keptHostname || sum.toHex().slice(0, SHORT_ID_LENGTH)
}
