/**
 * Takes the blocks that a mirror lacks. If its file is a whole copy, they go to a log beside it, so
 * that the copy stays promotable. `mirror-server.ts` applies the log once it is complete.
 */
import { open, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing } from '../../../lib/system-error.ts'
import type { BlockFile } from './block-file.ts'
import { DirectFile } from './direct-file.ts'

export type Repairs = Pick<DirectFile, 'write' | 'sync' | typeof Symbol.asyncDispose>

/** Each record has the offset and the length of its data as two doubles, and then the data. */
const HEAD_BYTES = 16

export async function openRepairs(file: BlockFile, isWhole: boolean): Promise<Repairs> {
  if (!isWhole) return DirectFile.open(file.path, 'write')
  const log = await open(logOf(file), 'w', 0o600)
  return {
    async write(offset, data) {
      const head = Buffer.alloc(HEAD_BYTES)
      head.writeDoubleBE(offset, 0)
      head.writeDoubleBE(data.length, HEAD_BYTES / 2)
      await log.writeFile(Buffer.concat([head, data]))
    },
    sync: () => log.sync(),
    [Symbol.asyncDispose]: () => log.close(),
  }
}

/** Writes the log into the file. It can be repeated after a crash. */
export async function applyRepairs(file: BlockFile): Promise<void> {
  await using log = await open(logOf(file)).catch(ignoreMissing)
  if (log === undefined) return
  await using image = await DirectFile.open(file.path, 'write')
  const read = async (length: number): Promise<Buffer> => {
    const { buffer, bytesRead } = await log.read(Buffer.allocUnsafe(length), 0, length)
    if (bytesRead < length) throw new Error(`${logOf(file)} ends too early`)
    return buffer
  }
  for (let left = (await log.stat()).size; left > 0;) {
    const head = await read(HEAD_BYTES)
    const data = await read(head.readDoubleBE(HEAD_BYTES / 2))
    await image.write(head.readDoubleBE(0), data)
    left -= HEAD_BYTES + data.length
  }
  await image.sync()
}

export async function measureRepairs(file: BlockFile): Promise<number> {
  return (await stat(logOf(file)).catch(ignoreMissing))?.size ?? 0
}

export function dropRepairs(file: BlockFile): Promise<void> {
  return rm(logOf(file), { force: true })
}

function logOf({ folder }: BlockFile): string {
  return join(folder, 'repairs')
}
