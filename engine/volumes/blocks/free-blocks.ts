/** Gives the free blocks of an unused block file back to the disk. `BlockFiles.allocate` takes them again. */
import { type Commands, syncFolders } from '../commands.ts'
import { type BlockFile, isShared, readNote, writeNote } from './block-file.ts'
import { isSound, runCheck } from './file-system-check.ts'
import { serverOf } from './mirror-server.ts'

/**
 * The first run replays the journal, as a mount would. The second only reads, and proves that the
 * blocks which count as free are free. A damaged file system keeps them all, for its repair.
 */
const RUNS = [
  ['-p', '-E', 'journal_only'],
  ['-f', '-n'],
  ['-f', '-p', '-E', 'discard,no_optimize_extents'],
] as const

/** The caller must keep the file from being mounted meanwhile. */
export async function releaseFreeBlocks(
  host: Commands,
  file: BlockFile,
  signal: AbortSignal,
): Promise<void> {
  if ((await readNote(file, 'shrunk')) === 'done') return
  // These notes vouch for each block, and a catch-up relies on that.
  if ((await readNote(file, 'twin')) !== '' || (await readNote(file, 'merge')) !== '') return
  if ((await isShared(file)) || serverOf(file).isRunning || !(await isSound(file))) return
  await writeNote(file, 'shrunk', 'begun')
  for (const options of RUNS) {
    if (signal.aborted) return
    if ((await runCheck(host, file, options)) !== 0) break
  }
  await syncFolders(file.path)
  await writeNote(file, 'shrunk', 'done')
}
