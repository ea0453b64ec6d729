/**
 * Detects full disks. It recognises out-of-space errors and checks whether there is enough room for
 * a new task.
 */
import { statfs } from 'node:fs/promises'
import { systemCodeOf } from '../../lib/system-error.ts'

const FREE_BYTES_MIN: number = 16 * 1024 * 1024
const FREE_FILES_MIN = 100

/** Returns whether the error means that a disk is full or a quota is exceeded. */
export function isNoSpace(error: unknown): boolean {
  const code = systemCodeOf(error)
  return code === 'ENOSPC' || code === 'EDQUOT'
}

/**
 * Whether the disk that holds `folder` is too full to store the state, logs and files of another
 * task.
 */
export async function isDiskFull(folder: string): Promise<boolean> {
  const { bavail, bsize, files, ffree } = await statfs(folder)
  // Check the free inodes only if the file system has an inode limit. Those without one report a
  // total of 0.
  return bavail * bsize < FREE_BYTES_MIN || (files > 0 && ffree < FREE_FILES_MIN)
}
