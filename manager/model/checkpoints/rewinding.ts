/** Says whether a volume or a stack is going back to an earlier point, so that its tasks must not run. */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import type { Task } from '../../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { View } from '../../store/view.ts'

export function isRewinding({ checkpoints }: SwarmVolume): boolean {
  return checkpoints?.rewind !== undefined
}

/** This includes the trial of a rewind, during which the tasks still run. */
export function isGoingBack(volume: SwarmVolume): boolean {
  return isRewinding(volume) || volume.checkpoints?.trial !== undefined
}

/** A restore of the swarm, or `--force-new-cluster`, may have lost the entry that ended the rewind. */
export function hasVoidRewind(view: View, { checkpoints }: SwarmVolume): boolean {
  const [cluster] = view.clusters.list()
  const epoch = cluster?.epoch ?? 0
  return (checkpoints?.rewind?.clusterEpoch ?? epoch) !== epoch
}

export function isStackRewinding(view: View, stack: string | undefined): boolean {
  if (stack === undefined) return false
  const [volume] = view.volumes.by('rewind', stack)
  return volume !== undefined
}

/** The tasks of a global service stay on their nodes, and an ordinary update replaces them. */
export function isOfRewindingStack(view: View, { slot, serviceAnnotations }: Task): boolean {
  return slot !== 0 && isStackRewinding(view, serviceAnnotations?.labels.get(STACK_LABEL))
}

export function describeRewinding({ name }: SwarmVolume): string {
  return `volume ${name} is going back to an earlier point`
}
