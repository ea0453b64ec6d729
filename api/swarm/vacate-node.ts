/**
 * Drains a running node before a forced removal, and waits briefly for its tasks to move. Without
 * the drain, the node's services would be interrupted until replacement tasks start. It
 * waits longer for volumes, because a removal would end their moves and strand their data.
 */
import { HOUR_MS } from '../../lib/clock.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import { sortByRank } from '../../lib/sort-by-rank.ts'
import { isHolding } from '../../manager/model/reservations.ts'
import { isJobTask } from '../../manager/model/task.ts'
import { findVolume, isNodeUp } from '../../manager/model/volumes/homes.ts'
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
 * Moves a node's tasks and volumes to other nodes, and waits until they have moved or cannot. Unused
 * volumes stay if the user has given them up.
 */
export async function vacateNode(
  backend: Backend,
  id: string,
  givenUp: readonly string[],
): Promise<void> {
  await drain(backend, id)
  const view = await backend.read('linearizable')
  if (!isRemovable(view.nodes.get(id))) return
  for (const { name, users, settings, isForgotten } of [...view.volumes.by('home', id)])
    if (users.length === 0 && !settings?.perNode && !isForgotten && !givenUp.includes(name))
      await moveUnused(backend, id, name)
}

/** A drain moves only the volumes of services. The removal itself refuses if this one stays too. */
async function moveUnused(backend: Backend, id: string, name: string): Promise<void> {
  const isIdle = (view: View): boolean => findVolume(view, name)?.operation === undefined
  await untilState(backend, isIdle, MOVES_MS)
  const view = await backend.read('linearizable')
  const volume = findVolume(view, name)
  if (volume?.nodeId !== id) return
  const others = [...view.nodes.list()].filter((node) => node.id !== id && isNodeUp(view, node.id))
  const hasCopy = (node: Node): boolean => volume.standbys.some(({ nodeId }) => nodeId === node.id)
  for (const { id: nodeId } of sortByRank(others, (node) => [Number(!hasCopy(node))])) {
    const action = { kind: 'move', move: { nodeId } } as const
    try {
      await backend.write({
        kind: 'volumeChange',
        volumeChange: { name, action, version: undefined },
      })
    } catch (error) {
      if (isCode(error, 'failed-precondition') || isCode(error, 'permission-denied')) continue
      throw error
    }
    await backend.read('linearizable')
    await untilState(backend, isIdle, MOVES_MS)
    return
  }
}

function isRemovable(node: Node | undefined): node is Node {
  return node?.status?.state === 'ready' && node.member === undefined
}

async function drain(backend: Backend, id: string): Promise<void> {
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
  if (!isRemovable(node)) return undefined
  const isOccupied = [...view.tasks.by('node', id)].some(
    (task) => isHolding(task) && task.slot > 0 && !isJobTask(task),
  )
  return isOccupied || listUsedVolumes(view, id).length > 0 ? node : undefined
}
