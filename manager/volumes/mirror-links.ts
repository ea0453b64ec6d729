/**
 * Begins and ends the links between homes and their mirrors (docs/contributing/mirrors.md). A home
 * writes alone only after its link has ended here, so the record of a complete link is always true.
 */

import { MINUTE_MS } from '../../lib/clock.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { emptyMirrorLink } from '../../proto/gen/volumes.ts'
import { wantsMirror } from '../../rules/volume-settings.ts'
import { isRewinding } from '../model/checkpoints/rewinding.ts'
import { isHomeChosen } from '../model/damage/difference.ts'
import { isInDoubt, isSetBack, listsAllCopies } from '../model/volumes/copies.ts'
import { isClosed, isNodeLost, isNodeUp, isShuttingDown } from '../model/volumes/homes.ts'
import {
  findLinkFailure,
  getClusterEpoch,
  withLink,
  withoutLink,
} from '../model/volumes/mirror-link.ts'
import { isGrowing } from '../model/volumes/size.ts'
import type { View } from '../store/view.ts'
import { getSettledMs, newJob } from './jobs.ts'
import { awaitsMirror } from './kinds/move.ts'
import { findReplacementMirror } from './mirrors.ts'
import type { Moment, Step } from './step.ts'

/** A node lists a mirror within this time after it has caught up. */
const LISTED_MS = MINUTE_MS

/** After `--force-new-cluster`, the entry that has ended the link may be among the lost ones. */
export const distrustLink: Step = (round, volume) => {
  const link = volume.mirror?.link
  if (link === undefined || link.clusterEpoch === getClusterEpoch(round.view)) return {}
  return { volumes: [withoutLink(withLink(volume, { isComplete: false }), round)] }
}

/** Once the good copy is the home, the next link compares all blocks, and so replaces the bad ones. */
export const settleDifference: Step = (_round, volume) => {
  const { mirror } = volume
  if (mirror?.comparesAll && mirror.link?.isComplete)
    return { volumes: [{ ...volume, mirror: { ...mirror, comparesAll: false } }] }
  if (!isHomeChosen(volume) || mirror?.link !== undefined) return {}
  const next = mirror && { ...mirror, comparesAll: true }
  return { volumes: [{ ...volume, difference: undefined, mirror: next }] }
}

export const endLink: Step = (round, volume) => {
  const { view } = round
  const { mirror, operation, jobs, settings } = volume
  if (mirror?.link === undefined || (operation?.kind === 'promote' && operation.usesMirror))
    return {}
  const { id, isComplete, fault } = mirror.link
  const isEnding =
    !wantsMirror(settings) ||
    isNodeLost(view, mirror.nodeId) ||
    isShuttingDown(view, mirror.nodeId) ||
    isMissing(round, volume) ||
    isHomeChosen(volume) ||
    findReplacementMirror(round, volume) !== undefined
  // Both hosts may have lost power. So only a word from the home ends a complete link.
  const isOver = isComplete
    ? isNodeUp(view, volume.nodeId) && (fault === 'broken' || fault === 'failed')
    : isEnding ||
      fault !== 'none' ||
      !mayCatchUp(view, volume) ||
      jobs.every((job) => job.id !== id)
  return { volumes: [isOver ? withoutLink(volume, round) : withLink(volume, { isEnding })] }
}

export const beginLink: Step = (round, volume) => {
  const { view, now } = round
  const { mirror, jobs, copies, untidyNodeIds } = volume
  if (
    mirror === undefined ||
    mirror.link !== undefined ||
    !mayCatchUp(view, volume) ||
    isGrowing(volume)
  )
    return {}
  const { nodeId } = mirror
  // The mirror's old data may have to be kept first, and its former copy must be out of use.
  const isBusy =
    untidyNodeIds.includes(nodeId) ||
    jobs.some((job) => job.nodeId === nodeId) ||
    copies.some((copy) => copy.nodeId === nodeId && copy.snapshot !== '')
  if (isBusy) return {}
  const atMs = Math.max(getSettledMs(volume), findLinkFailure(volume)?.retryMs ?? 0)
  if (now < atMs) return { nextMs: atMs }
  const job = newJob(round, nodeId, 'copy')
  const link = { ...emptyMirrorLink, id: job.id, clusterEpoch: getClusterEpoch(view) }
  const standbys = volume.standbys.map((each) =>
    each.nodeId === nodeId ? { ...each, snapshot: '' } : each,
  )
  return { volumes: [{ ...volume, mirror: { ...mirror, link }, standbys, jobs: [...jobs, job] }] }
}

/** A home without writes would not notice that its mirror has lost its disk. */
function isMissing({ view, now }: Moment, volume: SwarmVolume): boolean {
  const { id, mirror } = volume
  // A switch of sides takes the mirror off its node's list.
  if (isClosed(volume)) return false
  const node = view.nodes.get(mirror?.nodeId ?? '')
  if (
    !mirror?.link?.isComplete ||
    now < mirror.link.completedMs + LISTED_MS ||
    !listsAllCopies(node)
  )
    return false
  return !node?.description?.volumeSupport?.copies.some(
    ({ volumeId, kind }) => volumeId === id && kind === 'standby',
  )
}

function mayCatchUp(view: View, volume: SwarmVolume): boolean {
  const { nodeId, mirror, operation, settings, hasBlockFile, claim } = volume
  const mirrorId = mirror?.nodeId ?? ''
  return (
    wantsMirror(settings) &&
    hasBlockFile &&
    claim === undefined &&
    !isRewinding(volume) &&
    ((operation?.kind ?? 'backup') === 'backup' || awaitsMirror(operation)) &&
    !isInDoubt(volume) &&
    !isSetBack(view, volume) &&
    isNodeUp(view, nodeId) &&
    isNodeUp(view, mirrorId) &&
    !isShuttingDown(view, mirrorId)
  )
}
