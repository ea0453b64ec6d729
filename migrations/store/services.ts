/**
 * Writes into the services of an older release what they had by default: the order stop-first, the
 * host name of a single replica, and the reach of a swarm with open ports. Every stored copy of a
 * spec gets the same reach. So no task becomes outdated, no stack looks changed, and a rollback
 * restores what ran.
 */
import { isEqual } from '../../lib/equal.ts'
import { isHeldBack, keepsOpenPorts } from '../../manager/model/cluster-version.ts'
import { hasStarted } from '../../manager/model/mounts/host-folders.ts'
import { keepsVolumes } from '../../manager/model/mounts/kept-volumes.ts'
import { getLastingHostname } from '../../manager/model/mounts/lasting-hostname.ts'
import { listAnonymousPaths } from '../../manager/model/mounts/unkept-data.ts'
import { compareAge } from '../../manager/model/task.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { ServiceSpec, TaskSpec } from '../../proto/gen/specs.ts'
import { REACHABLE } from '../../rules/swarm-ports.ts'
import { getHostname } from '../../rules/task-template.ts'

export function migrateServices(view: View): readonly Change[] {
  const wasOpen = isHeldBack(view, 'closed-ports')
  const stopsFirst = isHeldBack(view, 'start-first')
  const changes: Change[] = []
  for (const service of view.services.list()) {
    const keptHostname = service.keptHostname || findUsedHostname(view, service)
    const object = { ...(wasOpen ? openService(service) : service), stopsFirst, keptHostname }
    if (!isEqual(object, service)) changes.push({ kind: 'update', table: 'services', object })
  }
  if (!wasOpen) return changes
  for (const node of view.nodes.list()) {
    const object = { ...node, hadOpenPorts: true }
    if (!node.hadOpenPorts && keepsOpenPorts(object))
      changes.push({ kind: 'update', table: 'nodes', object })
  }
  // The tasks of a service share one spec, in memory and in the log.
  const opened = new Map<TaskSpec | undefined, TaskSpec | undefined>()
  for (const task of view.tasks.list()) {
    const spec = opened.getOrInsertComputed(task.spec, () => openTask(task.spec))
    if (spec !== task.spec)
      changes.push({ kind: 'update', table: 'tasks', object: { ...task, spec } })
  }
  for (const stack of view.stacks.list()) {
    const object = { ...stack, services: stack.services.map(openSpec) }
    if (!isEqual(object, stack)) changes.push({ kind: 'update', table: 'stacks', object })
  }
  return changes
}

/** Returns the host name of the last task that has run, if the service has one replica and data. */
function findUsedHostname(view: View, service: Service): string {
  const last = [...view.tasks.by('service', service.id)]
    .filter((task) => task.slot === 1 && hasStarted(task))
    .sort(compareAge)
    .at(-1)
  if (last === undefined || last.spec?.container?.hostname) return ''
  // An image's `VOLUME` becomes a mount only with the next task.
  const willMount = keepsVolumes(service.spec) && listAnonymousPaths(last).length > 0
  return willMount || getLastingHostname(service, 1, undefined) ? getHostname(last, '') : ''
}

function openService(service: Service): Service {
  const { spec, previousSpec, history } = service
  return {
    ...service,
    spec: spec && openSpec(spec),
    previousSpec: previousSpec && openSpec(previousSpec),
    history: history.map((entry) => ({ ...entry, spec: entry.spec && openSpec(entry.spec) })),
  }
}

function openSpec(spec: ServiceSpec): ServiceSpec {
  return { ...spec, task: openTask(spec.task) }
}

function openTask(spec: TaskSpec | undefined): TaskSpec | undefined {
  const container = spec?.container
  if (spec === undefined || container === undefined) return spec
  if (REACHABLE.every((name) => container.reach.includes(name))) return spec
  return { ...spec, container: { ...container, reach: REACHABLE, inheritsReach: true } }
}
