/** Finds out whether a source of ADD is an archive, and what it contains. `copy.ts` unpacks it. */

import { randomUUID } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { isCode, refusal } from '../../lib/errors.ts'
import { namesOf } from '../../lib/linux-paths.ts'
import { decompress } from '../files/compression.ts'
import { sandboxed } from '../runtime/sandbox.ts'
import { FILES_MS, type HostPrograms, isArchive } from './context.ts'
import type { Entry, Source } from './sources.ts'

export type AddedArchive = {
  /** The path of a file that `tar` can read. */
  readonly path: string
  readonly names: ReadonlySet<Entry['name']>
}

/**
 * Returns undefined if the file is no tar archive, even if it is compressed. Throws if the archive
 * is damaged, or if the node cannot decompress it. Temporary files are kept in `folder`.
 */
export async function findArchive(
  { path, name }: Pick<Source, 'path' | 'name'>,
  host: HostPrograms,
  folder: string,
  isDecompressed = false,
): Promise<AddedArchive | undefined> {
  if (!(await isArchive(path))) return undefined
  const index = join(folder, randomUUID())
  const { exitCode, stderr } = await host.run(
    sandboxed(
      ['tar', '--list', `--file=${path}`, `--index-file=${index}`, '--quoting-style=literal'],
      { reads: [path], writes: [folder] },
    ),
    { timeoutMs: FILES_MS },
  )
  // The node lacks the program for this format. `decompress` needs none for zstd, and names the
  // missing package for the other formats. It runs once, because a file can decompress to itself.
  if (!isDecompressed && stderr.includes('Cannot exec')) {
    const plain = `${index}.tar`
    try {
      const { signal } = new AbortController()
      if (await decompress(path, plain, { host, signal }))
        return await findArchive({ path: plain, name }, host, folder, true)
    } catch (error) {
      if (!isCode(error, 'invalid-argument')) throw error
    }
  }
  const listed = await readFile(index, 'latin1')
  // `tar` reports no error for a compressed file that is shorter than one header.
  if (listed === '' || stderr.includes('does not look like a tar archive')) return undefined
  if (exitCode !== 0)
    throw refusal(
      `the archive ${name} is damaged: ${stderr.trim().split('\n')[0]}: replace it, or use COPY to keep it packed`,
    )
  return { path, names: new Set(listed.split('\n').map((line) => namesOf(line).join('/'))) }
}
