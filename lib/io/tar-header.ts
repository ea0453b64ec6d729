/**
 * Encodes and decodes the headers of tar archives (POSIX ustar and pax). `tar.ts` reads and writes
 * whole archives as streams. This file serves the code that needs the offsets or the exact bytes of
 * an archive.
 */
import { trimEndOf } from '../trim-end.ts'

/** A header is one block long, and the data after it is padded to whole blocks. */
export const BLOCK_BYTES = 512
export const NAME_BYTES = 100

/** The values of a header's type field. The last three types describe the entry after them. */
export const TAR_TYPES = {
  file: '0',
  hardLink: '1',
  link: '2',
  device: '3',
  folder: '5',
  pax: 'x',
  longName: 'L',
  longLinkName: 'K',
} as const

export type TarHeader = {
  readonly name: string
  /** The target of a symbolic or hard link. Empty for other entries. */
  readonly linkName: string
  /** One of `TAR_TYPES`, or another letter. Old archives leave it empty for a file. */
  readonly type: string
  /** A damaged header can have a size that is not a whole number. */
  readonly sizeBytes: number
  readonly mode: number
  readonly uid: number
  readonly gid: number
  /** The numbers of a device. They are 0 for other entries. */
  readonly major: number
  readonly minor: number
}

/** A header that is to be written. `encodeHeader` has defaults for the other fields. */
export type NewHeader = Pick<TarHeader, 'name'> & Partial<TarHeader>

/** The offset and the length of a field in a header. */
type Place = readonly [number, number]

const NAME: Place = [0, NAME_BYTES]
const MODE: Place = [100, 8]
const UID: Place = [108, 8]
const GID: Place = [116, 8]
const SIZE: Place = [124, 12]
const TIME: Place = [136, 12]
const CHECKSUM: Place = [148, 8]
const TYPE: Place = [156, 1]
const LINK_NAME: Place = [157, NAME_BYTES]
const MAGIC: Place = [257, 5]
const VERSION: Place = [263, 2]
const MAJOR: Place = [329, 8]
const MINOR: Place = [337, 8]
const PREFIX: Place = [345, 155]
const USTAR = 'ustar'
const SPACE = 0x20

/** `hasTarMagic` needs this many bytes from the start of an archive. */
export const MAGIC_END_BYTES: number = MAGIC[0] + MAGIC[1]

/** Returns whether the bytes start with a header in the ustar, pax or GNU format. */
export function hasTarMagic(block: Uint8Array): boolean {
  return readText(block, MAGIC) === USTAR
}

export function hasValidChecksum(block: Uint8Array): boolean {
  return sumOf(block) === Number.parseInt(readText(block, CHECKSUM).trim(), 8)
}

/** Decodes a header. It does not check the checksum. */
export function decodeHeader(block: Uint8Array): TarHeader {
  const name = readText(block, NAME)
  const prefix = hasTarMagic(block) ? readText(block, PREFIX) : ''
  return {
    name: prefix === '' ? name : `${prefix}/${name}`,
    linkName: readText(block, LINK_NAME),
    type: readText(block, TYPE),
    sizeBytes: readNumber(block, SIZE),
    mode: readNumber(block, MODE),
    uid: readNumber(block, UID),
    gid: readNumber(block, GID),
    major: readNumber(block, MAJOR),
    minor: readNumber(block, MINOR),
  }
}

/**
 * Encodes a header. By default, it describes an empty file of root with mode 0644. The time is
 * always 0, so the same entry always has the same bytes.
 */
export function encodeHeader(header: NewHeader): Buffer {
  const { name, type = TAR_TYPES.file } = header
  const block = Buffer.alloc(BLOCK_BYTES)
  const writeText = ([at, length]: Place, text: string): void => {
    block.write(text, at, length)
  }
  const writeNumber = (place: Place, value: number): void =>
    writeText(place, value.toString(8).padStart(place[1] - 1, '0'))
  // The ustar format splits a long path at a slash.
  const cut = name.length > NAME_BYTES ? name.indexOf('/', name.length - NAME_BYTES - 1) : -1
  writeText(NAME, name.slice(cut + 1))
  if (cut !== -1) writeText(PREFIX, name.slice(0, cut))
  writeNumber(MODE, header.mode ?? 0o644)
  writeNumber(UID, header.uid ?? 0)
  writeNumber(GID, header.gid ?? 0)
  writeNumber(SIZE, header.sizeBytes ?? 0)
  writeNumber(TIME, 0)
  writeText(TYPE, type)
  writeText(LINK_NAME, header.linkName ?? '')
  writeText(MAGIC, USTAR)
  writeText(VERSION, '00')
  if (type === TAR_TYPES.device) {
    writeNumber(MAJOR, header.major ?? 0)
    writeNumber(MINOR, header.minor ?? 0)
  }
  writeText(CHECKSUM, `${sumOf(block).toString(8).padStart(6, '0')}\0 `)
  return block
}

/** Encodes a whole entry: its header, its data and the padding. */
export function encodeEntry(header: NewHeader, data: Uint8Array): Buffer {
  const block = encodeHeader({ ...header, sizeBytes: data.length })
  return Buffer.concat([block, data], BLOCK_BYTES + padToBlocks(data.length))
}

/** Returns the two empty blocks that end an archive. */
export function encodeEnd(): Buffer {
  return Buffer.alloc(2 * BLOCK_BYTES)
}

/** Returns the space that data of this length takes in an archive. */
export function padToBlocks(lengthBytes: number): number {
  return Math.ceil(lengthBytes / BLOCK_BYTES) * BLOCK_BYTES
}

/**
 * Splits the data of a pax entry into records of the form `KEY=VALUE`. They stay bytes, because a
 * value may be binary. A damaged record ends the list.
 */
export function decodePaxRecords(data: Uint8Array): readonly Buffer[] {
  const bytes = Buffer.from(data.buffer, data.byteOffset, data.length)
  const records: Buffer[] = []
  for (let at = 0; at < bytes.length;) {
    const space = bytes.indexOf(SPACE, at)
    const length = Number(bytes.toString('latin1', at, Math.max(space, at)))
    if (space === -1 || !Number.isSafeInteger(length) || at + length <= space) break
    records.push(bytes.subarray(space + 1, at + length - 1))
    at += length
  }
  return records
}

/** Encodes a pax entry, whose records apply to the next entry of the archive. */
export function encodePaxEntry(records: readonly Uint8Array[]): Buffer {
  const lines = records.map((record) => {
    // A pax record starts with its own length, which includes the digits of that length.
    let length = record.length + 3
    while (String(length).length + record.length + 2 !== length) length += 1
    return Buffer.concat([Buffer.from(`${length} `), record, Buffer.from('\n')])
  })
  return encodeEntry({ name: 'pax', type: TAR_TYPES.pax }, Buffer.concat(lines))
}

/** Returns the value of the last pax record with this key, or undefined if there is none. */
export function findPaxValue(records: readonly Buffer[], key: string): string | undefined {
  return records.findLast((record) => hasPaxKey(record, key))?.toString('utf8', key.length + 1)
}

export function hasPaxKey(record: Buffer, key: string): boolean {
  return record.toString('latin1', 0, key.length + 1) === `${key}=`
}

/** Returns the checksum of a header. The checksum's own field counts as spaces. */
function sumOf(block: Uint8Array): number {
  const [from, length] = CHECKSUM
  return block.reduce((sum, byte, at) => sum + (at >= from && at < from + length ? SPACE : byte), 0)
}

function fieldOf(block: Uint8Array, [at, length]: Place): Buffer {
  return Buffer.from(block.subarray(at, at + length))
}

function readText(block: Uint8Array, place: Place): string {
  const field = fieldOf(block, place)
  const end = field.indexOf(0)
  return field.toString('utf8', 0, end === -1 ? field.length : end)
}

/** Reads a number. It is octal, or binary if the high bit of the field is set. */
function readNumber(block: Uint8Array, place: Place): number {
  const field = fieldOf(block, place)
  if (((field[0] ?? 0) & 0x80) !== 0)
    return field.subarray(1).reduce((value, byte) => value * 256 + byte, 0)
  return Number.parseInt(trimEndOf(field.toString(), '\0 ') || '0', 8)
}
