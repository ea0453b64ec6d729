/**
 * Lets volumes and images take the disk space of the kept logs (`engine/logs/kept`). Code that refuses
 * or deletes something for lack of room calls `makeRoom` first. A process has one state directory, so
 * the daemon names the logs once instead of passing them to each of these places.
 */
import { statfs } from 'node:fs/promises'

export type ExpendableFiles = {
  readonly bytes: number
  /** Deletes files while the disk is short of room, or has less than `freeBytes` free. */
  trim(freeBytes: number): Promise<void>
}

let expendable: { readonly folder: string; readonly files: ExpendableFiles } | undefined

export function setExpendableFiles(folder: string, files: ExpendableFiles): Disposable {
  expendable = { folder, files }
  return {
    [Symbol.dispose]: () => {
      expendable = undefined
    },
  }
}

/** Returns the bytes that `makeRoom` can free on the disk of `path`. */
export async function countExpendable(path: string): Promise<number> {
  if (expendable === undefined || expendable.files.bytes === 0) return 0
  const { folder, files } = expendable
  // The subvolumes of one btrfs have different device numbers, so the sizes are compared.
  const [own, other] = await Promise.all([statfs(folder), statfs(path)]).catch(() => [])
  return own !== undefined && own.type === other?.type && own.blocks === other.blocks
    ? files.bytes
    : 0
}

export async function makeRoom(path: string, freeBytes = 0): Promise<void> {
  if ((await countExpendable(path)) > 0) await expendable?.files.trim(freeBytes)
}
