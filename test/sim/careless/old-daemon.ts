/** Describes the parts of the released daemon (`released.ts`) that are no pure code. */
import type { FencedTask } from '../../../agent/agent.ts'
import { STOP_GRACE_MS } from '../../../lib/docker/defaults.ts'
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'

export const IS_OLD: boolean = CLUSTER_VERSION < 5
export const OLD_RETURN_MS = 60_000
const KEEPER_LAG_MS = 5_000

/** Returns when the keeper kills a task. The old agent tells only the time of its last contact. */
export function getKillBootMs(lease: FencedTask & { readonly contactBootMs?: number }): number {
  if (lease.contactBootMs === undefined) return lease.killBootMs
  const { disconnect, container } = lease.task.spec ?? {}
  const graceMs = container?.stopGraceMs ?? STOP_GRACE_MS
  return lease.contactBootMs + (disconnect?.stopAfterMs ?? 0) + KEEPER_LAG_MS + graceMs
}
