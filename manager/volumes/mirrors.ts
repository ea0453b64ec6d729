/**
 * Chooses the node for a volume's mirror. That node is also one of the volume's standbys, so the
 * rules for keeping, finding and promoting their copies hold for it. `mirror-links.ts` connects it.
 */

import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { sortByRank } from '../../lib/sort-by-rank.ts'
import type { Node } from '../../proto/gen/objects.ts'
import type { KeptCopy, Standby, SwarmVolume } from '../../proto/gen/volumes.ts'
import { emptyStandby, emptyVolumeMirror } from '../../proto/gen/volumes.ts'
import { NEWEST_SNAPSHOT, wantsMirror } from '../../rules/volume-settings.ts'
import { countMirrorsLeft } from '../model/access/mirror-shares.ts'
import { isRewinding } from '../model/checkpoints/rewinding.ts'
import { hasDifference } from '../model/damage/difference.ts'
import { isNodeReady } from '../model/node.ts'
import { matchesPlacement } from '../model/outdated-task.ts'
import {
  findListedCopy,
  hasHomeCopy,
  isFormerSide,
  listsAllCopies,
} from '../model/volumes/copies.ts'
import { withUntidy } from '../model/volumes/home-change.ts'
import {
  isHomeLost,
  isNodeLost,
  isNodeUp,
  isShuttingDown,
  listGroup,
  listUserServices,
} from '../model/volumes/homes.ts'
import { findLinkFailure, hasCompleteMirror } from '../model/volumes/mirror-link.ts'
import { listHomeGroup } from '../model/volumes/promotion.ts'
import { getAskedBytes, getRoomOf } from '../model/volumes/size.ts'
import { findMirrorObstacle, findMissingTool, findUnfitness } from '../model/volumes/targets.ts'
import type { View } from '../store/view.ts'
import type { Moment, Step } from './step.ts'

/** A mirror that could not take over for this long is replaced. A reboot must not cause a full copy. */
const UNFIT_MAX_MS = 5 * MINUTE_MS

export const chooseMirror: Step = (round, volume) => {
  const { view, now } = round
  const { mirror, settings, hasBlockFile, claim, standbys } = volume
  if (claim !== undefined || !isNodeUp(view, volume.nodeId)) return {}
  if (!wantsMirror(settings) || !hasBlockFile)
    return mirror && !mirror.link ? { volumes: [{ ...volume, mirror: undefined }] } : {}
  const next = mirror?.link ? undefined : findReplacementMirror(round, volume)
  const node = next ?? view.nodes.get(mirror?.nodeId ?? '')
  const isUsedUp = (each: Node): boolean =>
    isFit(view, volume, each) && countMirrorsLeft(view, volume, each.id) <= 0
  if (node === undefined && [...view.nodes.list()].some(isUsedUp))
    return {
      hindrance:
        "it has no mirror, because the scope of its token has used up its share of a node's mirrors: add a node, or end the mirror of another volume",
      nextMs: now + MINUTE_MS,
    }
  if (node === undefined)
    return {
      hindrance: `it has no mirror, because ${findMirrorObstacle(view, volume.nodeId) ?? 'no other active node can run its tasks: check their constraints'}`,
    }
  const isWell = next !== undefined || (isFit(view, volume, node) && !findLinkFailure(volume))
  const unfitSinceMs = isWell ? undefined : (mirror?.unfitSinceMs ?? now)
  const added = standbys.some(({ nodeId }) => nodeId === node.id)
    ? []
    : [{ ...emptyStandby, nodeId: node.id }]
  return {
    volumes: [
      {
        ...volume,
        mirror: { ...emptyVolumeMirror, ...mirror, nodeId: node.id, unfitSinceMs },
        standbys: [...standbys, ...added],
      },
    ],
    hindrance:
      isNodeLost(view, node.id) &&
      ![...view.nodes.list()].some((each) => isFit(view, volume, each)) &&
      now >= (unfitSinceMs ?? now) + UNFIT_MAX_MS
        ? 'its mirror is not replaced, because no other active node can run its tasks: check their constraints'
        : undefined,
    // The other nodes and the rest of the group do not bring this volume back to the loop.
    nextMs: now + (isWell ? MINUTE_MS : 5 * SECOND_MS),
  }
}

/** Returns the node that should become the mirror now, unless the present one stays. */
export function findReplacementMirror(
  { view, now }: Pick<Moment, 'view' | 'now'>,
  volume: SwarmVolume,
): Node | undefined {
  const { mirror, operation, failures } = volume
  if ((operation?.kind ?? 'backup') !== 'backup') return undefined
  // Volumes that share a task can fail over only to a node that has them all.
  const group = listHomeGroup(view, volume).filter((each) => each.mirror !== undefined)
  const [first] = group.toSorted((a, b) => (a.id < b.id ? -1 : 1))
  if (first !== undefined && first.id !== volume.id) {
    const nodeId = first.mirror?.nodeId ?? ''
    const stays = nodeId === mirror?.nodeId || countMirrorsLeft(view, volume, nodeId) <= 0
    return stays ? undefined : view.nodes.get(nodeId)
  }
  const present = view.nodes.get(mirror?.nodeId ?? '')
  const unfitSinceMs = Math.min(
    now,
    ...group.map((each) =>
      each.mirror?.nodeId === present?.id ? (each.mirror?.unfitSinceMs ?? now) : now,
    ),
  )
  if (present && isAllowed(view, volume, present) && now < unfitSinceMs + UNFIT_MAX_MS)
    return undefined
  // The mirror on a drained node still has every write. It is given up only for one that can do more.
  const isPicky = present !== undefined && group.every((each) => isWorking(view, each, present))
  if (isPicky && !mayLeave(view, group, present)) return undefined
  const isCandidate = (node: Node): boolean =>
    node.id !== present?.id &&
    isFit(view, volume, node) &&
    countMirrorsLeft(view, volume, node.id) > 0 &&
    (!isPicky || isBetter(view, group, node))
  const mirrorIds = [...view.volumes.list()].map((each) => each.mirror?.nodeId)
  const [best] = sortByRank([...view.nodes.list()].filter(isCandidate), (node) => [
    Number(failures.some(({ nodeId }) => nodeId === node.id)),
    Number(!hasRoom([volume], node)),
    Number(countMirrorsLeft(view, volume, node.id) < listHomeGroup(view, volume).length),
    Number(findUnfitness(view, [volume], node) !== undefined),
    [...view.volumes.by('home', node.id)].length + mirrorIds.filter((id) => id === node.id).length,
  ])
  return best
}

/** Keeps the list of the copies beside the mirror true, and drops them once the mirror is complete. */
export const settleMirrors: Step = ({ view, now }, volume) => {
  const { mirror, standbys, copies, untidyNodeIds } = volume
  if (mirror === undefined) return {}
  if (hasCompleteMirror(volume) && hasHomeCopy(view, volume)) {
    const dropped = standbys.filter(({ nodeId }) => nodeId !== mirror.nodeId)
    const next = {
      ...volume,
      standbys: standbys.filter((each) => !dropped.includes(each)),
      // A former side expires like any old copy, so it stays if the home is lost before it is deleted.
      copies: copies.map((copy) =>
        isFormerSide(copy) && (copy.untilMs ?? 0) > now ? { ...copy, untilMs: now } : copy,
      ),
    }
    return {
      volumes: [
        withUntidy(
          next,
          dropped.map(({ nodeId }) => nodeId),
        ),
      ],
    }
  }
  const isUsedUp = (copy: KeptCopy): boolean =>
    copy.isFormerSide &&
    !untidyNodeIds.includes(copy.nodeId) &&
    listsAllCopies(view.nodes.get(copy.nodeId)) &&
    findListedCopy(view, volume, copy) === undefined
  const isStranded = mirror.link === undefined && isHomeLost(view, volume)
  return {
    volumes: [
      {
        ...volume,
        copies: copies.filter((copy) => !isUsedUp(copy)),
        standbys: isStranded
          ? standbys.map((each) => withListedCopy(view, volume, each))
          : standbys,
      },
    ],
  }
}

/** A mirror that was told to catch up is still usable if it has not begun, or has just finished. */
function withListedCopy(view: View, volume: SwarmVolume, standby: Standby): Standby {
  const { nodeId, snapshot, takenWallMs } = standby
  if (snapshot !== '' && snapshot !== NEWEST_SNAPSHOT) return standby
  const node = view.nodes.get(nodeId)
  if (!isNodeUp(view, nodeId) || !listsAllCopies(node)) return standby
  const isListed = node?.description?.volumeSupport?.copies.some(
    ({ kind, volumeId, epoch }) =>
      kind === 'standby' && volumeId === volume.id && (takenWallMs > 0 || epoch === volume.epoch),
  )
  if (isListed)
    return {
      ...standby,
      snapshot: NEWEST_SNAPSHOT,
      takenWallMs: takenWallMs || (volume.meta?.createdMs ?? 0),
    }
  // A node does not list a mirror while it has a copy from it, even if that promotion has failed.
  const mayBeHidden =
    volume.operation?.nodeId === nodeId ||
    volume.copies.some((copy) => copy.nodeId === nodeId && copy.reason === 'unfinished')
  return mayBeHidden ? standby : { ...standby, snapshot: '' }
}

function isWorking(view: View, volume: SwarmVolume, node: Node): boolean {
  return (
    isNodeUp(view, node.id) &&
    node.description?.diskFull !== true &&
    isAllowed(view, volume, node) &&
    !findLinkFailure(volume)
  )
}

function isBetter(view: View, group: readonly SwarmVolume[], node: Node): boolean {
  return findUnfitness(view, group, node) === undefined && hasRoom(group, node)
}

/** The mirrors of a node leave one after the other, so that each has only one copy for a short time. */
function mayLeave(view: View, group: readonly SwarmVolume[], { id }: Node): boolean {
  const isNeeded = (volume: SwarmVolume): boolean =>
    hasDifference(volume) || isRewinding(volume) || isShuttingDown(view, volume.nodeId)
  const isLeaving = (other: SwarmVolume): boolean => {
    const { nodeId = '', link } = other.mirror ?? {}
    const isOutside = group.every((each) => each.id !== other.id)
    if (!isOutside || !isNodeUp(view, other.nodeId) || !isNodeUp(view, nodeId)) return false
    if (nodeId === id) return link?.isEnding === true
    const hasLeft = other.standbys.some((each) => each.nodeId === id)
    return hasLeft && !hasCompleteMirror(other) && !findLinkFailure(other)
  }
  return !group.some(isNeeded) && ![...view.volumes.list()].some(isLeaving)
}

function hasRoom(volumes: readonly SwarmVolume[], node: Node): boolean {
  const sizes = volumes.map((each) => each.usage?.capacityBytes || getAskedBytes(each))
  return getRoomOf(node) >= sizes.reduce((sum, bytes) => sum + bytes, 0)
}

function isFit(view: View, volume: SwarmVolume, node: Node): boolean {
  return isNodeReady(node) && node.description?.diskFull !== true && isAllowed(view, volume, node)
}

function isAllowed(view: View, volume: SwarmVolume, node: Node): boolean {
  return (
    node.id !== volume.nodeId &&
    findMissingTool(node, ['mirrors']) === undefined &&
    listUserServices(view, listGroup(view, volume)).every((each) => matchesPlacement(each, node))
  )
}
