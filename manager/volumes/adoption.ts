/**
 * Makes the node that already has a volume's data its home. The data may come from before an
 * upgrade, from `docker volume create`, or from a service that had several replicas. The scheduler
 * gives a home only to volumes that exist nowhere.
 */
import { newId } from '../../lib/id.ts'
import { emptyVolumeClaim, emptyVolumeOutcome, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { isWanted } from '../../proto/task-state.ts'
import { getState } from '../model/task.ts'
import { withNewSeries } from '../model/volumes/backup-series.ts'
import { describeDoubt } from '../model/volumes/doubt.ts'
import { findFirstCopy } from '../model/volumes/first-copy.ts'
import { withFirstHome, withNextHome } from '../model/volumes/home-change.ts'
import {
  belongsTo,
  isHomeLost,
  isNodeUp,
  listUserTasks,
  waitsForHome,
} from '../model/volumes/homes.ts'
import { isShared } from '../model/volumes/placement.ts'
import type { Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { withOutcome } from './operations.ts'
import { withReplacedData } from './replaced-copies.ts'
import type { Step } from './step.ts'

export const adoptCopy: Step = (round, volume) => {
  const adopted =
    volume.nodeId === ''
      ? adoptFirst(round.view, volume)
      : (giveUpUnused(round.view, volume) ?? followTask(round, volume))
  return adopted === undefined ? {} : { volumes: [adopted] }
}

function adoptFirst(view: View, volume: SwarmVolume): SwarmVolume | undefined {
  const copy = describeDoubt(view, volume, true) ? undefined : findFirstCopy(view, volume)
  return copy && withFirstHome(volume, copy.nodeId, { mode: copy.mode, isFirstUse: false })
}

/**
 * No task starts before the first claim succeeds, so such a home has no data to wait for. After an
 * upgrade, a node may say only now that its volume has driver options.
 */
function giveUpUnused(view: View, volume: SwarmVolume): SwarmVolume | undefined {
  const { claim, name, nodeId } = volume
  if (claim === undefined) return undefined
  const isUnused = claim.isFirstUse && isHomeLost(view, volume)
  if (!isUnused && !(volume.epoch === 1 && isShared(view, name, nodeId))) return undefined
  return { ...volume, nodeId: '', epoch: 0, claim: undefined, jobs: [], failures: [] }
}

/**
 * In a swarm that does not wait for homes, a replacement runs on another node. Its copy becomes the
 * current one once the task at the home is given up, so that no later task goes back to old data.
 */
function followTask(round: Round, volume: SwarmVolume): SwarmVolume | undefined {
  const { view, wallMs, random } = round
  // Only the result of a claim says whether there is a marked copy to keep.
  if (waitsForHome(view, volume) || volume.jobs.some(({ kind }) => kind === 'claim'))
    return undefined
  const [user] = volume.users
  const tasks = [...(user ? listUserTasks(view, user) : [])].filter((task) =>
    belongsTo(view, task, volume),
  )
  const atHome = tasks.filter(({ nodeId }) => nodeId === volume.nodeId)
  if (atHome.some(({ desiredState }) => isWanted(desiredState))) return undefined
  // A helper that always ran elsewhere becomes the first user when the database is removed.
  if (atHome.length === 0 && !isHomeLost(view, volume)) return undefined
  const stray = tasks.find(
    (task) =>
      isWanted(task.desiredState) && getState(task) === 'running' && isNodeUp(view, task.nodeId),
  )
  if (stray === undefined) return undefined
  const replaced = withReplacedData(round, volume, {})
  const next = withNextHome(
    replaced,
    {
      nodeId: stray.nodeId,
      epoch: replaced.lastEpoch + 1,
      claim: { ...emptyVolumeClaim, mode: 'existing' },
      hasSnapshots: false,
      hasBlockFile: false,
      baseSnapshot: '',
      standbys: [],
      former: 'diverged',
    },
    round,
  )
  return withOutcome(withNewSeries(next, false), {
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
