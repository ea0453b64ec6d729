/** Writes a backup to a file that only its owner can read, and that is either whole or not there. */
import { randomUUID } from 'node:crypto'
import { statSync } from 'node:fs'
import { open, rename, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { syncFolder } from '../../lib/io/safe-file.ts'
import { describeReadError } from '../../lib/text-file.ts'
import { usageError } from '../usage-error.ts'

/** An existing file is replaced only when the new one is on the disk. */
export async function saveFile(path: string, data: AsyncIterable<Uint8Array>): Promise<void> {
  if (statSync(path, { throwIfNoEntry: false })?.isFile() === false)
    throw usageError(`${path} is not a regular file: name the file for the backup`)
  const partial = `${path}.${randomUUID().slice(0, 8)}.partial`
  const file = await open(partial, 'wx', 0o600).catch((cause: unknown) => {
    throw usageError(`${path} cannot be written: ${describeReadError(cause)}`)
  })
  try {
    await writeFile(file, data)
    await file.sync()
    await rename(partial, path)
    syncFolder(dirname(path))
  } finally {
    await file.close()
    await rm(partial, { force: true })
  }
}
