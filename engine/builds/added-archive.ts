/** Finds out whether a source of ADD is an archive, and what it contains. `copy.ts` unpacks it. */

import { randomUUID } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { isCode, refusal } from '../../lib/errors.ts'
import { namesOf, PATH_LENGTH_MAX } from '../../lib/linux-paths.ts'
import { decompress } from '../files/compression.ts'
import { sandboxed } from '../runtime/sandbox.ts'
import { FILES_MS, type HostPrograms, isArchive } from './context.ts'
import { FILES_MAX, FileCount, PATHS_BYTES_MAX } from './file-count.ts'
import type { Entry, Source } from './sources.ts'

/** Writes a command's output to `$0`, and ends it just beyond the limits. A failure prints a word. */
const LIST_SCRIPT = `{ { "$@" || echo failed >&3; } | head -n ${FILES_MAX + 1} | head -c ${PATHS_BYTES_MAX + 1} >"$0"; } 3>&1`
/** Other work gets a turn after this many names. */
const NAMES_PER_TURN = 200

export type AddedArchive = {
  /** The path of a file that `tar` can read. */
  readonly path: string
  readonly names: ReadonlySet<Entry['name']>
}

/**
 * Returns undefined if the file is no tar archive, even if it is compressed. Throws if the archive
 * is damaged or has too many files, or if the node cannot decompress it. Temporary files are kept
 * in `folder`.
 */
export async function findArchive(
  { path, name }: Pick<Source, 'path' | 'name'>,
  host: HostPrograms,
  folder: string,
  isDecompressed = false,
): Promise<AddedArchive | undefined> {
  if (!(await isArchive(path))) return undefined
  const index = join(folder, randomUUID())
  const list = ['tar', '--list', `--file=${path}`, '--quoting-style=literal']
  const sandbox = { program: 'tar', reads: [path], writes: [folder] }
  const { exitCode, stdout, stderr } = await host.run(
    sandboxed(['sh', '-c', LIST_SCRIPT, index, ...list], sandbox),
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
  const lines = listed.split('\n')
  new FileCount(`the archive ${name}`).add(listed.length, lines.length - 1)
  if (exitCode !== 0 || stdout !== '')
    throw refusal(
      `the archive ${name} is damaged: ${stderr.trim().split('\n')[0]}: replace it, or use COPY to keep it packed`,
    )
  const names = new Set<string>()
  for (const [at, line] of lines.entries()) {
    if (at % NAMES_PER_TURN === 0) await setImmediate()
    // `tar` cannot unpack a longer name.
    if (line.length <= PATH_LENGTH_MAX) names.add(namesOf(line).join('/'))
  }
  return { path, names }
}
