/** Counts the volumes for which the managers store an object, so that no request adds too many. */
import { refusal } from '../../../lib/errors.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { listVolumeMounts } from '../../../rules/volume-mounts.ts'
import { type Change, listNewSpecs } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { mounterOf } from './homes.ts'

export const VOLUMES_MAX = 5_000
const ADDED_MAX = 2_000

/** A volume counts for each service that mounts it, and a name with a slot for each replica. */
export function countVolumes(spec: ServiceSpec | undefined): number {
  const slots = countSlots(spec)
  return listVolumeMounts(mounterOf({ id: 'service', spec }, 1))
    .filter(({ isMovable }) => isMovable)
    .reduce((sum, { isPerSlot }) => sum + (isPerSlot ? slots : 1), 0)
}

export function countSlots(spec: ServiceSpec | undefined): number {
  const mode = spec?.mode
  return mode?.kind === 'replicatedJob'
    ? mode.replicatedJob.totalCompletions
    : getMostReplicas(spec)
}

/** A swarm that is above the limit already may keep what it has. */
export function checkVolumeCounts(view: View, changes: readonly Change[]): void {
  let added = 0
  for (const [id, spec] of listNewSpecs(changes))
    added += countVolumes(spec) - countVolumes(view.services.get(id)?.spec)
  if (added <= 0) return
  const advice = 'use fewer replicas or volumes'
  if (added > ADDED_MAX)
    throw refusal(`one request may add at most ${ADDED_MAX} volumes, not ${added}: ${advice}`)
  const total = [...view.services.list()].reduce((sum, { spec }) => sum + countVolumes(spec), added)
  if (total > VOLUMES_MAX)
    throw refusal(
      `a swarm's services may have at most ${VOLUMES_MAX} volumes, not ${total}: ${advice}`,
    )
}
