/**
 * The control loop that stores with each node which services have written to its folders. The tasks
 * say so too, but they go when a service is scaled to 0 or removed. `model/mounts/host-folders.ts`
 * derives from both where a task may run.
 */
import { isEqual } from '../lib/equal.ts'
import type { FolderUse, Node } from '../proto/gen/objects.ts'
import {
  findLastRun,
  findTieSlot,
  hasStarted,
  listTiedFolders,
} from './model/mounts/host-folders.ts'
import { type KeyOutcome, NOTHING, newReconciler, serviceOfKey } from './orchestrator/reconciler.ts'
import type { Change } from './store/change.ts'
import type { Reconcile, Round } from './store/round.ts'
import { isolate } from './store/runner.ts'
import { nameKey } from './store/schema.ts'
import type { View } from './store/view.ts'

/** These keep a node's object small. Beyond them, a tie lasts as long as the slot has a task. */
export const USES_MAX = 200
const SLOTS_MAX = 100
const PATHS_LENGTH_MAX = 500

export function newFolderUseReconciler(): Reconcile {
  return newReconciler({ listTouched, reconcileKey, subjectOf: serviceOfKey, keysPerRound: 100 })
}

function listTouched({ view, changed }: Round): Iterable<string> {
  // The end of an upgrade changes the cluster, and the tasks that run then get their ties.
  const isAll = changed.all || changed.ids.clusters.size > 0
  const keys = new Set<string>()
  for (const task of isAll
    ? view.tasks.list()
    : changed.ids.tasks.values().map((id) => view.tasks.get(id))) {
    if (!task?.spec?.container?.mounts.length || !hasStarted(task)) continue
    const service = view.services.get(task.serviceId)
    const slot = isolate('services', task.serviceId, () =>
      service && listTiedFolders(view, task)[0] ? findTieSlot(service, task.slot) : undefined,
    )
    if (slot !== undefined) keys.add(`${task.serviceId}/${slot}`)
  }
  return keys
}

function reconcileKey({ view }: Round, key: string): KeyOutcome {
  const [serviceId = '', number] = key.split('/')
  const [service, slot] = [view.services.get(serviceId), Number(number)]
  const last = service && findLastRun(view, service, slot)
  if (last === undefined) return NOTHING
  const name = service?.spec?.annotations?.name ?? ''
  let length = 0
  const paths = listTiedFolders(view, last).filter((path) => {
    length += path.length
    return length <= PATHS_LENGTH_MAX
  })
  const changes = [...view.nodes.list()].flatMap((node): readonly Change[] => {
    const known = node.folderUses.find((use) => use.service === name)
    const isHere = node.id === last.nodeId
    if (!isHere && !known?.slots.includes(slot)) return []
    const others = known?.slots.filter((each) => each !== slot) ?? []
    const slots = (isHere ? [...others, slot] : others)
      .toSorted((a, b) => a - b)
      .slice(0, SLOTS_MAX)
    const use = { service: name, paths: isHere ? paths : (known?.paths ?? []), slots }
    const folderUses = isEqual(use, known) ? node.folderUses : withUse(view, node, use)
    if (isEqual(folderUses, node.folderUses)) return []
    return [{ kind: 'update', table: 'nodes', object: { ...node, folderUses } }]
  })
  return { changes }
}

/** A full list forgets its oldest service that is removed. */
function withUse(view: View, { folderUses }: Node, use: FolderUse): readonly FolderUse[] {
  const others = folderUses.filter(({ service }) => service !== use.service)
  if (use.slots.length === 0) return others
  if (others.length < USES_MAX) return [...others, use]
  const gone = others.find(({ service }) => ![...view.services.by('name', nameKey(service))][0])
  return gone === undefined ? others : [...others.filter((each) => each !== gone), use]
}
