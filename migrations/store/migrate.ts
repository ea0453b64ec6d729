/**
 * Converts the stored objects of older releases. The leader writes the result to the log when it
 * raises the cluster version, so all managers keep the same data. A backup is converted in the same
 * way when it is opened.
 *
 * A large swarm needs several log entries, and its leader can fail between them. The cluster's own
 * change is in the last entry, so the next leader starts again. Each step must therefore leave a
 * converted object as it is.
 */

import type { Random } from '../../lib/random.ts'
import { CLUSTER_VERSION } from '../../manager/model/cluster-version.ts'
import type { Change } from '../../manager/store/change.ts'
import { Draft } from '../../manager/store/draft.ts'
import type { View } from '../../manager/store/view.ts'
import { markPresentBuilders } from './builders.ts'
import { endDefaultLogs } from './destinations.ts'
import { migratePoints } from './points.ts'
import { addReasonCodes } from './reasons.ts'
import { migrateServices } from './services.ts'
import { migrateCluster, migrateVolumes } from './volumes.ts'

/** Each step converts the data of the versions below its number, and sees the earlier steps' work. */
const STEPS: readonly (readonly [number, (view: View, random: Random) => readonly Change[]])[] = [
  [5, markPresentBuilders],
  [8, addReasonCodes],
  [8, migrateServices],
  [8, migrateVolumes],
  [8, migratePoints],
  [8, endDefaultLogs],
]

/** Returns the changes that bring the data to this build's version, or none if it has that version. */
export function migrate(view: View, random: Random): readonly Change[] {
  const [cluster] = view.clusters.list()
  if (cluster === undefined || cluster.clusterVersion >= CLUSTER_VERSION) return []
  const draft = new Draft(view)
  for (const [version, step] of STEPS)
    if (cluster.clusterVersion < version) draft.apply(step(draft.view, random))
  const [stepped = cluster] = draft.view.clusters.list()
  const converted = cluster.clusterVersion < 8 ? migrateCluster(view, stepped) : stepped
  const object = { ...converted, clusterVersion: CLUSTER_VERSION }
  return [...draft.changes, { kind: 'update', table: 'clusters', object }]
}

/** Returns the changes that need not wait for the last manager, because the previous version reads them. */
export function migrateEarly(view: View): readonly Change[] {
  const [cluster] = view.clusters.list()
  if (cluster === undefined || cluster.clusterVersion >= 8) return []
  const draft = new Draft(view)
  for (const step of [addReasonCodes, migratePoints]) draft.apply(step(draft.view))
  return draft.changes
}
