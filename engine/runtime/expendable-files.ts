/**
 * Lets volumes and images take the disk space of the kept logs (`engine/logs/kept`) and of checkpoints.
 * Code that refuses or deletes something for lack of room calls `makeRoom` first. A process has one
 * state directory, so the daemon names these files once instead of passing them to each such place.
 */
import { statfs } from 'node:fs/promises'

export type ExpendableFiles = {
  readonly bytes: number
  /** Deletes files while the disk is short of room, or has less than `freeBytes` free. */
  trim(freeBytes: number): Promise<void>
}

const known = new Set<{ readonly folder: string; readonly files: ExpendableFiles }>()

export function addExpendableFiles(folder: string, files: ExpendableFiles): Disposable {
  const entry = { folder, files }
  known.add(entry)
  return { [Symbol.dispose]: () => void known.delete(entry) }
}

/** Returns the bytes that `makeRoom` can free on the disk of `path`. */
export async function countExpendable(path: string): Promise<number> {
  return (await listOnDisk(path)).reduce((sum, { bytes }) => sum + bytes, 0)
}

export async function makeRoom(path: string, freeBytes = 0): Promise<void> {
  for (const files of await listOnDisk(path)) await files.trim(freeBytes)
}

async function listOnDisk(path: string): Promise<readonly ExpendableFiles[]> {
  const found: ExpendableFiles[] = []
  for (const { folder, files } of known) {
    if (files.bytes === 0) continue
    // The subvolumes of one btrfs have different device numbers, so the sizes are compared.
    const [own, other] = await Promise.all([statfs(folder), statfs(path)]).catch(() => [])
    if (own !== undefined && own.type === other?.type && own.blocks === other.blocks)
      found.push(files)
  }
  return found
}
