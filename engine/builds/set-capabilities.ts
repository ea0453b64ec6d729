/**
 * Gives a file the capabilities that a client has sent for it. Node.js cannot write extended
 * attributes, so `tar` does it.
 */
import { createReadStream } from 'node:fs'
import { appendFile, chmod, rename, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { refusal } from '../../lib/errors.ts'
import { encodeEnd, encodeHeader, encodePaxEntry, padToBlocks } from '../../lib/io/tar-header.ts'
import { sandboxed } from '../runtime/sandbox.ts'
import { CAPABILITY_ATTRIBUTE, CAPABILITY_FLAGS, FILES_MS, type HostPrograms } from './context.ts'

/** Replaces the file with a copy that has the attribute `value`. `folder` holds temporary files. */
export async function setCapabilities(
  path: string,
  value: Uint8Array,
  { host, folder }: { readonly host: HostPrograms; readonly folder: string },
): Promise<void> {
  const { size, mode, atime, mtime } = await stat(path)
  const archive = join(folder, 'archive')
  const record = Buffer.concat([Buffer.from(`SCHILY.xattr.${CAPABILITY_ATTRIBUTE}=`), value])
  await writeFile(archive, [
    encodePaxEntry([record, Buffer.from(`size=${size}`)]),
    encodeHeader({ name: 'file' }),
  ])
  await writeFile(archive, createReadStream(path), { flag: 'a' })
  await appendFile(archive, Buffer.concat([Buffer.alloc(padToBlocks(size) - size), encodeEnd()]))
  const { exitCode, stderr } = await host.run(
    sandboxed(
      ['tar', '--extract', `--file=${archive}`, `--directory=${folder}`, ...CAPABILITY_FLAGS],
      { writes: [folder] },
    ),
    { timeoutMs: FILES_MS },
  )
  if (exitCode !== 0) throw refusal(`file capabilities could not be set: ${stderr.trim()}`)
  await rm(archive)
  await rename(join(folder, 'file'), path)
  await chmod(path, mode)
  await utimes(path, atime, mtime)
}
