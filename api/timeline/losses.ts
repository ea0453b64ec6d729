/**
 * Finds what going back would lose beyond the writes since its point. The user must accept each such
 * loss. `choice.ts` finds the volumes that lack the point.
 */
import { findObstacle, stateOf } from '../../manager/model/checkpoints/sets.ts'
import { isSetBack } from '../../manager/model/volumes/copies.ts'
import { isNodeUp, nameOfNodeId } from '../../manager/model/volumes/homes.ts'
import { Draft } from '../../manager/store/draft.ts'
import type { View } from '../../manager/store/view.ts'
import type { Checkpoint } from '../../proto/gen/checkpoints.ts'
import { emptyNodeStatus } from '../../proto/gen/objects.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import type { Loss } from '../../rules/data/accepted-losses.ts'
import { mayExpandTo } from '../../rules/volume-mounts.ts'
import { type Chosen, choosePoints, describePoint, type Supply, type Target } from './choice.ts'

/**
 * Chooses the points, and adds the losses that are due to nodes which are not up. A user who accepts
 * only those has not asked for volumes of different instants.
 */
export function chooseDespiteOutages(supply: Supply, target: Target): Chosen {
  const { view, volumes } = supply
  const unsaved = volumes.flatMap((volume) => findUnsavedLoss(view, volume) ?? [])
  const strict = choosePoints({ ...supply, accepted: [] }, target)
  const outages = [...listSkipped({ ...supply, accepted: [] }, target, strict), ...unsaved]
  const accepted = supply.accepted.filter((name) => !outages.some(({ volume }) => volume === name))
  const chosen = accepted.length === 0 ? strict : choosePoints({ ...supply, accepted }, target)
  const skipped = listSkipped({ ...supply, accepted }, target, chosen)
  const losing = unsaved.filter(({ volume }) =>
    chosen.choices.some((each) => each.volume.name === volume),
  )
  return { ...chosen, losses: [...chosen.losses, ...skipped, ...losing] }
}

/** Returns whether the home is there to save the data that the volume has now. */
export function canSave(view: View, volume: SwarmVolume): boolean {
  return isNodeUp(view, volume.nodeId) && !isSetBack(view, volume)
}

/** The data of a removed home was given up with that node. */
function findUnsavedLoss(view: View, volume: SwarmVolume): Loss | undefined {
  const { name, nodeId } = volume
  if (canSave(view, volume) || view.nodes.get(nodeId) === undefined) return undefined
  const text = `the present data of volume ${name} cannot be saved first, because ${findObstacle(view, volume)}`
  return { volume: name, text }
}

/** Returns the newer points that a time would select if all nodes were up. */
function listSkipped(supply: Supply, target: Target, { choices }: Chosen): readonly Loss[] {
  const { view } = supply
  if (target.kind !== 'time') return []
  const best = choosePoints({ ...supply, view: withAllUp(view) }, target).choices
  return best.flatMap(({ volume, point }) => {
    const { nodeIds, backupId } = point
    if (backupId !== '' || nodeIds.some((id) => isNodeUp(view, id))) return []
    const taken = choices.find((each) => each.volume === volume)?.point
    if (taken && !isOlder(taken, point)) return []
    const nodes = nodeIds.map((id) => nameOfNodeId(view, id)).join(' and ')
    const text = `volume ${volume.name} has a newer ${describePoint(point)} only on ${nodes}, which ${nodeIds.length === 1 ? 'is' : 'are'} not up, and would ${taken ? `go back to its ${describePoint(taken)}` : 'keep its present data'}`
    return { volume: volume.name, text }
  })
}

/** A backup in a repository has no cluster time. */
function isOlder(point: Checkpoint, other: Checkpoint): boolean {
  return point.takenMs > 0 ? point.takenMs < other.takenMs : point.asOfWallMs < other.asOfWallMs
}

function withAllUp(view: View): View {
  const draft = new Draft(view)
  for (const node of [...view.nodes.list()].filter(({ id }) => !isNodeUp(view, id))) {
    const status = { ...emptyNodeStatus, state: 'ready' } as const
    draft.apply([{ kind: 'update', table: 'nodes', object: { ...node, status } }])
  }
  return draft.view
}

/**
 * Returns the loss if a volume that existed at the point stays in the present. `services` are those of
 * the point's revision. A user who has turned the volume's checkpoints off has decided that already.
 */
export function findStayingLoss(
  volume: SwarmVolume,
  point: Checkpoint,
  services: readonly ServiceSpec[],
): Loss | undefined {
  const { name, settings } = volume
  const mounts = services.flatMap(({ task }) => task?.container?.mounts ?? [])
  const hasExisted =
    mounts.some(({ type, source }) => type === 'volume' && mayExpandTo(source, name)) ||
    stateOf(volume).points.some(({ asOfWallMs }) => asOfWallMs <= point.asOfWallMs)
  if (!hasExisted || settings?.checkpoints === false || settings?.perNode) return undefined
  const text = `volume ${name} cannot go back to the ${describePoint(point)}, and would keep its present data`
  return { volume: name, text }
}

/** Returns whether no service uses the volume, and nothing has replaced its data since the point. */
export function isIdleSince(volume: SwarmVolume, { takenMs }: Checkpoint): boolean {
  const changes = volume.outcomes.filter(({ kind }) => kind !== 'backup' && kind !== 'move')
  return (
    volume.users.length === 0 &&
    [...changes, ...stateOf(volume).outcomes].every(({ endedMs }) => endedMs < takenMs)
  )
}
