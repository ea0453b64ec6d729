/**
 * Says which volumes get checkpoints, and which tasks wait for one. The control loop in
 * `manager/checkpoints` writes what these functions read.
 */
import { MINUTE_MS } from '../../../lib/clock.ts'
import { emptyVolumeCheckpoints, type VolumeCheckpoints } from '../../../proto/gen/checkpoints.ts'
import type { Service, Task } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { getSetKey } from '../../../rules/data/checkpoints.ts'
import type { View } from '../../store/view.ts'
import { isProduction } from '../production.ts'
import { isPreviewVolume } from '../stack-settings/previews.ts'
import { findStackName } from '../stacks.ts'
import { isInDoubt, isSetBack } from '../volumes/copies.ts'
import { isClosed, isNodeUp, listMounted, nameOfNodeId } from '../volumes/homes.ts'
import { isOfRewindingStack } from './rewinding.ts'

/** `backup` means that a backup takes the place of a checkpoint before each deployment. */
export type CheckpointMethod = 'checkpoint' | 'backup' | 'none'

/** A job may run every minute. This pause between two stops still gives an hourly job all of its points. */
const STOP_PAUSE_MS = 55 * MINUTE_MS

export function stateOf({ checkpoints }: SwarmVolume): VolumeCheckpoints {
  return checkpoints ?? emptyVolumeCheckpoints
}

export function withState(volume: SwarmVolume, part: Partial<VolumeCheckpoints>): SwarmVolume {
  return { ...volume, checkpoints: { ...stateOf(volume), ...part } }
}

export function listSet(view: View, key: string): readonly SwarmVolume[] {
  return [...view.volumes.by('set', key)].sort((a, b) => (a.name < b.name ? -1 : 1))
}

/** Returns the volumes that a service may change: those of its stack, and of each set that the stack mounts. */
export function listReachable(view: View, service: Service): readonly SwarmVolume[] {
  const stack = findStackName(service)
  const others = stack === undefined ? [] : view.services.by('stack with volumes', stack)
  const mounted = [service, ...others].flatMap((each) => listMounted(view, each))
  const keys = new Set([
    stack ?? `/${service.id}`,
    ...mounted.map((each) => getSetKey(each.volume)),
  ])
  return [...keys].flatMap((key) => [...view.volumes.by('set', key)])
}

export function keepsCheckpoints(view: View, nodeId: string): boolean {
  return view.nodes.get(nodeId)?.description?.volumeSupport?.checkpoints === true
}

/** Returns whether the volume's home is to make checkpoints. */
export function wantsCheckpoints(view: View, volume: SwarmVolume): boolean {
  return isGuarded(view, volume) && volume.hasBlockFile && keepsCheckpoints(view, volume.nodeId)
}

export function getMethod(view: View, volume: SwarmVolume): CheckpointMethod {
  const { error, points } = stateOf(volume)
  const { everyMs, stop, command = [] } = volume.settings?.backup ?? {}
  const isLive = canSnapshot(volume) && Boolean(everyMs)
  const hasFailed = error !== '' && !points.some(({ nodeIds }) => nodeIds.includes(volume.nodeId))
  if (wantsCheckpoints(view, volume) && !(hasFailed && isLive)) return 'checkpoint'
  const mustStop = everyMs && (stop || command.length > 0)
  return isGuarded(view, volume) && (isLive || mustStop) ? 'backup' : 'none'
}

/** Returns whether the volume's tasks stop for each of its points. */
export function stopsForPoints(view: View, volume: SwarmVolume): boolean {
  return !canSnapshot(volume) && getMethod(view, volume) === 'backup'
}

/** Returns why the volume's home cannot work on its checkpoints now. */
export function findObstacle(view: View, volume: SwarmVolume): string | undefined {
  const { nodeId, claim, isOpening } = volume
  if (!isNodeUp(view, nodeId)) return `its home ${nameOfNodeId(view, nodeId)} is not up`
  if (isInDoubt(volume) || isSetBack(view, volume)) return 'its home may lack its newest data'
  return claim !== undefined || isOpening || isClosed(volume) ? 'it was busy' : undefined
}

/** Returns whether new tasks must wait for a checkpoint of the volume. */
export function isAwaited({ checkpoints }: SwarmVolume): boolean {
  return checkpoints?.wish !== undefined || checkpoints?.round?.isAwaited === true
}

/** Returns the volumes that still need a checkpoint before this run of a scheduled job. */
export function listUncovered(view: View, task: Task): readonly SwarmVolume[] {
  const isFirstAttempt = task.scheduled && task.desiredState === 'ready' && task.replaces === ''
  const service = isFirstAttempt && isProduction(view) && view.services.get(task.serviceId)
  return (service ? listReachable(view, service) : []).filter((volume) => {
    const { coveredMs } = stateOf(volume)
    const pauseMs = coveredMs > 0 && stopsForPoints(view, volume) ? STOP_PAUSE_MS : 0
    return coveredMs + pauseMs < task.createdClusterMs && getMethod(view, volume) !== 'none'
  })
}

/** Returns whether a task that is ready may not start yet. */
export function waitsForData(view: View, task: Task): boolean {
  return isOfRewindingStack(view, task) || listUncovered(view, task).length > 0
}

export function canSnapshot({ hasBlockFile, hasSnapshots }: SwarmVolume): boolean {
  return hasBlockFile || hasSnapshots
}

function isGuarded(view: View, { name, nodeId, isForgotten, settings }: SwarmVolume): boolean {
  const isOff = settings?.checkpoints === false || settings?.perNode === true
  return (
    isProduction(view) && nodeId !== '' && !isForgotten && !isOff && !isPreviewVolume(view, name)
  )
}
