/**
 * Describes services that share a network namespace, as `network_mode: service:NAME` asks. The
 * **lender** has the namespace, and each **borrower** names it as its only network. All of them mount
 * one empty volume, so they run on one node and move together.
 */
import { SHARED_NETWORK_LABEL } from '../../lib/docker/labels.ts'
import { findLenderName } from '../../lib/docker/network-options.ts'
import type { Mount, TaskSpec } from '../../proto/gen/specs.ts'

/** Returns the name of the service whose network the task uses. */
export function findLender(spec: TaskSpec | undefined): string | undefined {
  return findLenderName(spec?.networks[0]?.target ?? '')
}

export function isNetworkTie({ volumeLabels }: Mount): boolean {
  return volumeLabels.has(SHARED_NETWORK_LABEL)
}

export function sharesNetwork(spec: TaskSpec | undefined): boolean {
  return spec?.container?.mounts.some(isNetworkTie) === true
}
