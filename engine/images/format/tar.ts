/**
 * Indexes the files in a tar archive by offset, so that they can be read in any order. Only the
 * headers are read (POSIX ustar, pax and GNU long names). Names from the archive are never used as
 * paths on the host.
 */

import type { FileHandle } from 'node:fs/promises'
import { posix } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import { PATH_LENGTH_MAX } from '../../../lib/io/tar.ts'
import { trimEndOf } from '../../../lib/trim-end.ts'

/**
 * The location of each regular file in a tar archive, by normalised name. A link maps to the
 * location of its target.
 */
export type TarIndex = ReadonlyMap<string, TarRange>

export type TarRange = { readonly offset: number; readonly sizeBytes: number }

const BLOCK = 512
const ENTRIES_MAX = 100_000
const META_BYTES_MAX = 1024 * 1024
const LINKS_MAX = 10
/** The keys of an extended header that the index needs. */
const META_KEYS = ['path', 'linkpath', 'size']

type Header = {
  readonly name: string
  readonly linkName: string
  readonly type: string
  readonly sizeBytes: number
}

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
  for (let count = 0; offset + BLOCK <= size; count++) {
    if (count > ENTRIES_MAX)
      throw new SwarmError('resource-exhausted', `${what} has too many files`)
    const block = await readAt(file, offset, BLOCK)
    if (block.every((byte) => byte === 0)) break
    const header = override(parseHeader(block, what), overrides)
    const data = offset + BLOCK
    if (data + header.sizeBytes > size) throw new SwarmError('data-loss', `${what} is truncated`)
    offset = data + Math.ceil(header.sizeBytes / BLOCK) * BLOCK
    if (['x', 'L', 'K'].includes(header.type)) {
      const meta = await readAt(file, data, Math.min(header.sizeBytes, META_BYTES_MAX))
      overrides = new Map([...overrides, ...parseMeta(header.type, meta)])
      continue
    }
    overrides = new Map()
    if (Math.max(header.name.length, header.linkName.length) > PATH_LENGTH_MAX)
      throw new SwarmError('data-loss', `${what} has a path of over ${PATH_LENGTH_MAX} characters`)
    const name = cleanName(header.name)
    if (header.type === '0' || header.type === '\0' || header.type === '') {
      places.set(name, { offset: data, sizeBytes: header.sizeBytes })
    } else if (header.type === '2') {
      links.set(name, cleanName(posix.join(posix.dirname(name), header.linkName)))
    } else if (header.type === '1') {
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

function parseHeader(block: Uint8Array, what: string): Header {
  const text = (from: number, length: number): string => {
    const field = block.subarray(from, from + length)
    const end = field.indexOf(0)
    return new TextDecoder().decode(end === -1 ? field : field.subarray(0, end))
  }
  const sum = block.reduce((total, byte, at) => total + (at >= 148 && at < 156 ? 0x20 : byte), 0)
  if (sum !== Number.parseInt(text(148, 8).trim(), 8)) {
    throw new SwarmError('data-loss', `${what} is not a tar archive, or is damaged`)
  }
  const prefix = text(257, 5) === 'ustar' ? text(345, 155) : ''
  return {
    name: prefix === '' ? text(0, 100) : `${prefix}/${text(0, 100)}`,
    linkName: text(157, 100),
    type: text(156, 1),
    sizeBytes: parseSize(block.subarray(124, 136), what),
  }
}

/** Parses a tar header's size field. It is octal, or binary if the high bit is set. */
function parseSize(field: Uint8Array, what: string): number {
  const isBinary = ((field[0] ?? 0) & 0x80) !== 0
  const size = isBinary
    ? field.subarray(1).reduce((value, byte) => value * 256 + byte, 0)
    : Number.parseInt(trimEndOf(new TextDecoder().decode(field), '\0 ') || '0', 8)
  if (Number.isSafeInteger(size) && size >= 0) return size
  throw new SwarmError('data-loss', `${what} has a file with an invalid size`)
}

/**
 * Parses an extended header. Such a header holds the values that do not fit into the next file's
 * normal header: its path, link target or size.
 */
function parseMeta(type: string, meta: Uint8Array): ReadonlyMap<string, string> {
  const decoder = new TextDecoder()
  const text = decoder.decode(meta)
  if (type === 'L') return new Map([['path', text.split('\0', 1)[0] ?? '']])
  if (type === 'K') return new Map([['linkpath', text.split('\0', 1)[0] ?? '']])
  const values = new Map<string, string>()
  let offset = 0
  while (offset < meta.length) {
    const space = meta.indexOf(0x20, offset)
    const length = Number(decoder.decode(meta.subarray(offset, Math.max(space, offset))))
    if (space === -1 || !Number.isSafeInteger(length) || offset + length <= space) break
    const record = decoder.decode(meta.subarray(space + 1, offset + length - 1))
    const equals = record.indexOf('=')
    const key = record.slice(0, Math.max(0, equals))
    if (META_KEYS.includes(key)) values.set(key, record.slice(equals + 1))
    offset += length
  }
  return values
}

function override(header: Header, overrides: ReadonlyMap<string, string>): Header {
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
