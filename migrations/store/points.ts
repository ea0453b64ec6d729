/** Gives the points of release 1.0.0 their origin. That release knew a point's revision only by its time. */

import { isEqual } from '../../lib/equal.ts'
import { getOrigin } from '../../manager/model/checkpoints/origin.ts'
import { findRevisionAt } from '../../manager/model/checkpoints/revisions.ts'
import { listSet, stateOf, withState } from '../../manager/model/checkpoints/sets.ts'
import { listStackServices } from '../../manager/model/stacks.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import { type Checkpoint, emptyPointOrigin, type PointOrigin } from '../../proto/gen/checkpoints.ts'
import type { SwarmVolume } from '../../proto/gen/volumes.ts'
import { getSetKey } from '../../rules/data/checkpoints.ts'

export function migratePoints(view: View): readonly Change[] {
  return [...view.volumes.list()].flatMap((volume): readonly Change[] => {
    if (volume.checkpoints === undefined) return []
    const { points, round, deployedWallMs, deployedPointId } = volume.checkpoints
    const convert = (point: Checkpoint): Checkpoint =>
      point.origin ? point : { ...point, origin: findOrigin(view, volume, point) }
    const deployed = [...points, round?.point].find(
      (point) => point?.cause === 'deployment' && point.asOfWallMs === deployedWallMs,
    )
    const object = withState(volume, {
      points: points.map(convert),
      round: round?.point ? { ...round, point: convert(round.point) } : round,
      deployedPointId: deployed?.id ?? deployedPointId,
    })
    return isEqual(object, volume) ? [] : [{ kind: 'update', table: 'volumes', object }]
  })
}

function findOrigin(view: View, volume: SwarmVolume, { id, asOfWallMs }: Checkpoint): PointOrigin {
  const stack = getSetKey(volume)
  const volumeIds = listSet(view, stack)
    .filter((each) => stateOf(each).points.some((point) => point.id === id))
    .map((each) => each.id)
  const services = listStackServices(view, stack)
  const isOfPresent = services.every(({ history }) => (history[0]?.createdMs ?? 0) < asOfWallMs)
  const present = getOrigin(view, stack, volumeIds)
  if (isOfPresent && present.changesSum !== 0) return present
  const revision = findRevisionAt(view, stack, asOfWallMs)
  return { ...emptyPointOrigin, ...(revision && { stack, revision }), volumeIds }
}
