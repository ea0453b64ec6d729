/**
 * Decides how many inodes the ext4 file system of a new block file gets. A growth adds inodes in the
 * same ratio, and `growth.ts` says when one is due.
 */
import { MIB } from '../../lib/amount.ts'

/** What a new file system must hold. `files` counts folders and links too, and is 0 if it is unknown. */
export type Contents = { readonly bytes: number; readonly files: number }
export type Layout = { readonly sizeBytes: number; readonly inodes: number }

export const NO_CONTENTS: Contents = { bytes: 0, files: 0 }
/** ext4 has at most one inode for each block, and a file with any data takes a whole one. */
export const BLOCK_BYTES = 4_096
/** The default of ext4 is one inode for this many bytes. */
export const BYTES_PER_INODE = 16_384
export const INODE_BYTES = 256
const SPARE_INODES = 1_024
/**
 * A new volume of 1 GiB gets an inode for each block, so a burst of small files lasts as long as one
 * of large files. A host in a container grows a volume by copying each file, which takes minutes.
 */
const WANTED_INODES_MIN = 262_144
/** The journal and the bitmaps leave at least this part to files and inodes. */
const USABLE_RATIO = 0.96

/** Returns the layout of a new file system. It is larger than asked only if it could not hold the files. */
export function planFileSystem(askedBytes: number, { bytes, files }: Contents): Layout {
  const neededBytes = files === 0 ? 0 : 1.25 * (files + SPARE_INODES) * BLOCK_BYTES
  const sizeBytes = Math.ceil(Math.max(askedBytes, neededBytes) / MIB) * MIB
  const least = Math.max(sizeBytes / getDefaultRatio(sizeBytes), files + SPARE_INODES)
  const wanted = Math.min(
    Math.max((2 * sizeBytes) / BYTES_PER_INODE, 3 * files, WANTED_INODES_MIN),
    sizeBytes / BLOCK_BYTES,
  )
  // Data that filled a file system of this size must fit again, so inodes take little of what is left.
  const spareBytes = USABLE_RATIO * sizeBytes - bytes - least * INODE_BYTES
  const more = Math.min(wanted - least, spareBytes / 4 / INODE_BYTES)
  return { sizeBytes, inodes: Math.floor(least + Math.max(0, more)) }
}

/** These are the defaults of mkfs.ext4, with which older versions have made each volume. */
function getDefaultRatio(sizeBytes: number): number {
  const tib = sizeBytes / MIB / MIB
  if (sizeBytes < 512 * MIB) return BLOCK_BYTES
  if (tib < 4) return BYTES_PER_INODE
  return (tib < 16 ? 2 : 4) * BYTES_PER_INODE
}
