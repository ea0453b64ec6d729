/** Lets the backups that stand in for one checkpoint form a set, so that they can share an instant too. */
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import { canFormSet, listPartners, newSetPart } from '../../model/backups/sets.ts'
import { stateOf } from '../../model/checkpoints/sets.ts'
import type { Moment } from '../step.ts'

/** `volumes` are those of one set of checkpoints, with the rounds that this change begins. */
export function joinStandIns(
  moment: Moment,
  volumes: readonly SwarmVolume[],
): readonly SwarmVolume[] {
  const { view } = moment
  const isBegun = (volume: SwarmVolume): boolean =>
    stateOf(volume).round?.step === 'backup' && !view.volumes.get(volume.id)?.operation
  const first = volumes.find(isBegun)
  if (first === undefined) return volumes
  const pointId = stateOf(first).round?.point?.id
  const ids = [first, ...listPartners(view, first, first.operation?.backup)].map(({ id }) => id)
  const members = volumes.filter((volume) => {
    const { round, points } = stateOf(volume)
    return [round?.point, ...points].some((point) => point?.id === pointId)
  })
  // A point counts as one instant only if the set has all of its volumes.
  const isWhole =
    members.length === ids.length && members.every((each) => isBegun(each) && ids.includes(each.id))
  if (!isWhole || !canFormSet(view, members)) return volumes
  const backupPart = newSetPart(moment, first, members)
  return volumes.map((volume) =>
    volume.operation && members.includes(volume)
      ? { ...volume, operation: { ...volume.operation, backupPart } }
      : volume,
  )
}
