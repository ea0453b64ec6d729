/**
 * Says whether a move that nobody has asked for must wait for those that are under way. A node takes
 * part in one copy at a time, which spares its disk and counts its room once. Switches of sides and
 * the first mirrors of small volumes are the exceptions. A move gives up its turn while it waits for
 * a job or a disruption budget. `moves.ts` begins the moves.
 */
import { MIB } from '../../lib/amount.ts'
import type { Node } from '../../proto/gen/objects.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { getSizeBytes, wantsMirror } from '../../rules/volume-settings.ts'
import { nameOfNode } from '../model/node.ts'
import { switchesSides } from '../model/volumes/mirror-link.ts'
import { getAskedBytes } from '../model/volumes/size.ts'
import { findMissingTool, findUnfitness } from '../model/volumes/targets.ts'
import type { View } from '../store/view.ts'

/** The volumes that a node copies into block files at once have at most this number and this much data. */
const CONVERSIONS_MAX = 6
const CONVERTED_BYTES_MAX = 1_024 * MIB

/** Returns whether one of the nodes takes part in a move. */
export function isCrowded(view: View, nodeIds: readonly string[]): boolean {
  return listMoving(view, nodeIds).length > 0
}

/** Returns whether the volumes can move to the target only after other operations have ended. */
export function mustWait(view: View, volumes: readonly SwarmVolume[], target: Node): boolean {
  if (volumes.every((each) => switchesSides(each, target.id))) {
    const arriving = listArriving(view, target)
    return (
      arriving.length > 0 && findUnfitness(view, [...volumes, ...arriving], target) !== undefined
    )
  }
  const moving = listMoving(view, [target.id, ...volumes.map(({ nodeId }) => nodeId)])
  return moving.length > 0 && !canConvertTogether(view, [...volumes, ...moving], target)
}

/** Returns why the target has no place for the volumes, if a move that has given up its turn needs it. */
export function findTakenPlace(
  view: View,
  volumes: readonly SwarmVolume[],
  target: Node,
): string | undefined {
  const stalled = listArriving(view, target).filter(isStalled)
  const [first] = stalled
  if (first === undefined || volumes.every(({ nodeId }) => nodeId === target.id)) return undefined
  if (findUnfitness(view, [...volumes, ...stalled], target) === undefined) return undefined
  return `the tasks do not fit on ${nameOfNode(target)} beside those of volume ${first.name}, which waits to move there`
}

/** The tasks of these volumes hold nothing on the target yet. */
function listArriving(view: View, target: Node): readonly SwarmVolume[] {
  return listBusy(view).filter(
    ({ nodeId, operation }) => operation?.nodeId === target.id && nodeId !== target.id,
  )
}

/** A job or a disruption budget can hold a move up for long. */
function isStalled({ operation, hindrance }: SwarmVolume): boolean {
  return operation?.phase === 'preparing' && operation.isStepDone && hindrance !== ''
}

function canConvertTogether(view: View, volumes: readonly SwarmVolume[], home: Node): boolean {
  const isConversion = ({ nodeId, operation, settings, usage }: SwarmVolume): boolean =>
    nodeId === home.id &&
    (operation?.nodeId ?? nodeId) === nodeId &&
    wantsMirror(settings) &&
    Boolean(usage?.measuredWallMs)
  const usedBytes = volumes.reduce((sum, { usage }) => sum + (usage?.usedBytes ?? 0), 0)
  if (volumes.length > CONVERSIONS_MAX || usedBytes > CONVERTED_BYTES_MAX) return false
  if (!volumes.every(isConversion)) return false
  const neededBytes = volumes.reduce(
    (sum, each) => sum + (getAskedBytes(each) || getSizeBytes(each.settings)),
    0,
  )
  // A node that has reported no room finds out with one volume at a time.
  const hasRoom = (node: Node): boolean =>
    (node.description?.volumeSupport?.roomBytes ?? 0) >= neededBytes
  const canMirror = (node: Node): boolean =>
    node.id !== home.id && hasRoom(node) && findMissingTool(node, ['mirrors']) === undefined
  return hasRoom(home) && [...view.nodes.list()].some(canMirror)
}

function listMoving(view: View, nodeIds: readonly string[]): readonly SwarmVolume[] {
  return listBusy(view).filter((volume) => {
    const { nodeId, operation } = volume
    if (operation?.kind !== 'move' || isStalled(volume)) return false
    return nodeIds.includes(nodeId) || nodeIds.includes(operation.nodeId)
  })
}

function listBusy(view: View): readonly SwarmVolume[] {
  return ['preparing', 'stopping', 'finishing'].flatMap((phase) => [
    ...view.volumes.by('phase', phase),
  ])
}
