/**
 * Drains a running node, with a short deadline, before a user removes it by force. Without this
 * step, its services would be interrupted until their new tasks are running on other nodes.
 */
import { SwarmError } from '../../../lib/errors.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyNodeSpec } from '../../../proto/gen/specs.ts'
import { isHolding } from '../../model/reservations.ts'
import { isJobTask } from '../../model/task.ts'
import type { View } from '../../store/view.ts'
import type { Backend } from '../backend.ts'
import { untilState } from './await-state.ts'

/**
 * The maximum time by which the removal of the node is delayed, in milliseconds. Many clients wait
 * at most 30 s for a reply.
 */
const DEADLINE_MS = 20_000

/**
 * Moves the tasks of a node to other nodes, and waits until this is done or the deadline has
 * passed. Tasks that cannot run elsewhere stay on the node.
 */
export async function vacateNode(backend: Backend, id: string): Promise<void> {
  for (;;) {
    const node = findOccupied(await backend.read('linearizable'), id)
    if (node === undefined) return
    const spec = {
      ...(node.spec ?? emptyNodeSpec),
      availability: 'drain' as const,
      drainDeadlineMs: DEADLINE_MS,
    }
    const version = node.meta?.version ?? 0
    try {
      await backend.write({ kind: 'nodeUpdate', nodeUpdate: { id, version, spec } })
      break
    } catch (error) {
      // The error "update out of sequence" means that another client has changed the node in the
      // meantime. The loop then reads the node again and retries.
      if (!(error instanceof SwarmError && error.message === 'update out of sequence')) throw error
    }
  }
  await untilState(backend, (view) => findOccupied(view, id) === undefined, DEADLINE_MS)
}

/**
 * Returns the node if it must be drained before its removal, that is, if it is running and has
 * tasks of replicated services. Tasks of other services cannot move. Returns undefined for a
 * manager, because managers cannot be removed.
 */
function findOccupied(view: View, id: string): Node | undefined {
  const node = view.nodes.get(id)
  if (node?.status?.state !== 'ready' || node.member !== undefined) return undefined
  const isOccupied = [...view.tasks.by('node', id)].some(
    (task) => isHolding(task) && task.slot > 0 && !isJobTask(task),
  )
  return isOccupied ? node : undefined
}
