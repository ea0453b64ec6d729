/**
 * Estimates the memory that a host needs beside its containers. `machine add` and plans compare it
 * with what the host has. The amounts are rounded up from `bench/small`.
 */
import { MIB } from '../../lib/amount.ts'

/** Linux with its services, the daemon, the keeper, containerd and HAProxy. */
export const BASE_BYTES: number = 350 * MIB
/** The backups that run at the same time. */
const BACKUP_BYTES = 250 * MIB
/** The storage daemons of a volume at its home or at its mirror. */
const MIRROR_BYTES = 15 * MIB
/** containerd's shim. */
const TASK_BYTES = 5 * MIB

/** A server that is sold with 1 GB has more than this, also with memory set aside for crash dumps. */
export const ADVISED_BYTES: number = 768 * MIB

/** The files that hold the limit of a whole host, below the root of cgroup v2 and v1. */
export const LIMIT_FILES: readonly string[] = ['memory.max', 'memory/memory.limit_in_bytes']

export type HostWork = {
  readonly tasks: number
  /** The volumes with a mirror that have one of their two copies on the host. */
  readonly mirrored: number
  readonly makesBackups: boolean
}

export function estimateOwnBytes({ tasks, mirrored, makesBackups }: HostWork): number {
  return (
    BASE_BYTES + tasks * TASK_BYTES + mirrored * MIRROR_BYTES + (makesBackups ? BACKUP_BYTES : 0)
  )
}
