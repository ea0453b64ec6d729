/**
 * Makes the node that already has a volume's data its home. The data may come from before an
 * upgrade, from `docker volume create`, or from a service that had several replicas. The scheduler
 * gives a home only to volumes that exist nowhere.
 */
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { describeDoubt } from '../model/volumes/doubt.ts'
import { findFirstCopy } from '../model/volumes/first-copy.ts'
import { withFirstHome } from '../model/volumes/home-change.ts'
import { isHomeLost } from '../model/volumes/homes.ts'
import { isShared } from '../model/volumes/placement.ts'
import type { View } from '../store/view.ts'
import type { Step } from './step.ts'

export const adoptCopy: Step = ({ view }, volume) => {
  const adopted = volume.nodeId === '' ? adoptFirst(view, volume) : giveUpUnused(view, volume)
  return adopted === undefined ? {} : { volumes: [adopted] }
}

function adoptFirst(view: View, volume: SwarmVolume): SwarmVolume | undefined {
  const copy = describeDoubt(view, volume, true) ? undefined : findFirstCopy(view, volume)
  return copy && withFirstHome(volume, copy.nodeId, { mode: copy.mode, isFirstUse: false })
}

/**
 * No task starts before the first claim succeeds, so such a home has no data to wait for. A node
 * may also say only now that its volume has driver options.
 */
function giveUpUnused(view: View, volume: SwarmVolume): SwarmVolume | undefined {
  const { claim, name, nodeId } = volume
  if (claim === undefined) return undefined
  const isUnused = claim.isFirstUse && isHomeLost(view, volume)
  if (!isUnused && !(volume.epoch === 1 && isShared(view, name, nodeId))) return undefined
  return { ...volume, nodeId: '', epoch: 0, claim: undefined, jobs: [], failures: [] }
}
