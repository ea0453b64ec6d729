/**
 * Finds a new task that answers on none of its published TCP ports, so that its deployment is not
 * verified (`verification.ts`). One port is enough, because many Compose files publish another that
 * their program never opens. The nodes connect to the ports (`agent/unanswered-ports.ts`).
 */
import type { Service, Task } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { FIRST_ANSWER_MS, listPublishedTargets } from '../../../rules/routes/declared-ports.ts'
import type { View } from '../../store/view.ts'
import { getState } from '../task.ts'

export type SilentService = {
  readonly service: Service
  readonly task: Task
  readonly reason: string
  /** The deployment fails at this cluster time. */
  readonly deadlineMs: number
  /** Whether the version before it was silent too, so that a rollback would not help. */
  readonly isOld: boolean
}

export function findSilentService(
  view: View,
  services: readonly Service[],
): SilentService | undefined {
  for (const service of services) {
    const tasks = [...view.tasks.by('service', service.id)]
    const task = tasks.find(
      (each) =>
        each.desiredState === 'running' &&
        getState(each) === 'running' &&
        each.status?.activity?.silence !== undefined,
    )
    if (task === undefined) continue
    const earlier = tasks.filter(
      ({ specVersion, runningClusterMs }) => specVersion < task.specVersion && runningClusterMs > 0,
    )
    const isOld = earlier.length > 0 && earlier.every(wasSilent)
    const deadlineMs = task.runningClusterMs + FIRST_ANSWER_MS
    return { service, task, reason: describe(service, task), deadlineMs, isOld }
  }
  return undefined
}

/** A node does not connect to every task. For such a task, the ports on which it has listened decide. */
function wasSilent({ endpoint, status }: Task): boolean {
  const { silence, listeningPorts = [] } = status?.activity ?? {}
  const published = listPublishedTargets(endpoint?.ports ?? [])
  const isClosed = published.length > 0 && !published.some((port) => listeningPorts.includes(port))
  return silence !== undefined || isClosed
}

function describe(service: Service, { endpoint, status }: Task): string {
  const ports = listPublishedTargets(endpoint?.ports ?? [])
  const { listeners = [] } = status?.activity?.silence ?? {}
  const which = ports.length === 1 ? `its published TCP port ${ports[0]}` : 'any published TCP port'
  const isMisbound = listeners.some((each) => ports.some((port) => each.endsWith(`:${port}`)))
  const advice = isMisbound ? 'let it listen on 0.0.0.0' : 'publish the port that it uses'
  const instead =
    listeners.length === 0
      ? 'it listens on no port'
      : `it listens on ${listeners.join(', ')}, so ${advice}`
  return `service ${nameOf(service)} does not answer on ${which}: ${instead}`
}
