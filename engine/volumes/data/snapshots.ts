/**
 * The read-only snapshots in a pool. Each is the subvolume `data` in a folder of its own. A folder
 * gets its name `VOLUME.EPOCH.TIME.JOB` only when the snapshot is complete and on the disk. No two
 * snapshots get the same name, so two nodes that have the same name have the same files.
 */
import { mkdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import { type Commands, listEntries, runCommand } from './commands.ts'
import { exists, type Pool, type Subvolume } from './pools.ts'

export type Snapshot = Subvolume & {
  readonly name: string
  readonly volumeId: string
  /** The epoch of the copy of which the snapshot was taken. */
  readonly epoch: number
  readonly takenMs: number
  readonly jobId: string
}

const NAME = /^([\w-]{1,64})\.(\d{1,16})\.(\d{1,16})\.([\w-]{1,64})$/

/** Returns the snapshot that has this name, or undefined if the text is no such name. */
export function findSnapshotNamed(pool: Pool, name: string): Snapshot | undefined {
  const [, volumeId, epoch, takenMs, jobId] = NAME.exec(name) ?? []
  if (volumeId === undefined || jobId === undefined) return undefined
  const path = getSnapshotPath(pool, name)
  return { pool, path, name, volumeId, epoch: Number(epoch), takenMs: Number(takenMs), jobId }
}

export function getSnapshotPath(pool: Pool, name: string): string {
  return join(pool.root, 'snapshots', name, 'data')
}

/** Returns the volume's complete snapshots in mounted pools, the newest first. */
export async function listSnapshots(
  pools: readonly Pool[],
  volumeId: string,
): Promise<readonly Snapshot[]> {
  const found: Snapshot[] = []
  for (const pool of pools)
    for (const name of await listEntries(join(pool.root, 'snapshots'))) {
      const snapshot = findSnapshotNamed(pool, name)
      if (snapshot?.volumeId === volumeId && (await exists(snapshot.path))) found.push(snapshot)
    }
  return found.sort((a, b) => b.epoch - a.epoch || b.takenMs - a.takenMs)
}

/** Takes a read-only snapshot of a copy, and returns its path. */
export async function takeSnapshot(host: Commands, of: Subvolume, name: string): Promise<string> {
  const nested = await runCommand(host, ['btrfs', 'subvolume', 'list', '-o', of.path])
  if (nested.trim() !== '')
    throw new SwarmError(
      'failed-precondition',
      `volume ${of.pool.name} contains the btrfs subvolume ${nested.trim().split('\n')[0]?.split('/').at(-1)}, which a snapshot would leave out: replace it with a folder`,
    )
  const path = getSnapshotPath(of.pool, name)
  await mkdir(dirname(path), { recursive: true, mode: 0o700 })
  await runCommand(host, ['btrfs', 'subvolume', 'snapshot', '-r', of.path, path])
  return path
}

/** Deletes the snapshots, complete or not, whose names `isMeant` accepts. */
export async function deleteSnapshots(
  host: Commands,
  pool: Pool,
  isMeant: (name: string) => boolean,
): Promise<void> {
  for (const name of await listEntries(join(pool.root, 'snapshots'))) {
    if (!isMeant(name)) continue
    const path = getSnapshotPath(pool, name)
    await deleteSubvolume(host, path)
    await rm(dirname(path), { recursive: true, force: true })
  }
}

export async function deleteSubvolume(host: Commands, path: string): Promise<void> {
  if (!(await exists(path))) return
  try {
    await runCommand(host, ['btrfs', 'subvolume', 'delete', path])
  } catch (error) {
    // btrfs refuses a subvolume that contains another one, but `rm` deletes both.
    await runCommand(host, ['rm', '-rf', path]).catch(() => Promise.reject(error))
  }
}
