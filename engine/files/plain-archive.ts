/**
 * Decompresses an archive that a client copies to a container, so that `unpack.ts` can read it.
 * Plain, gzip and zstd archives are streamed. xz and bzip2 archives are stored on disk first,
 * because the programs in `./compression.ts` read files.
 */
import { createReadStream, createWriteStream } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Transform } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { hasTarMagic, MAGIC_END_BYTES } from '../../lib/io/tar-header.ts'
import {
  type DecompressOptions,
  decompress,
  findDamageError,
  findDecompressor,
  isCompressed,
  limitBytes,
} from './compression.ts'
import { toRefusal } from './open-in-root.ts'
import { joined } from './unpack.ts'

/** Limits the temporary files, so that a small archive cannot fill the node's disk. */
const STORED_BYTES_MAX: number = 1024 ** 3
const FOREVER: AbortSignal = new AbortController().signal

/** Passes the uncompressed archive to `use`. Temporary files are kept in `folder`. */
export async function usingPlainArchive(
  given: AsyncIterable<Uint8Array>,
  { host, folder }: Pick<DecompressOptions, 'host'> & { readonly folder: string },
  use: (archive: AsyncIterable<Uint8Array>) => Promise<void>,
): Promise<void> {
  const pieces = given[Symbol.asyncIterator]()
  let head = Buffer.alloc(0)
  while (head.length < MAGIC_END_BYTES) {
    const next = await pieces.next()
    if (next.done === true) break
    head = Buffer.concat([head, next.value])
  }
  if (head.length === 0) return use(given)
  const archive = joined(head, pieces)
  // Check for tar first, because a tar archive's first file name can look like compression magic.
  if (hasTarMagic(head) || !isCompressed(head)) return use(archive)
  const decompressor = findDecompressor(head.toString('hex'))
  if (decompressor !== undefined) return use(decompressStream(archive, decompressor))
  const own = await mkdtemp(join(folder, 'upload-'))
  try {
    const [packed, plain] = [join(own, 'packed'), join(own, 'plain')]
    try {
      await pipeline(limitBytes(archive, STORED_BYTES_MAX), createWriteStream(packed))
      await decompress(packed, plain, { host, signal: FOREVER, bytesMax: STORED_BYTES_MAX })
    } catch (error) {
      throw toFailure(error)
    }
    const file = createReadStream(plain)
    await use(file).finally(() => file.destroy())
  } finally {
    await rm(own, { recursive: true, force: true })
  }
}

async function* decompressStream(
  archive: AsyncIterable<Uint8Array>,
  decompressor: Transform,
): AsyncGenerator<Uint8Array> {
  // A failed pipeline destroys the decompressor, so the error is thrown below.
  pipeline(archive, decompressor).catch(() => undefined)
  try {
    yield* decompressor
  } catch (error) {
    throw toFailure(error)
  }
}

function toFailure(cause: unknown): unknown {
  return findDamageError(cause) ?? toRefusal(cause, 'the archive')
}
