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
    if (!hasRoom(node, listPlaced(view, node.id), task) || !hasGeneric(view, node, task)) continue
    if (mayBeBeside(view, task, node.id)) return node
  }
  return undefined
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
