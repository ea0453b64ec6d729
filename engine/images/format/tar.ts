/**
 * Indexes the files in a tar archive by offset, so that they can be read in any order. Only the
 * headers are read (POSIX ustar, pax and GNU long names). Names from the archive are never used as
 * paths on the host.
 */

import type { FileHandle } from 'node:fs/promises'
import { posix } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import {
  BLOCK_BYTES,
  decodeHeader,
  decodePaxRecords,
  findPaxValue,
  hasValidChecksum,
  padToBlocks,
  TAR_TYPES,
  type TarHeader,
} from '../../../lib/io/tar-header.ts'
import { PATH_LENGTH_MAX } from '../../../lib/linux-paths.ts'

/**
 * The location of each regular file in a tar archive, by normalised name. A link maps to the
 * location of its target.
 */
export type TarIndex = ReadonlyMap<string, TarRange>

export type TarRange = { readonly offset: number; readonly sizeBytes: number }

const ENTRIES_MAX = 100_000
const META_BYTES_MAX = 1024 * 1024
const LINKS_MAX = 10
/** The keys of an extended header that the index needs. */
const META_KEYS = ['path', 'linkpath', 'size']
const META_TYPES: readonly string[] = [TAR_TYPES.pax, TAR_TYPES.longName, TAR_TYPES.longLinkName]

/**
 * Returns the positions of the files in the archive. Throws SwarmError `data-loss` if the file is
 * not a tar archive.
 */
export async function indexTar(file: FileHandle, what: string): Promise<TarIndex> {
  const places = new Map<string, TarRange>()
  const links = new Map<string, string>()
  const { size } = await file.stat()
  let overrides: ReadonlyMap<string, string> = new Map()
  let offset = 0
  for (let count = 0; offset + BLOCK_BYTES <= size; count++) {
    if (count > ENTRIES_MAX)
      throw new SwarmError('resource-exhausted', `${what} has too many files`)
    const block = await readAt(file, offset, BLOCK_BYTES)
    if (block.every((byte) => byte === 0)) break
    const header = override(parseHeader(block, what), overrides)
    const data = offset + BLOCK_BYTES
    if (data + header.sizeBytes > size) throw new SwarmError('data-loss', `${what} is truncated`)
    offset = data + padToBlocks(header.sizeBytes)
    if (META_TYPES.includes(header.type)) {
      const meta = await readAt(file, data, Math.min(header.sizeBytes, META_BYTES_MAX))
      overrides = new Map([...overrides, ...parseMeta(header.type, meta)])
      continue
    }
    overrides = new Map()
    if (Math.max(header.name.length, header.linkName.length) > PATH_LENGTH_MAX)
      throw new SwarmError('data-loss', `${what} has a path of over ${PATH_LENGTH_MAX} characters`)
    const name = cleanName(header.name)
    if (header.type === TAR_TYPES.file || header.type === '') {
      places.set(name, { offset: data, sizeBytes: header.sizeBytes })
    } else if (header.type === TAR_TYPES.link) {
      links.set(name, cleanName(posix.join(posix.dirname(name), header.linkName)))
    } else if (header.type === TAR_TYPES.hardLink) {
      links.set(name, cleanName(header.linkName))
    }
  }
  for (const name of links.keys()) {
    const place = resolveLink(name, links, places)
    if (place !== undefined) places.set(name, place)
  }
  return places
}

/** Returns `length` bytes starting at `offset`, or fewer at the end of the file. */
export async function readAt(
  file: FileHandle,
  offset: number,
  length: number,
): Promise<Uint8Array> {
  const bytes = new Uint8Array(length)
  let filled = 0
  while (filled < length) {
    const { bytesRead } = await file.read(bytes, filled, length - filled, offset + filled)
    if (bytesRead === 0) break
    filled += bytesRead
  }
  return bytes.subarray(0, filled)
}

function parseHeader(block: Uint8Array, what: string): TarHeader {
  if (!hasValidChecksum(block))
    throw new SwarmError('data-loss', `${what} is not a tar archive, or is damaged`)
  const header = decodeHeader(block)
  if (Number.isSafeInteger(header.sizeBytes) && header.sizeBytes >= 0) return header
  throw new SwarmError('data-loss', `${what} has a file with an invalid size`)
}

/**
 * Parses an extended header. Such a header holds the values that do not fit into the next file's
 * normal header: its path, link target or size.
 */
function parseMeta(type: string, meta: Uint8Array): ReadonlyMap<string, string> {
  if (type !== TAR_TYPES.pax) {
    const [text = ''] = new TextDecoder().decode(meta).split('\0', 1)
    return new Map([[type === TAR_TYPES.longName ? 'path' : 'linkpath', text]])
  }
  const records = decodePaxRecords(meta)
  const values = new Map<string, string>()
  for (const key of META_KEYS) {
    const value = findPaxValue(records, key)
    if (value !== undefined) values.set(key, value)
  }
  return values
}

function override(header: TarHeader, overrides: ReadonlyMap<string, string>): TarHeader {
  const size = overrides.get('size')
  return {
    ...header,
    name: overrides.get('path') ?? header.name,
    linkName: overrides.get('linkpath') ?? header.linkName,
    sizeBytes: size !== undefined && /^\d{1,15}$/.test(size) ? Number(size) : header.sizeBytes,
  }
}

function cleanName(name: string): string {
  return posix.normalize(`/${name}`).slice(1)
}

function resolveLink(
  name: string,
  links: ReadonlyMap<string, string>,
  places: ReadonlyMap<string, TarRange>,
): TarRange | undefined {
  let current: string | undefined = name
  for (let hops = 0; hops < LINKS_MAX && current !== undefined; hops++) {
    const place = places.get(current)
    if (place !== undefined) return place
    current = links.get(current)
  }
  return undefined
}
