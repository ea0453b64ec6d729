/**
 * Converts the stored objects of older releases. The leader writes the result to the log when it
 * raises the cluster version, so all managers keep the same data. A restore converts a backup in the
 * same way. Each step reads the data as it was before any step ran.
 */

import type { Random } from '../../lib/random.ts'
import type { Change } from '../../manager/store/change.ts'
import type { View } from '../../manager/store/view.ts'
import type { Cluster } from '../../proto/gen/objects.ts'
import { migrateServices } from './services.ts'
import { migrateProduction, migrateVolumes } from './volumes.ts'

/** Returns the changes that bring the data to this version. The cluster's own change comes last. */
export function migrate(
  view: View,
  cluster: Cluster,
  version: number,
  random: Random,
): readonly Change[] {
  const object = {
    ...cluster,
    production: migrateProduction(cluster, random),
    clusterVersion: version,
  }
  return [
    ...migrateServices(view),
    ...migrateVolumes(view),
    { kind: 'update', table: 'clusters', object },
  ]
}
