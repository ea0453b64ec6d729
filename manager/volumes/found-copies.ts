/**
 * Keeps a volume's kept copies in line with what the nodes list. A node has copies that the managers
 * do not know after a restore of the swarm, or after it has left and joined again.
 */
import { newId } from '../../lib/id.ts'
import { emptySwarmVolume, type KeptCopy, type SwarmVolume } from '../../proto/gen/volumes.ts'
import { NEWEST_SNAPSHOT } from '../../rules/volume-settings.ts'
import { listsAllCopies, newDivergedCopy } from '../model/volumes/copies.ts'
import { withUntidy } from '../model/volumes/home-change.ts'
import { isHomeLost, isNodeUp, nameOfNodeId } from '../model/volumes/homes.ts'
import type { View } from '../store/view.ts'
import type { ListedCopy } from './copy-index.ts'
import type { Moment, Step } from './step.ts'

/** A standby whose snapshot is not listed is given up after this many attempts to keep it. */
const ATTEMPTS_MAX = 3
/** No swarm counts this far. A higher epoch in a node's list would use up the numbers. */
const EPOCH_MAX = 2 ** 40

export const findCopies: Step = (round, volume, listed) => ({
  volumes: [withFoundCopies(round, volume, listed)],
})

/** Returns a new volume without a home, if nodes keep copies under a name that is not stored. */
export function findUnknownVolume(
  moment: Moment,
  name: string,
  listed: readonly ListedCopy[],
): SwarmVolume | undefined {
  if (!listed.some((copy) => isForeign(moment.view, copy))) return undefined
  return withFoundCopies(moment, { ...emptySwarmVolume, id: newId(moment.random), name }, listed)
}

/** Returns whether a swarm whose state was lost has given out this epoch after the current one. */
export function isLaterEpoch(volume: SwarmVolume, epoch: number): boolean {
  return isLostEpoch(volume, epoch) && epoch > volume.epoch
}

function isLostEpoch(
  { lostEpochsAfter, lostEpochsUntil, lastEpoch }: SwarmVolume,
  epoch: number,
): boolean {
  return (epoch > lostEpochsAfter && epoch <= lostEpochsUntil) || epoch > lastEpoch
}

function withFoundCopies(
  { view, wallMs }: Moment,
  stored: SwarmVolume,
  all: readonly ListedCopy[],
): SwarmVolume {
  // A search decides what becomes of the standbys.
  const listed = all.filter((copy) =>
    copy.volumeId === stored.id
      ? copy.epoch < EPOCH_MAX && (copy.kind !== 'standby' || stored.search === undefined)
      : isForeign(view, copy),
  )
  const seen = new Set(stored.seenCopies)
  const found = listed.filter((copy) => !seen.has(identify(stored, copy)) && !isKnown(stored, copy))
  const own = found.filter(({ volumeId }) => volumeId === stored.id)
  let lastEpoch = Math.max(stored.lastEpoch, ...own.map(({ epoch }) => epoch))
  const toKept = (copy: ListedCopy): KeptCopy => {
    const isOwn = copy.volumeId === stored.id
    const isOfStandby = copy.kind === 'standby'
    // The home's disk has come back in a new node.
    const isHomeAgain = copy.epoch === stored.epoch && !isOfStandby && isHomeLost(view, stored)
    const epoch = isOwn && !isOfStandby ? copy.epoch : ++lastEpoch
    return {
      ...newDivergedCopy(copy.nodeId, epoch, copy.sinceWallMs || wallMs),
      isFound: true,
      isOfStandby,
      isNewer: isOwn && (isLaterEpoch(stored, copy.epoch) || isHomeAgain),
      key: isOwn ? '' : copy.key,
      snapshot: isOwn && isOfStandby ? NEWEST_SNAPSHOT : '',
    }
  }
  // A host that has joined again brings the copies of its former node along.
  const hasMoved = ({ nodeId, epoch }: KeptCopy): boolean =>
    !isNodeUp(view, nodeId) &&
    own.some(
      (copy) =>
        copy.kind !== 'standby' &&
        copy.epoch === epoch &&
        nameOfNodeId(view, copy.nodeId) === nameOfNodeId(view, nodeId),
    )
  const copies = [
    ...stored.copies.filter((copy) => !hasMoved(copy) && !isGone(view, stored, copy, all)),
    ...found.map(toKept),
  ]
  // Without epochs, `users.ts` removes an object that existed only for its copies.
  const isSpent =
    stored.seenCopies.length > 0 &&
    listed.length === 0 &&
    stored.nodeId === '' &&
    copies.length + stored.users.length + stored.outcomes.length === 0 &&
    stored.operation === undefined
  // A home's copy that is not in place must be found if the user adopts the files that are.
  const seenCopies = listed
    .filter((copy) => copy.kind !== 'kept' || !isOfHome(stored, copy))
    .map((copy) => identify(stored, copy))
    .toSorted()
  return withUntidy(
    { ...stored, copies, seenCopies, lastEpoch: isSpent ? 0 : lastEpoch },
    own
      .filter(({ kind }) => kind === 'live' && !stored.settings?.perNode)
      .map(({ nodeId }) => nodeId),
  )
}

/** A live copy of an unknown volume is an ordinary volume of its node. */
function isForeign(view: View, { kind, volumeId, key }: ListedCopy): boolean {
  return kind !== 'live' && key !== '' && view.volumes.get(volumeId) === undefined
}

function identify({ id }: SwarmVolume, { nodeId, volumeId, kind, epoch, key }: ListedCopy): string {
  if (volumeId !== id) return `${nodeId} key ${key}`
  return kind === 'standby' ? `${nodeId} standby ${epoch}` : `${nodeId} ${epoch}`
}

function isKnown(volume: SwarmVolume, listed: ListedCopy): boolean {
  const { nodeId, epoch, kind, volumeId } = listed
  const { operation, standbys, untidyNodeIds } = volume
  if (volume.copies.some((copy) => isSame(volume, copy, listed))) return true
  if (volumeId !== volume.id) return false
  if (kind === 'standby') {
    if (isLostEpoch(volume, epoch))
      return nodeId === volume.nodeId && volume.baseSnapshot === NEWEST_SNAPSHOT
    if (mayBeReplaced(volume, listed)) return false
    const holders = [volume, operation, ...standbys].map((each) => each?.nodeId)
    return [...holders, ...untidyNodeIds].includes(nodeId)
  }
  if (operation?.nodeId === nodeId && operation.epoch === epoch) return true
  return isOfHome(volume, listed)
}

/**
 * Returns whether a standby's snapshot may hold data that a restore or an import has replaced. A node
 * can fail before it reports a new snapshot. `replaced-copies.ts` then does not know that snapshot,
 * so it must be kept here, or the next copy would overwrite it.
 */
function mayBeReplaced(volume: SwarmVolume, { nodeId, epoch }: ListedCopy): boolean {
  const { operation, mirror, standbys, copies } = volume
  const standby = standbys.find((each) => each.nodeId === nodeId)
  const inUse = [volume.nodeId, operation?.nodeId, mirror?.link && mirror.nodeId]
  if (epoch >= volume.epoch || standby?.snapshot || inUse.includes(nodeId)) return false
  const source = copies.find((copy) => copy.epoch === epoch)
  // The managers forget the former home's copy when its node is removed.
  if (source === undefined) return standby !== undefined
  return source.reason !== 'moved' || source.untilMs === undefined
}

function isOfHome(volume: SwarmVolume, { nodeId, volumeId, epoch, kind }: ListedCopy): boolean {
  const former = kind === 'live' || volume.claim !== undefined ? volume.formerEpochs : []
  return (
    volume.id === volumeId && volume.nodeId === nodeId && [volume.epoch, ...former].includes(epoch)
  )
}

function isSame({ id }: SwarmVolume, copy: KeptCopy, listed: ListedCopy): boolean {
  if (copy.nodeId !== listed.nodeId) return false
  if (listed.volumeId !== id) return copy.key !== '' && copy.key === listed.key
  return listed.kind === 'standby' ? copy.snapshot !== '' : copy.epoch === listed.epoch
}

/** A copy that the managers drop here by mistake is found again when its node lists it. */
function isGone(
  view: View,
  volume: SwarmVolume,
  copy: KeptCopy,
  listed: readonly ListedCopy[],
): boolean {
  const { nodeId, epoch, snapshot, untilMs, isOfStandby, key } = copy
  if (listed.some((each) => isSame(volume, copy, each)) || !isNodeUp(view, nodeId)) return false
  if (snapshot !== '')
    return volume.failures.some(
      (each) => each.nodeId === nodeId && each.kind === 'promote' && each.count >= ATTEMPTS_MAX,
    )
  if (key !== '') return listsAllCopies(view.nodes.get(nodeId))
  const isJustMade = isOfStandby && !volume.seenCopies.includes(`${nodeId} ${epoch}`)
  const isChanging = untilMs !== undefined || isJustMade || volume.untidyNodeIds.includes(nodeId)
  return !isChanging && listsAllCopies(view.nodes.get(nodeId))
}
