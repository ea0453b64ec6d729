/**
 * Makes the node that already has a volume's data its home. The data may come from before an
 * upgrade, from `docker volume create`, or from a service that had several replicas. The scheduler
 * gives a home only to volumes that exist nowhere.
 */

import { newId } from '../../lib/id.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { emptyVolumeOutcome, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { isWanted } from '../../proto/task-state.ts'
import { matchesPlacement } from '../model/outdated-task.ts'
import { isHolding } from '../model/reservations.ts'
import { compareAge, getState } from '../model/task.ts'
import { withFirstHome, withNextHome } from '../model/volumes/home-change.ts'
import {
  findNodeVolume,
  isHomeLost,
  isNodeUp,
  listUserServices,
  listVolumeTasks,
  mayHaveVolume,
  waitsForHome,
} from '../model/volumes/homes.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { withOutcome } from './operations.ts'
import type { Step } from './step.ts'

export const adoptCopy: Step = (round, volume) => {
  if (volume.operation !== undefined || volume.needsRestore) return {}
  const adopted =
    volume.nodeId === ''
      ? adoptFirst(round.view, volume)
      : (giveUpUnused(round.view, volume) ?? followTask(round, volume))
  return adopted === undefined ? {} : { volumes: [adopted] }
}

function adoptFirst(view: View, volume: SwarmVolume): SwarmVolume | undefined {
  if (volume.users.length === 0) return undefined
  const tasks = listVolumeTasks(view, volume)
  const [live] = tasks
    .filter((task) => isHolding(task) && isWanted(task.desiredState) && view.nodes.get(task.nodeId))
    .toSorted(
      (a, b) =>
        Number(isRunning(b)) - Number(isRunning(a)) ||
        rankOf(volume, a) - rankOf(volume, b) ||
        a.slot - b.slot ||
        compareAge(b, a),
    )
  if (live !== undefined && isRunning(live))
    return withFirstHome(volume, live.nodeId, { mode: 'existing', isFirstUse: false })
  const nodeId = findLastUsed(view, volume, tasks) ?? findHolder(view, volume) ?? live?.nodeId
  return nodeId === undefined
    ? undefined
    : withFirstHome(volume, nodeId, { mode: 'any', isFirstUse: false })
}

function findLastUsed(view: View, volume: SwarmVolume, tasks: readonly Task[]): string | undefined {
  return tasks
    .filter(({ status, nodeId }) => {
      const node = view.nodes.get(nodeId)
      return status?.container !== undefined && node && mayHaveVolume(node, volume.name)
    })
    .toSorted((a, b) => rankOf(volume, a) - rankOf(volume, b) || compareAge(b, a))[0]?.nodeId
}

function findHolder(view: View, volume: SwarmVolume): string | undefined {
  const services = listUserServices(view, [volume])
  const holders = [...view.nodes.list()].filter((node) => findNodeVolume(node, volume.name))
  const allowed = holders.filter((node) => services.every((each) => matchesPlacement(each, node)))
  return (allowed.find(({ id }) => isNodeUp(view, id)) ?? allowed[0] ?? holders[0])?.id
}

/** No task starts before the first claim succeeds, so such a home has no data to wait for. */
function giveUpUnused(view: View, volume: SwarmVolume): SwarmVolume | undefined {
  if (volume.claim?.isFirstUse !== true || !isHomeLost(view, volume)) return undefined
  return { ...volume, nodeId: '', epoch: 0, claim: undefined, jobs: [], failures: [] }
}

/**
 * In a swarm that does not wait for homes, a replacement runs on another node. Its copy becomes the
 * current one once the task at the home is given up, so that no later task goes back to old data.
 */
function followTask(round: Round, volume: SwarmVolume): SwarmVolume | undefined {
  const { view, wallMs, random } = round
  if (waitsForHome(view, volume)) return undefined
  const tasks = listVolumeTasks(view, volume).filter(
    (task) => rankOf(volume, task) === 0 && isWanted(task.desiredState),
  )
  const stray = tasks.find((task) => isRunning(task) && isNodeUp(view, task.nodeId))
  if (stray === undefined || tasks.some(({ nodeId }) => nodeId === volume.nodeId)) return undefined
  const next = withNextHome(
    volume,
    {
      nodeId: stray.nodeId,
      epoch: volume.lastEpoch + 1,
      claim: { mode: 'existing', fromEpoch: 0, isFirstUse: false },
      hasSnapshots: false,
      baseSnapshot: '',
      standbys: [],
      former: 'diverged',
    },
    round,
  )
  return withOutcome(next, {
    ...emptyVolumeOutcome,
    id: newId(random),
    kind: 'adopt',
    cause: 'lost-home',
    fromNodeId: volume.nodeId,
    toNodeId: stray.nodeId,
    startedWallMs: wallMs,
    endedWallMs: wallMs,
    endedMs: round.now,
  })
}

function isRunning(task: Task): boolean {
  return getState(task) === 'running'
}

function rankOf({ users }: SwarmVolume, task: Task): number {
  const at = users.findIndex(({ serviceId }) => serviceId === task.serviceId)
  return at < 0 ? users.length + 1 : at
}
