/**
 * Determines whether a pending task could be placed now, by examining every node and its tasks
 * without using the scheduler's code. The checkers use the result to tell a justified wait from a
 * scheduler bug.
 */
import type { View } from '../../../manager/store/view.ts'
import type { Node, Task } from '../../../proto/gen/objects.ts'
import { hasGeneric } from './generic.ts'
import { mayBeBeside } from './neighbours.ts'
import { demandOf, isReady, isReplicaOf, listPlaced, mayRun } from './places.ts'
import { suitsVolumes } from './volume-facts.ts'

/** Returns a node on which the task could be placed now, or undefined if it has to wait. */
export function findPlace(view: View, task: Task): Node | undefined {
  for (const node of view.nodes.list()) {
    if (task.nodeId !== '' && task.nodeId !== node.id) continue
    if (!isReady(node) || !mayRun(task, node) || !suitsVolumes(view, task, node)) continue
    if (!suitsFolders(view, task, node)) continue
    if (!hasRoom(node, listPlaced(view, node.id), task) || !hasGeneric(view, node, task)) continue
    if (mayBeBeside(view, task, node.id)) return node
  }
  return undefined
}

/** A task that writes to a folder of its host may wait for the host that has those files. */
function suitsFolders(view: View, task: Task, node: Node): boolean {
  const listWritten = ({ slot, spec }: Task): readonly string[] =>
    (slot === 0 ? [] : (spec?.container?.mounts ?? []))
      .filter(({ type, readOnly }) => type === 'bind' && !readOnly)
      .map(({ source }) => source)
  const own = listWritten(task)
  const isOwn = (paths: readonly string[]): boolean => paths.some((path) => own.includes(path))
  const hasRunHere = node.folderUses.some(
    ({ service, slots }) => service === task.serviceAnnotations?.name && slots.includes(task.slot),
  )
  if (own.length === 0 || (hasRunHere && task.jobIteration === 0)) return true
  return [...view.nodes.list()].every(
    ({ id, folderUses }) =>
      id === node.id ||
      (!folderUses.some(({ paths }) => isOwn(paths)) &&
        ![...view.tasks.by('node', id)].some((each) => isOwn(listWritten(each)))),
  )
}

function hasRoom(node: Node, there: readonly Task[], task: Task): boolean {
  const wanted = demandOf(task)
  const held = there.map(demandOf)
  const fits = (field: 'nanoCpus' | 'memoryBytes'): boolean =>
    wanted[field] === 0 ||
    held.reduce((sum, each) => sum + each[field], wanted[field]) <=
      (node.description?.resources?.[field] ?? 0)
  const max = task.spec?.placement?.maxReplicas ?? 0
  return (
    fits('nanoCpus') &&
    fits('memoryBytes') &&
    !held.some(({ ports }) => ports.some((port) => wanted.ports.includes(port))) &&
    (max === 0 || there.filter((other) => isReplicaOf(other, task)).length < max)
  )
}
