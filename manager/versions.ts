/**
 * Raises the cluster version (`Cluster.clusterVersion`), which is the format of the stored data. It
 * never decreases, and a manager whose software is older than it cannot join or start.
 */

import { SwarmError } from '../lib/errors.ts'
import { migrate, migrateEarly } from '../migrations/store/migrate.ts'
import { CLUSTER_VERSION, isTooOld } from './model/cluster-version.ts'
import type { Outcome, Round } from './store/round.ts'
import type { View } from './store/view.ts'

/**
 * Runs the migrations once every manager reports this build's version. A node that is being promoted
 * counts, because it could not join afterwards.
 *
 * A manager that is too old does not count. So the data of a stopped swarm is converted before any
 * control loop reads it, and such a manager ends with the advice to upgrade it if it still runs.
 */
export function reconcileVersions({ view, changed, random }: Round): Outcome {
  const isAgreed = [...view.nodes.by('manager', 'manager')].every(
    ({ description }) => isTooOld(description) || (description?.version ?? 0) >= CLUSTER_VERSION,
  )
  if (isAgreed) return { changes: migrate(view, random), nextMs: undefined }
  return { changes: changed.all ? migrateEarly(view) : [], nextMs: undefined }
}

/**
 * Throws if the node's software is too old to be a manager in this cluster. A node that has not
 * reported its version yet is accepted.
 */
export function refuseOldVersion(view: View, nodeId: string): void {
  const [cluster] = view.clusters.list()
  const version = view.nodes.get(nodeId)?.description?.version
  if (cluster === undefined || version === undefined || version === 0) return
  if (version < cluster.clusterVersion)
    throw new SwarmError(
      'failed-precondition',
      `node ${nodeId} supports version ${version}, but the cluster needs version ${cluster.clusterVersion}: upgrade it first`,
    )
}

/**
 * Checks whether a manager running software `version` can read this cluster's data. After a
 * downgrade, the software may be too old. Returns an error message in that case, and undefined
 * otherwise.
 */
export function findDowngrade(view: View, version: number = CLUSTER_VERSION): string | undefined {
  const [cluster] = view.clusters.list()
  if (cluster === undefined || cluster.clusterVersion <= version) return undefined
  return (
    `this program supports version ${version}, but the cluster needs version ${cluster.clusterVersion}: ` +
    'upgrade it, because a manager cannot be downgraded after all managers were upgraded'
  )
}
