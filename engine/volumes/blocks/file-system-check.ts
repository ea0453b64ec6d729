/** Notices errors in the ext4 file system of a block file, and repairs it with `e2fsck`. */
import { open, realpath } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { DAY_MS, SECOND_MS } from '../../../lib/clock.ts'
import { readText } from '../../../lib/io/read-text.ts'
import { sandboxed } from '../../runtime/sandbox.ts'
import { type Commands, listEntries, syncFolders } from '../commands.ts'
import type { BlockFile } from './block-file.ts'
import { DirectFile } from './direct-file.ts'
import { SECTOR_BYTES } from './monitor.ts'

/** The field `s_state` of the superblock, and its bit for errors. */
const STATE = { offset: 1_024 + 0x3a, hasErrors: 2 }
const MAGIC = { offset: 1_024 + 0x38, value: 0xef53 }
/** The two halves of the superblock's count of blocks. */
const BLOCKS = { low: 1_024 + 0x4, high: 1_024 + 0x150 }
/** The name of an undo file begins with its time. */
const UNDO = '.e2undo'
const WARNED_MS = 7 * DAY_MS

/** Returns when the mounted file system last met an error, or 0. `device` is its folder in /sys. */
export async function readErrorWallMs(device: string): Promise<number> {
  const name = basename(await realpath(device).catch(() => ''))
  return Number(readText(`/sys/fs/ext4/${name}/last_error_time`)) * SECOND_MS
}

/** Returns the size of the mounted file system. The kernel answers this from its memory. */
export async function readFileSystemBytes(device: string): Promise<number> {
  await using handle = await open(`/dev/${basename(await realpath(device))}`)
  const { buffer } = await handle.read(Buffer.alloc(SECTOR_BYTES), 0, SECTOR_BYTES, 0)
  return (
    (buffer.readUInt32LE(BLOCKS.low) + buffer.readUInt32LE(BLOCKS.high) * 2 ** 32) * SECTOR_BYTES
  )
}

/** Returns whether an unused file needs a repair. It first waits for one that an earlier daemon has begun. */
export async function hasErrors(host: Commands, file: BlockFile): Promise<boolean> {
  if ((await listUndoFiles(file)).length > 0) await awaitCheck(host, file)
  return isMarked(await readHead(file))
}

/** Returns whether an unused file has a file system without known errors. A rewind hides it meanwhile. */
export async function isSound(file: BlockFile): Promise<boolean> {
  const head = await readHead(file)
  return head.readUInt16LE(MAGIC.offset) === MAGIC.value && !isMarked(head)
}

/** Waits for an `e2fsck` that an earlier daemon has begun. */
export async function awaitCheck(host: Commands, { folder }: BlockFile): Promise<void> {
  await host.run(['flock', folder, 'true'], { timeoutMs: DAY_MS })
}

/** Runs `e2fsck` on an unused file. Returns the exit code. */
export async function runCheck(
  host: Commands,
  { folder, path }: BlockFile,
  options: readonly string[],
): Promise<number> {
  // The page cache may be behind the storage daemons.
  await host.run(['dd', `if=${path}`, 'iflag=nocache', 'count=0'])
  const argv = sandboxed(['e2fsck', ...options, path], { writes: [folder] })
  return (await host.run(['flock', folder, ...argv], { timeoutMs: DAY_MS })).exitCode
}

/** Repairs an unused file. The former blocks stay in an undo file. Returns the exit code. */
export async function repair(host: Commands, file: BlockFile): Promise<number> {
  const undo = join(file.folder, `${Date.now()}${UNDO}`)
  const exitCode = await runCheck(host, file, ['-f', '-y', '-z', undo])
  await syncFolders(file.path)
  return exitCode
}

/** Returns a warning for a week after a repair. */
export async function describeRepair(file: BlockFile): Promise<string | undefined> {
  const last = (await listUndoFiles(file)).at(-1)
  const wallMs = Number.parseInt(last ?? '0', 10)
  if (last === undefined || Date.now() > wallMs + WARNED_MS) return undefined
  return `the file system of volume ${file.name} had errors, and e2fsck ran on it at ${new Date(wallMs).toISOString()}: check the data, look for files in ${join(file.root, 'lost+found')}, and then delete ${join(file.folder, last)}`
}

async function readHead({ path }: BlockFile): Promise<Buffer> {
  await using image = await DirectFile.open(path, 'read')
  return Buffer.from(await image.read(0, SECTOR_BYTES))
}

function isMarked(head: Buffer): boolean {
  return (head.readUInt16LE(STATE.offset) & STATE.hasErrors) !== 0
}

async function listUndoFiles({ folder }: BlockFile): Promise<readonly string[]> {
  return (await listEntries(folder)).filter((name) => name.endsWith(UNDO)).toSorted()
}
