/** Finds out whether a repository would be lost together with this node. */
import { stat, statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { RepositoryPlace } from '../../../proto/gen/backups.ts'
import { findRepositoryKind } from '../../../rules/volume-settings.ts'

/** The kernel's numbers of file systems. Any other one, such as NFS or FUSE, counts as remote. */
const IN_MEMORY = { tmpfs: 0x01021994, ramfs: 0x858458f6 }
const ON_DISK = {
  ext: 0xef53,
  xfs: 0x58465342,
  btrfs: 0x9123683e,
  zfs: 0x2fc12fc1,
  f2fs: 0xf2f52010,
  overlay: 0x794c7630,
  fat: 0x4d44,
  exfat: 0x2011bab0,
}

/** `ownFolder` is a folder in the node's state directory. A missing repository counts as its parent. */
export async function readPlace(repository: string, ownFolder: string): Promise<RepositoryPlace> {
  if (findRepositoryKind(repository) !== 'folder') return 'remote'
  if (!(await stat(repository).catch(ignoreMissing)))
    return readPlace(dirname(repository), ownFolder)
  const [{ type }, { dev }, ...own] = await Promise.all([
    statfs(repository),
    stat(repository),
    stat(ownFolder),
    stat('/'),
  ])
  if (own.some((each) => each.dev === dev) || Object.values(IN_MEMORY).includes(type))
    return 'own-disk'
  return Object.values(ON_DISK).includes(type) ? 'other-disk' : 'remote'
}
