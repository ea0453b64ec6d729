/** Runs the short commands that manage copies of volumes, and makes changes to folders durable. */
import type { Stats } from 'node:fs'
import { lstat, open, readdir, rm, rmdir, statfs } from 'node:fs/promises'
import { formatDiskSize, MIB } from '../../lib/amount.ts'
import { HOUR_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import { ignoreMissing } from '../../lib/system-error.ts'
import { countExpendable, makeRoom } from '../runtime/expendable-files.ts'
import type { Host } from '../runtime/host.ts'
import { type Sandbox, sandboxed } from '../runtime/sandbox.ts'

export type Commands = Pick<Host, 'run'>
export type Space = { readonly freeBytes: number; readonly totalBytes: number }

/** A copy leaves this much room on the node's disk, because the Raft log may be there too. */
const RESERVE_BYTES = 128 * MIB
const ROOM_CHECK_MS = 100
const STAT_BLOCK_BYTES = 512

/** Returns the command's output. Throws a SwarmError if the command fails. */
export async function runCommand(
  host: Commands,
  argv: readonly string[],
  sandbox?: Sandbox,
): Promise<string> {
  const command = sandbox === undefined ? argv : sandboxed(argv, sandbox)
  // A sync or a deletion takes as long as the disk needs.
  const { exitCode, stdout, stderr } = await host.run(command, { timeoutMs: HOUR_MS })
  if (exitCode !== 0) throw newFailure(argv[0] ?? '', exitCode, stderr)
  return stdout
}

/** Returns the error for a program that failed. Its code is `resource-exhausted` for a full disk. */
export function newFailure(program: string, code: number, stderr: string): SwarmError {
  const lines = stderr.split('\n').filter((line) => line.trim() !== '')
  const full = lines.find((line) => /No space left|quota exceeded/i.test(line))
  if (full !== undefined)
    return new SwarmError(
      'resource-exhausted',
      `there is no space left for the volume: free up space on the node, or raise the volume's size (${full})`,
    )
  const reason = lines.slice(-3).join('; ') || `exit code ${code}`
  return new SwarmError('internal', `${program} failed: ${reason}`)
}

/** Writes everything that the file system of `path` still holds in memory to its disk. */
export async function syncFileSystem(host: Commands, path: string): Promise<void> {
  await runCommand(host, ['sync', '--file-system', path])
}

export async function syncFolders(...paths: readonly string[]): Promise<void> {
  for (const path of paths) {
    await using folder = await open(path, 'r')
    await folder.sync()
  }
}

export async function listEntries(folder: string): Promise<readonly string[]> {
  return (await readdir(folder).catch(ignoreMissing)) ?? []
}

/**
 * Deletes a folder with all of its files, if it exists. This fails on a file system or subvolume in the
 * folder, and leaves its files alone, unless the `reach` is `all`.
 */
export async function eraseFolder(
  host: Commands,
  path: string,
  reach: 'own' | 'all' = 'own',
): Promise<void> {
  const entry = await lstat(path).catch(ignoreMissing)
  if (!entry?.isDirectory()) return rm(path, { force: true })
  const limit = reach === 'own' ? ['-xdev'] : []
  const remove = (): Promise<void> => rmdir(path).catch(ignoreMissing)
  const argv = ['find', path, ...limit, '-ignore_readdir_race', '-mindepth', '1', '-delete']
  // The deletion of an earlier daemon may still run, and get there first.
  await runCommand(host, argv, { writes: [path] }).then(remove, (error: unknown) =>
    remove().catch(() => Promise.reject(error)),
  )
}

/** Returns the room that the files take on the disk. Files that vanish meanwhile do not count. */
export function measureDiskUse(host: Commands, folder: string): Promise<number> {
  return walk(host, folder, '--block-size=1')
}

/** Returns the room that one file takes on the disk. */
export function toTakenBytes({ blocks }: Pick<Stats, 'blocks'>): number {
  return blocks * STAT_BLOCK_BYTES
}

/** Returns the number of inodes that the files take. */
export function countFiles(host: Commands, folder: string): Promise<number> {
  return walk(host, folder, '--inodes')
}

async function walk(host: Commands, folder: string, unit: string): Promise<number> {
  const argv = ['du', '--summarize', '--one-file-system', unit, `${folder}/`]
  const command = sandboxed(argv, { live: folder })
  const { exitCode, stdout, stderr } = await host.run(command, { timeoutMs: HOUR_MS })
  if (exitCode > 1) throw newFailure('du', exitCode, stderr)
  return Number.parseInt(stdout, 10) || 0
}

export async function readSpace(path: string): Promise<Space> {
  const { bavail, blocks, bsize } = await statfs(path)
  return { freeBytes: bavail * bsize, totalBytes: blocks * bsize }
}

/** Both numbers are 0 on btrfs, which makes inodes as it needs them. */
export async function readInodes(
  path: string,
): Promise<Readonly<Record<'usedInodes' | 'capacityInodes', number>>> {
  const { files, ffree } = await statfs(path)
  return { usedInodes: files - ffree, capacityInodes: files }
}

/** Throws SwarmError `resource-exhausted` unless the disk of `path` has room for `bytes` more. */
export async function requireRoom(path: string, bytes: number, name: string): Promise<void> {
  await makeRoom(path, bytes + RESERVE_BYTES)
  const { freeBytes } = await readSpace(path)
  if (bytes + RESERVE_BYTES <= freeBytes) return
  throw new SwarmError(
    'resource-exhausted',
    `volume ${name} needs ${formatDiskSize(bytes + RESERVE_BYTES)} in ${path}, but only ${formatDiskSize(freeBytes)} are free: free up space on the node`,
  )
}

/** Returns how much more room `requireRoom` would need for these bytes. It frees nothing. */
export async function measureLack(path: string, bytes: number): Promise<number> {
  const freeBytes = (await readSpace(path)).freeBytes + (await countExpendable(path))
  return bytes > 0 ? Math.max(0, bytes + RESERVE_BYTES - freeBytes) : 0
}

/** Returns a signal that aborts with `reason` when the disk of `path` has only its reserve left. */
export function watchRoom(path: string, reason: Error): Disposable & { signal: AbortSignal } {
  const abort = new AbortController()
  const check = async (): Promise<void> => {
    await makeRoom(path)
    const space = await readSpace(path).catch(() => undefined)
    if (space !== undefined && space.freeBytes < RESERVE_BYTES) abort.abort(reason)
  }
  const timer = setInterval(check, ROOM_CHECK_MS)
  return { signal: abort.signal, [Symbol.dispose]: () => clearInterval(timer) }
}
