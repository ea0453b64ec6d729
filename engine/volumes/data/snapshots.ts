/**
 * The read-only snapshots in a pool. Each is the subvolume `data` in a folder of its own. A folder
 * gets its name `VOLUME.EPOCH.TIME.JOB` only when the snapshot is complete and on the disk. No two
 * snapshots get the same name, so two nodes that have the same name have the same files.
 */
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import { type Commands, eraseFolder, listEntries, runCommand } from '../commands.ts'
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
/** Marks a snapshot that the node has taken itself. Older versions leave no mark. */
const OWN = 'own'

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

export function nameSnapshot(
  copy: { readonly id: string; readonly epoch: number },
  takenMs: number,
  jobId: string,
): string {
  return `${copy.id}.${copy.epoch}.${takenMs}.${jobId}`
}

/** Returns the time for a new snapshot. It sorts after the others, even if the clock was set back. */
export function chooseTakenMs(earlier: readonly Snapshot[]): number {
  return Math.max(Date.now(), ...earlier.map(({ takenMs }) => takenMs + 1))
}

/** Sorts the newest first. */
export function compareSnapshots(a: Snapshot, b: Snapshot): number {
  return b.epoch - a.epoch || b.takenMs - a.takenMs
}

/** Returns the complete snapshots of one volume or of all in mounted pools, the newest first. */
export async function listSnapshots(
  pools: readonly Pool[],
  volumeId?: string,
): Promise<readonly Snapshot[]> {
  const found: Snapshot[] = []
  for (const pool of pools)
    for (const name of await listEntries(join(pool.root, 'snapshots'))) {
      const snapshot = findSnapshotNamed(pool, name)
      if (snapshot === undefined || (volumeId ?? snapshot.volumeId) !== snapshot.volumeId) continue
      if (await exists(snapshot.path)) found.push(snapshot)
    }
  return found.sort(compareSnapshots)
}

/** Takes a read-only snapshot of a copy, and returns its path. */
export async function takeSnapshot(host: Commands, of: Subvolume, name: string): Promise<string> {
  await runCommand(host, await prepareSnapshot(host, of, name))
  return getSnapshotPath(of.pool, name)
}

/** Returns the command that takes a read-only snapshot of a copy. */
export async function prepareSnapshot(
  host: Commands,
  of: Subvolume,
  name: string,
): Promise<readonly string[]> {
  const nested = await runCommand(host, ['btrfs', 'subvolume', 'list', '-o', of.path])
  if (nested.trim() !== '')
    throw new SwarmError(
      'failed-precondition',
      `volume ${of.pool.name} contains the btrfs subvolume ${nested.trim().split('\n')[0]?.split('/').at(-1)}, which a snapshot would leave out: replace it with a folder`,
    )
  const path = getSnapshotPath(of.pool, name)
  await mkdir(dirname(path), { recursive: true, mode: 0o700 })
  await writeFile(join(dirname(path), OWN), '')
  return ['btrfs', 'subvolume', 'snapshot', '-r', of.path, path]
}

export function isOwnSnapshot({ path }: Snapshot): Promise<boolean> {
  return exists(join(dirname(path), OWN))
}

/** Deletes the snapshots, complete or not, whose names `isMeant` accepts. Says if there were any. */
export async function deleteSnapshots(
  host: Commands,
  pool: Pool,
  isMeant: (name: string) => boolean,
): Promise<boolean> {
  let hasDeleted = false
  for (const name of await listEntries(join(pool.root, 'snapshots'))) {
    if (!isMeant(name)) continue
    const path = getSnapshotPath(pool, name)
    await deleteSubvolume(host, path)
    await rm(dirname(path), { recursive: true, force: true })
    hasDeleted = true
  }
  // This wakes btrfs's cleaner. Otherwise the room would stay taken for up to 30 s.
  if (hasDeleted && pool.image !== undefined)
    await runCommand(host, ['btrfs', 'filesystem', 'sync', pool.root])
  return hasDeleted
}

export async function dropSnapshots(host: Commands, snapshots: readonly Snapshot[]): Promise<void> {
  for (const { pool, name } of snapshots) await deleteSnapshots(host, pool, (each) => each === name)
}

export async function deleteSubvolume(host: Commands, path: string): Promise<void> {
  if (!(await exists(path))) return
  try {
    await runCommand(host, ['btrfs', 'subvolume', 'delete', path])
  } catch (error) {
    // btrfs refuses a subvolume that contains another one, but both can be deleted like folders.
    await eraseFolder(host, path, 'all').catch(() => Promise.reject(error))
  }
}
