/**
 * Has the cluster version of this build, and the only checks of versions outside `migrations/`. The
 * version increases whenever the stored data changes in a way that an older build would not
 * understand. `manager/versions.ts` raises the version of a running cluster.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { Node, NodeDescription } from '../../proto/gen/objects.ts'
import { OLDEST_RELEASE } from '../../rules/oldest-version.ts'
import type { View } from '../store/view.ts'

/** The newest cluster version whose data this build can read and write. */
export const CLUSTER_VERSION = 8
export const OLDEST_VERSION: number = OLDEST_RELEASE.clusterVersion

/** What the managers of the previous version do not do, or do only in some swarms. */
export type NewBehaviour =
  | 'closed-ports'
  | 'private-ports'
  | 'token-domains'
  | 'rewind-trials'
  | 'backup-sets'
  | 'start-first'
  | 'volume-defaults'
  | 'atomic'
  | 'refused-nodes'
  | 'kept-mounts'
  | 'private-copies'
  | 'former-values'
  | 'task-shares'
  | 'lasting-hostnames'
  | 'health-grace'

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

/** Returns whether a node's ports stay open. Its release would cut off its standalone containers too. */
export function keepsOpenPorts(node: Node | undefined): boolean {
  return node?.hadOpenPorts === true && (node.description?.version ?? 0) < CLUSTER_VERSION
}

/** Returns whether a node closes private ports to the internet. One without a description runs nothing. */
export function closesPrivatePorts({ description }: Node): boolean {
  return description === undefined || description.version >= CLUSTER_VERSION
}

/** Returns whether a node can check a checkpoint while tasks use its volume. */
export function checksEarly(node: Node | undefined): boolean {
  return (node?.description?.version ?? 0) >= CLUSTER_VERSION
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
