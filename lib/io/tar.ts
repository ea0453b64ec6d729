/**
 * Reads and writes tar archives as streams using the `modern-tar` library, and converts its errors
 * to SwarmErrors. Entry names are not validated or sanitized, so callers that unpack an archive
 * must guard against path traversal themselves.
 */
import { createTarDecoder, createTarPacker, type TarHeader } from 'modern-tar'
import { messageOf, SwarmError } from '../errors.ts'
import { PATH_LENGTH_MAX } from '../linux-paths.ts'
import { trimEndOf } from '../trim-end.ts'
import { encodeEnd, encodeEntry, type NewHeader } from './tar-header.ts'

export type TarEntry = {
  /** The entry's name, without a trailing slash. */
  readonly name: string
  /**
   * The type of the entry. `link` is a symbolic link, and `same` is a hard link to an earlier
   * entry.
   */
  readonly kind: 'file' | 'folder' | 'link' | 'same' | 'other'
  /** Permissions, including setuid, setgid and the sticky bit. */
  readonly mode: number
  readonly uid: number
  readonly gid: number
  /** The size of a file in bytes. 0 for all other entries. */
  readonly sizeBytes: number
  /** The file's modification time, in Unix milliseconds. */
  readonly modifiedMs: number
  /** The target of a symbolic or hard link. Empty for other entries. */
  readonly target: string
}

export type TarPart = {
  readonly entry: TarEntry
  /**
   * The file's contents. The caller must read them before moving on to the next file in the
   * archive. Unread contents are discarded.
   */
  readonly data: AsyncIterable<Uint8Array>
}

export type TarWriter = {
  /**
   * Adds an entry to the archive, and resolves when the archive's consumer has read it. The length
   * of `data` must equal the entry's declared size.
   */
  readonly add: (entry: TarEntry, data?: Pieces) => Promise<void>
}

type Pieces = AsyncIterable<Uint8Array> | Iterable<Uint8Array>

const CHUNK_BYTES = 65_536
const ID_MAX = 2 ** 32 - 1

const TYPES = {
  file: 'file',
  folder: 'directory',
  link: 'symlink',
  same: 'link',
  other: 'fifo',
} as const
const KINDS: ReadonlyMap<string, TarEntry['kind']> = new Map([
  ['file', 'file'],
  ['directory', 'folder'],
  ['symlink', 'link'],
  ['link', 'same'],
])

/**
 * Yields an archive's entries. Throws a SwarmError `invalid-argument` if the data is not a tar
 * archive or is truncated. An error from reading `archive` itself is rethrown unchanged.
 */
export async function* readTar(archive: Pieces): AsyncGenerator<TarPart> {
  let failure: unknown
  async function* source(): AsyncGenerator<Uint8Array> {
    try {
      yield* archive
    } catch (error) {
      failure = error
      throw error
    }
  }
  const toError = (cause: unknown): unknown => {
    const reason = messageOf(cause)
    const message = `this is not a tar archive, or is damaged: ${reason}`
    return failure ?? new SwarmError('invalid-argument', message, { cause })
  }
  const ending = new AbortController()
  const parts = ReadableStream.from(source())
    .pipeThrough(createTarDecoder({ strict: true }), { signal: ending.signal })
    .getReader()
  try {
    for (;;) {
      const { done, value } = await parts.read().catch((error: unknown) => {
        throw toError(error)
      })
      if (done) return
      const entry = entryOf(value.header)
      const fault = findFault(entry)
      if (fault !== undefined) throw toError(fault)
      yield { entry, data: readData(value.body, toError) }
      if (!value.body.locked)
        await value.body.cancel().catch((error: unknown) => {
          throw toError(error)
        })
    }
  } finally {
    // Aborting this signal stops reading the archive and closes the source stream.
    ending.abort()
  }
}

async function* readData(
  body: ReadableStream<Uint8Array>,
  toError: (cause: unknown) => unknown,
): AsyncGenerator<Uint8Array> {
  try {
    yield* body
  } catch (error) {
    throw toError(error)
  }
}

/**
 * Returns a tar archive as a stream. The `write` callback adds the entries, and a slow consumer
 * applies backpressure to it.
 */
export async function* writeTar(
  write: (writer: TarWriter) => Promise<void>,
): AsyncGenerator<Uint8Array> {
  const { readable, controller } = createTarPacker()
  const add = async (entry: TarEntry, data: Pieces = []): Promise<void> => {
    await ReadableStream.from(data).pipeTo(controller.add(headerOf(entry)))
  }
  const writing = write({ add })
    .then(() => controller.finalize())
    // An error from the `write` callback is passed to the archive's consumer, or dropped if the
    // consumer has already stopped reading.
    .catch((error: unknown) => controller.error(error))
  try {
    yield* readable
  } finally {
    await writing
  }
}

/**
 * Returns a small tar archive in one piece. Unlike `writeTar`, it can describe devices, and the same
 * entries always give the same bytes.
 */
export function encodeTar(
  entries: readonly { readonly header: NewHeader; readonly data: Uint8Array }[],
): Uint8Array {
  return Buffer.concat([
    ...entries.map(({ header, data }) => encodeEntry(header, data)),
    encodeEnd(),
  ])
}

function entryOf({ name, type, size, mode, uid, gid, mtime, linkname }: TarHeader): TarEntry {
  const kind = KINDS.get(type ?? 'file') ?? 'other'
  return {
    name: trimEndOf(name, '/'),
    kind,
    mode: (mode ?? 0) & 0o7777,
    uid: uid ?? 0,
    gid: gid ?? 0,
    sizeBytes: kind === 'file' ? size : 0,
    modifiedMs: mtime?.getTime() ?? 0,
    target: linkname ?? '',
  }
}

/** Returns why no file system can store the entry, or undefined if it is valid. */
function findFault({ name, target, uid, gid, modifiedMs }: TarEntry): string | undefined {
  if (Math.max(name.length, target.length) > PATH_LENGTH_MAX)
    return `a path is longer than ${PATH_LENGTH_MAX} characters`
  if (`${name}${target}`.includes('\0')) return 'a path contains a NUL character'
  if (![uid, gid].every((id) => Number.isInteger(id) && id >= 0 && id <= ID_MAX))
    return `${name} has an invalid owner`
  return Number.isFinite(modifiedMs) ? undefined : `${name} has an invalid time`
}

function headerOf({ name, kind, sizeBytes, modifiedMs, target, ...owner }: TarEntry): TarHeader {
  return {
    ...owner,
    name: kind === 'folder' ? `${name}/` : name,
    type: TYPES[kind],
    size: sizeBytes,
    mtime: new Date(modifiedMs),
    linkname: target,
  }
}

/** Joins the tiny pieces that each file yields. Sending them one by one would cost more than the files. */
export async function* joinPieces(archive: Pieces): AsyncGenerator<Uint8Array> {
  let pieces: Uint8Array[] = []
  let bytes = 0
  for await (const piece of archive) {
    pieces.push(piece)
    bytes += piece.length
    if (bytes < CHUNK_BYTES) continue
    yield Buffer.concat(pieces)
    pieces = []
    bytes = 0
  }
  if (bytes > 0) yield Buffer.concat(pieces)
}
