/**
 * Lets old copies take only the room of their data. A block file or a pool reserves the volume's whole
 * size, so it releases its empty space when it is set aside, and reserves that again before it is used.
 */
import { stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { MIB } from '../../../lib/amount.ts'
import type { VolumeOrder } from '../../../proto/gen/volumes.ts'
import { readNote } from '../blocks/block-file.ts'
import { releaseFreeBlocks } from '../blocks/free-blocks.ts'
import { listEntries, measureLack, toTakenBytes } from '../commands.ts'
import type { Copies, CopiesOptions } from './copies.ts'
import { isShrunk } from './pools.ts'

type Forms = Pick<CopiesOptions, 'blocks' | 'pools'>

/** Each new value is a write of the managers, so a lack follows the disk in large steps. */
const LACK_STEP_BYTES = 256 * MIB

/** Shrinks the kept copies of the order's volume whose epochs pass `isOld`. A failure only costs room. */
export async function shrinkCopies(
  { host, blocks, pools, copies, log }: CopiesOptions & { readonly copies: Copies },
  { volumeId, name, baseEpoch }: VolumeOrder,
  isOld: (epoch: number) => boolean,
  signal: AbortSignal,
): Promise<void> {
  const warn = (error: unknown): void =>
    log.warn({ volume: name, error }, 'could not release the empty space of an old copy')
  // A mirror is about to catch up on its base, and needs that as it is.
  const folders = (await listEntries(copies.directory))
    .map((entry) =>
      entry.startsWith(`${volumeId}.`) ? Number(entry.slice(volumeId.length + 1)) : 0,
    )
    .filter((epoch) => epoch > 0 && epoch !== baseEpoch && isOld(epoch))
    .map((epoch) => copies.folderOf(volumeId, epoch))
  const paths: string[] = []
  for (const folder of folders) {
    paths.push((await pools.findSubvolume(folder))?.path ?? '')
    const file = await blocks.find(folder)
    if (file === undefined) continue
    await blocks
      .withMount(file, async (mount) => {
        if (!mount.isInUse && !(await mount.findBack())) await releaseFreeBlocks(host, file, signal)
      })
      .catch(warn)
  }
  for (const pool of paths.some(Boolean) ? await pools.list(name) : [])
    if (!signal.aborted) await pools.shrink(pool, paths).catch(warn)
}

/** Reserves the size of a copy again. Throws SwarmError `resource-exhausted` if the disk lacks the room. */
export async function reserveCopy({ blocks, pools }: Forms, folder: string): Promise<void> {
  const path = await findShrunkFile({ blocks, pools }, folder)
  if (path === undefined) return
  const [file, subvolume] = [await blocks.find(folder), await pools.findSubvolume(folder)]
  if (file !== undefined) await blocks.allocate(file, (await stat(path)).size)
  if (subvolume !== undefined) await pools.grow(subvolume.pool, 0)
}

/** Returns how much room the disk lacks for `reserveCopy`. */
export async function measureLackOf(forms: Forms, folder: string): Promise<number> {
  const path = await findShrunkFile(forms, folder)
  if (path === undefined) return 0
  const status = await stat(path)
  const bytes = await measureLack(dirname(path), status.size - toTakenBytes(status))
  return Math.ceil(bytes / LACK_STEP_BYTES) * LACK_STEP_BYTES
}

async function findShrunkFile(
  { blocks, pools }: Forms,
  folder: string,
): Promise<string | undefined> {
  const file = await blocks.find(folder)
  if (file !== undefined) return (await readNote(file, 'shrunk')) === '' ? undefined : file.path
  const pool = (await pools.findSubvolume(folder))?.pool
  return pool !== undefined && (await isShrunk(pool)) ? pool.image : undefined
}
