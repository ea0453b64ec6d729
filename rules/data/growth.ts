/** Decides the size of a volume that grows with its data (docs/production.md). */
import { MIB } from '../../lib/amount.ts'
import { BYTES_PER_INODE } from './inodes.ts'

const GIB = 1_024 * MIB
/** A volume keeps at least this much free, so that a program can write on while it grows. */
const FREE_BYTES_MIN = 700 * MIB
const FREE_INODES_MIN = 100_000
/** A new file system of 1 GiB needs less than this for its journal and its tables. */
const OVERHEAD_BYTES = 128 * MIB
/** A large volume needs no more free room than this to outlast a burst of writes. */
const FREE_BYTES_MAX = 10 * GIB
/** Each growth holds the writes of a mirrored volume, so a smaller one is not worth it. */
const STEP_BYTES_MIN = 256 * MIB

/** Returns the size of a new file system for this much data. */
export function getFirstBytes(usedBytes: number): number {
  const freeBytes = Math.min(2 * usedBytes, 2 * FREE_BYTES_MAX + usedBytes / 4)
  return Math.ceil((usedBytes + Math.max(freeBytes, FREE_BYTES_MIN + OVERHEAD_BYTES)) / GIB) * GIB
}

/** Returns whether a file system is due to grow. */
export function isFilling(capacityBytes: number, freeBytes: number): boolean {
  return freeBytes < Math.max(FREE_BYTES_MIN, Math.min(capacityBytes / 2, FREE_BYTES_MAX))
}

/** Returns whether a file system is due to grow because of its many files. btrfs has no fixed number. */
export function lacksInodes(capacityInodes: number, freeInodes: number): boolean {
  const least = Math.min(0.75 * capacityInodes, FREE_INODES_MIN)
  return (
    freeInodes < Math.max(least, Math.min(capacityInodes / 2, FREE_BYTES_MAX / BYTES_PER_INODE))
  )
}

/** Returns how much a file system grows. It leaves half of the room to others, and may return 0. */
export function getGrowthBytes(capacityBytes: number, roomBytes: number): number {
  const wanted = Math.min(capacityBytes, Math.max(2 * FREE_BYTES_MAX, capacityBytes / 4))
  return Math.floor(Math.min(wanted, roomBytes / 2) / STEP_BYTES_MIN) * STEP_BYTES_MIN
}

/**
 * Returns the room that a node reports for volumes. It spares a part of the disk, and is never more
 * than there is. Each new value is a write of the managers, so it follows the disk in large steps.
 */
export function getRoomBytes(
  { freeBytes, totalBytes }: { readonly freeBytes: number; readonly totalBytes: number },
  reportedBytes: number | undefined,
): number {
  const roomBytes = Math.max(0, freeBytes - Math.max(GIB, totalBytes / 20))
  const isClose =
    reportedBytes !== undefined &&
    reportedBytes <= roomBytes &&
    roomBytes <= 1.5 * reportedBytes + STEP_BYTES_MIN
  return isClose ? reportedBytes : Math.floor((0.8 * roomBytes) / MIB) * MIB
}
