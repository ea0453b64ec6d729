/**
 * Tells a plan which nodes have too little memory for its tasks and volumes (docs/scheduler.md). The
 * scheduler counts only reservations, so it would fill such a node. `data-notes.ts` calls this file.
 */
import { formatBytes, MIB } from '../../lib/amount.ts'
import { nameOfNode } from '../../manager/model/node.ts'
import { getReservations } from '../../manager/model/resources.ts'
import { compareAge } from '../../manager/model/task.ts'
import { listMounted } from '../../manager/model/volumes/homes.ts'
import { slotKey } from '../../manager/store/schema.ts'
import type { View } from '../../manager/store/view.ts'
import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { isWanted } from '../../proto/task-state.ts'
import { estimateOwnBytes } from '../../rules/host/memory.ts'

const NAMED_MAX = 5
/** Few programs run in less, so a task that reserves nothing counts with this much. */
const UNRESERVED_BYTES = 16 * MIB

/** `later` is the state that the plan would bring about. */
export function listMemoryWarnings(later: View, services: readonly Service[]): readonly string[] {
  const ids = new Set(services.map(({ id }) => id))
  const nodeIds = new Set(
    services.flatMap((service) => [
      ...listWanted(later.tasks.by('service', service.id)).map(({ nodeId }) => nodeId),
      ...listMounted(later, service).flatMap(({ volume }) => listSides(volume)),
    ]),
  )
  const volumes = Map.groupBy(
    [...later.volumes.list()].flatMap((volume) => listSides(volume).map((id) => ({ id, volume }))),
    ({ id }) => id,
  )
  const warnings = [...nodeIds]
    .flatMap((id) => later.nodes.get(id) ?? [])
    .flatMap((node) => {
      const own = (volumes.get(node.id) ?? []).map(({ volume }) => volume)
      return judgeNode(later, node, own, ids) ?? []
    })
    .sort()
  const more = warnings.length - NAMED_MAX
  return [
    ...warnings.slice(0, NAMED_MAX),
    ...(more > 0 ? [`the memory may be too little on ${more} more`] : []),
  ]
}

function judgeNode(
  view: View,
  node: Node,
  volumes: readonly SwarmVolume[],
  serviceIds: ReadonlySet<string>,
): string | undefined {
  const hostBytes = node.description?.hostMemoryBytes ?? 0
  if (hostBytes === 0) return undefined
  const tasks = listWanted(view.tasks.by('node', node.id))
  const ownBytes = estimateOwnBytes({
    tasks: tasks.length,
    mirrored: volumes.filter(({ mirror }) => mirror).length,
    makesBackups: volumes.some(({ nodeId, settings }) => nodeId === node.id && settings?.backup),
  })
  const has = `${nameOfNode(node)} has ${formatBytes(hostBytes)} of memory, of which Linux and tsswarm need about ${formatBytes(ownBytes)}`
  const taskBytes = tasks.reduce(
    (sum, task) => sum + (getReservations(task).memoryBytes || UNRESERVED_BYTES),
    0,
  )
  if (ownBytes + taskBytes > hostBytes)
    return `${has}, and its tasks at least ${formatBytes(taskBytes)}, so the kernel may kill some: give it more memory, or move services to other nodes`
  const greedy = tasks.find(
    (task) => serviceIds.has(task.serviceId) && ownBytes + getLimitBytes(task) > hostBytes,
  )
  return (
    greedy &&
    `${has}, so it runs out before service ${greedy.serviceAnnotations?.name} reaches its limit of ${formatBytes(getLimitBytes(greedy))}: lower the limit, or give the node more memory`
  )
}

/** A task and its replacement count once. */
function listWanted(tasks: Iterable<Task>): readonly Task[] {
  const wanted = [...tasks].filter(({ desiredState }) => isWanted(desiredState))
  return [...new Map(wanted.sort(compareAge).map((task) => [slotKey(task), task])).values()]
}

function listSides({ nodeId, mirror }: SwarmVolume): readonly string[] {
  return mirror ? [nodeId, mirror.nodeId] : [nodeId]
}

function getLimitBytes({ spec }: Task): number {
  return spec?.resources?.limits?.memoryBytes ?? 0
}
