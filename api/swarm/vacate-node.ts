/**
 * Drains a running node before a forced removal, and waits briefly for its tasks to move. Without
 * the drain, the node's services would be interrupted until replacement tasks start. It
 * waits longer for volumes, because a removal would end their moves and strand their data.
 */
import { HOUR_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import { isHolding } from '../../manager/model/reservations.ts'
import { isJobTask } from '../../manager/model/task.ts'
import type { View } from '../../manager/store/view.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { emptyNodeSpec } from '../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { Backend } from '../backend.ts'
import { untilState } from './await-state.ts'

/**
 * How long draining may delay a node's removal, in milliseconds. Many clients time out after 30 s.
 */
const DEADLINE_MS = 20_000
const MOVES_MS = HOUR_MS

/**
 * Moves a node's tasks to other nodes, and waits until they have moved or the deadline passes.
 * Tasks that cannot run elsewhere stay on the node.
 */
export async function vacateNode(backend: Backend, id: string): Promise<void> {
  const earlier = new Set<string>()
  for (;;) {
    const view = await backend.read('linearizable')
    for (const { outcomes } of listUsedVolumes(view, id))
      for (const outcome of outcomes) earlier.add(outcome.id)
    const node = findOccupied(view, id)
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
      // "update out of sequence" means that another client changed the node concurrently. In that
      // case, reread the node and retry.
      if (!(error instanceof SwarmError && error.message === 'update out of sequence')) throw error
    }
  }
  await untilState(backend, (view) => findOccupied(view, id) === undefined, DEADLINE_MS)
  const isLeaving = ({ operation, hindrance, outcomes }: SwarmVolume): boolean =>
    (operation !== undefined || hindrance === '') &&
    !outcomes.some((each) => each.kind === 'move' && each.error !== '' && !earlier.has(each.id))
  const isLeft = (view: View): boolean =>
    findOccupied(view, id)?.spec?.availability !== 'drain' ||
    !listUsedVolumes(view, id).some(isLeaving)
  await untilState(backend, isLeft, MOVES_MS)
}

function listUsedVolumes(view: View, id: string): readonly SwarmVolume[] {
  return [...view.volumes.by('home', id)].filter(({ users }) => users.length > 0)
}

/**
 * Returns the node if it must be drained before its removal, and undefined otherwise. A node needs
 * draining if it is up and runs tasks of replicated services, the only tasks that can move, or is
 * the home of their volumes. Draining a manager would be pointless, because it cannot be removed.
 */
function findOccupied(view: View, id: string): Node | undefined {
  const node = view.nodes.get(id)
  if (node?.status?.state !== 'ready' || node.member !== undefined) return undefined
  const isOccupied = [...view.tasks.by('node', id)].some(
    (task) => isHolding(task) && task.slot > 0 && !isJobTask(task),
  )
  return isOccupied || listUsedVolumes(view, id).length > 0 ? node : undefined
}
