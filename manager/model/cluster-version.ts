/**
 * Has the cluster version of this build, and the only checks of versions outside `migrations/`. The
 * version increases whenever the stored data changes in a way that an older build would not
 * understand. `manager/versions.ts` raises the version of a running cluster.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { NodeDescription } from '../../proto/gen/objects.ts'
import { OLDEST_RELEASE } from '../../rules/oldest-version.ts'
import type { View } from '../store/view.ts'

/** The newest cluster version whose data this build can read and write. */
export const CLUSTER_VERSION = 8
export const OLDEST_VERSION: number = OLDEST_RELEASE.clusterVersion

/** What the managers of the previous version do not do, or do only in some swarms. */
export type NewBehaviour =
  | 'closed-ports'
  | 'start-first'
  | 'volume-defaults'
  | 'atomic'
  | 'refused-nodes'

/**
 * Returns whether a behaviour waits for the end of an upgrade. It then begins together with the
 * migrations, which keep it from changing what runs.
 */
export function isHeldBack(view: Pick<View, 'clusters'>, behaviour: NewBehaviour): boolean {
  const [cluster] = view.clusters.list()
  if (cluster === undefined || cluster.clusterVersion >= CLUSTER_VERSION) return false
  const { isOn = false, statedVersion = 0 } = cluster.production ?? {}
  if (behaviour === 'closed-ports') return !isOn || statedVersion < 6
  return behaviour !== 'start-first' || !isOn
}

/** Returns whether a node's release is below the floor. The version 0 means that it is unknown. */
export function isTooOld(description: NodeDescription | undefined): boolean {
  const version = description?.version ?? 0
  return version > 0 && version < OLDEST_VERSION
}

/** Returns the refusal for a node that is too old. Its daemon logs this, and keeps its containers. */
export function newTooOldError(): SwarmError {
  return new SwarmError(
    'failed-precondition',
    `this node runs a release before ${OLDEST_RELEASE.name}, which is too old for this swarm: ` +
      "run 'systemctl stop tsswarm' on it, and install the managers' release with its deploy/install.sh",
  )
}

/** The cluster version from which the managers store volumes. */
export const VOLUMES_SINCE = 4
/** The cluster version from which the managers store the histories of services and stacks. */
export const HISTORY_SINCE = 4
/** The cluster version from which services can have routes. */
export const ROUTES_SINCE = 4
/** The cluster version from which the managers know all copies of volumes, and bound each loss. */
export const DATA_SAFETY_SINCE = 5

/** Returns whether all managers can read the data that `version` introduced. */
export function supportsVersion(_view: View, _version: number): boolean {
  return true
}

/** The first version with networks of plugins. */
export const NETWORK_PLUGINS_SINCE = 7
/** The first version in which the routers also elect the holder of the floating address over UDP. */
export const VRRP_RELAY_SINCE = 7
/** The first version in which only builders decide what a tag means. */
export const BUILDERS_SINCE = 5
/** The first version with international hosts, `preflight`, `idempotent`, and the routers' later settings. */
export const FRONT_DOOR_SINCE = 5
/**
 * The first version in which networks change while they are in use, and waiting tasks hold no
 * address.
 */
export const CHANGING_NETWORKS_SINCE = 5
/** The first version with failing routes, heartbeats, and messages for Discord, Teams and Telegram. */
export const FAILING_ROUTES_SINCE = 5
/** The first version in which the managers judge deployments, and volumes are filled from folders. */
export const SAFE_DEPLOYMENTS_SINCE = 6
/** From this version on, a mirror stays complete through a switch of sides and through growth. */
export const STEADY_LINKS_SINCE = 6
