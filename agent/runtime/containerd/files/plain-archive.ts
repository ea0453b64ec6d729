/**
 * Decompresses an archive that a client copies to a container, so that `unpack.ts` can read it. A
 * compressed archive is stored on disk first, because the programs in `../image/compression.ts`
 * read files. A plain archive is passed on as a stream.
 */
import { createReadStream, createWriteStream } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { messageOf, SwarmError } from '../../../../lib/errors.ts'
import { systemCodeOf } from '../../../../lib/system-error.ts'
import { type DecompressOptions, decompress, isCompressed } from '../image/compression.ts'
import { toRefusal } from './open-in-root.ts'
import { joined } from './unpack.ts'

/** The magic string that identifies a tar header, and its offset. */
const TAR_MARK = 'ustar'
const TAR_MARK_AT = 257
const HEAD_BYTES = TAR_MARK_AT + TAR_MARK.length
const FOREVER: AbortSignal = new AbortController().signal

/** Passes the uncompressed archive to `use`. Temporary files are kept in `folder`. */
export async function usingPlainArchive(
  given: AsyncIterable<Uint8Array>,
  { host, folder }: Pick<DecompressOptions, 'host'> & { readonly folder: string },
  use: (archive: AsyncIterable<Uint8Array>) => Promise<void>,
): Promise<void> {
  const pieces = given[Symbol.asyncIterator]()
  let head = Buffer.alloc(0)
  while (head.length < HEAD_BYTES) {
    const next = await pieces.next()
    if (next.done === true) break
    head = Buffer.concat([head, next.value])
  }
  if (head.length === 0) return use(given)
  const archive = joined(head, pieces)
  // Check for tar first, because a tar archive's first file name can look like compression magic.
  const isPlain = head.toString('latin1', TAR_MARK_AT, HEAD_BYTES) === TAR_MARK
  if (isPlain || !isCompressed(head)) return use(archive)
  const own = await mkdtemp(join(folder, 'upload-'))
  try {
    const [packed, plain] = [join(own, 'packed'), join(own, 'plain')]
    try {
      await pipeline(archive, createWriteStream(packed))
      await decompress(packed, plain, { host, signal: FOREVER })
    } catch (error) {
      throw toFailure(error)
    }
    await use(createReadStream(plain))
  } finally {
    await rm(own, { recursive: true, force: true })
  }
}

function toFailure(cause: unknown): unknown {
  const isDamaged = /^Z/.test(systemCodeOf(cause))
  if (!isDamaged) return toRefusal(cause, 'the archive')
  const message = `the archive cannot be unpacked: ${messageOf(cause)}`
  return new SwarmError('invalid-argument', message, { cause })
}
