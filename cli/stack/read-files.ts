/**
 * Reads a Compose project's files for `lib/compose`. Each file is read only once. A file that
 * exceeds the size limit is refused without being read in full.
 */
import { closeSync, fstatSync, openSync, readSync } from 'node:fs'
import { FILE_BYTES_MAX } from '../../lib/compose/budget.ts'
import type { FileReader } from '../../lib/compose/read-file.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'

const MISSING = ['ENOENT', 'ENOTDIR', 'EISDIR']

/**
 * Returns a function that reads files. For the path `-`, it returns the content of standard input.
 */
export function newFileReader(stdin: Uint8Array | undefined): FileReader {
  const known = new Map<string, Uint8Array | undefined>([['-', stdin]])
  return (path) => {
    if (!known.has(path)) known.set(path, readUpToLimit(path))
    return known.get(path)
  }
}

/**
 * Returns the file's content, or undefined if the file does not exist. Reading stops just past the
 * size limit, so that the caller can detect a file that is too large.
 */
function readUpToLimit(path: string): Uint8Array | undefined {
  let file: number | undefined
  try {
    file = openSync(path, 'r')
    if (fstatSync(file).isDirectory()) return undefined
    const chunks: Uint8Array[] = []
    for (let size = 0; size <= FILE_BYTES_MAX;) {
      const chunk = new Uint8Array(64 * 1024)
      const length = readSync(file, chunk)
      if (length === 0) break
      chunks.push(chunk.subarray(0, length))
      size += length
    }
    return Buffer.concat(chunks)
  } catch (cause) {
    if (MISSING.includes(systemCodeOf(cause))) return undefined
    throw new SwarmError('invalid-argument', `${path} cannot be read: ${messageOf(cause)}`, {
      cause,
    })
  } finally {
    if (file !== undefined) closeSync(file)
  }
}
