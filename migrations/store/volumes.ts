/** Writes into the volumes of an older release what they had by default. */
import type { Random } from '../../lib/random.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import type { Cluster } from '../../proto/gen/objects.ts'

export function migrateVolumes(_view: View): readonly Change[] {
  return []
}

export function migrateProduction(cluster: Cluster, _random: Random): Cluster['production'] {
  return cluster.production
}
