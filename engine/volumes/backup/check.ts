/** Checks that a repository is whole, and that a backup in it can be restored. */
import { statfs } from 'node:fs/promises'
import { basename } from 'node:path'
import { Writable } from 'node:stream'
import { formatBytes } from '../../../lib/amount.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { JobOptions } from '../../runtime/volume-data.ts'
import type { Snapshot } from './listing.ts'
import { whileLocked } from './locks.ts'
import type { Repository } from './repository.ts'
import { hasSpareRoom, keepsHoles, readContents, restoreInto } from './restore.ts'

/** Throws if the repository lacks a part of any backup. */
export async function checkRepository(repository: Repository, signal: AbortSignal): Promise<void> {
  try {
    // The lock of a check would keep all nodes from making backups.
    await repository.run(['check', '--no-lock'])
  } catch {
    // Without the lock, the work of another node can look like damage.
    await whileLocked(() => repository.runUnlocking(['check']), signal)
  }
}

/** Restores the backup into the empty `folder`. If room is short, it only reads all of the data. */
export async function tryRestore(
  programs: Programs,
  repository: Repository,
  { id, path, folder }: Snapshot & { readonly folder: string },
  options: JobOptions,
): Promise<void> {
  const { bytes: totalBytes } = await readContents(repository, id)
  if (await hasSpareRoom(folder, totalBytes))
    return restoreInto(programs, repository, { id, folder, totalBytes }, options)
  const { blocks, bsize } = await statfs(folder)
  if (!keepsHoles(repository) && totalBytes > blocks * bsize)
    throw new SwarmError(
      'resource-exhausted',
      `a restore would write ${formatBytes(totalBytes)}, which is more than the node's disk holds: if the files are sparse, install restic 0.15 or later`,
    )
  await repository.copy(['dump', '--no-lock', id, `/${basename(path)}`], newSink())
}

/** Returns a stream that drops its input. restic verifies all data that it reads. */
export function newSink(): Writable {
  return new Writable({ write: (_data, _encoding, done) => done() })
}
