/** Reads and writes the archives of `load`, `import`, `save` and `export` on this machine. */
import { accessSync, constants, createReadStream, statSync } from 'node:fs'
import { rename, rm, writeFile } from 'node:fs/promises'
import { describeReadError } from '../../lib/text-file.ts'
import type { Call, Query } from '../client.ts'
import type { FlagSpec, Invocation } from '../command.ts'
import { usageError } from '../usage-error.ts'

export const OUTPUT_FLAG: FlagSpec = {
  flags: '-o, --output <FILE>',
  help: 'Write the archive to a file instead of standard output',
}

export const ARCHIVE_UPLOAD: Call = {
  method: 'POST',
  headers: { 'Content-Type': 'application/x-tar' },
}

/** Returns the bytes of a file. Throws a usage error at once if the file cannot be read. */
export function openArchive(path: string): AsyncIterable<Uint8Array> {
  try {
    accessSync(path, constants.R_OK)
  } catch (cause) {
    throw usageError(`${path} cannot be read: ${describeReadError(cause)}`)
  }
  if (statSync(path).isDirectory()) throw usageError(`${path} cannot be read: it is a folder`)
  return createReadStream(path)
}

/** Downloads the archive at an API path to the file in `--output`, or to standard output. */
export async function downloadArchive(
  { flags, world, client }: Invocation,
  from: string,
  query: Query = {},
): Promise<void> {
  const path = flags.text('output')
  if (path === undefined && world.columns !== undefined)
    throw usageError('specify the archive with --output, or redirect standard output')
  const archive = client.stream(from, { query })
  if (path === undefined) for await (const data of archive) await world.writeBytes('stdout', data)
  else await writeAtomically(path, archive)
}

/** Writes a file atomically: if the data stream fails, an existing file stays unchanged. */
export async function writeAtomically(
  path: string,
  data: AsyncIterable<Uint8Array>,
): Promise<void> {
  // Write directly to a device or pipe. The rename below would replace it with a file.
  if (statSync(path, { throwIfNoEntry: false })?.isFile() === false) return writeFile(path, data)
  const partial = `${path}.partial`
  try {
    await writeFile(partial, data)
    await rename(partial, path)
  } finally {
    await rm(partial, { force: true })
  }
}
