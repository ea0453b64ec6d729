/**
 * The on-disk format of a record: a header, an encrypted body, and padding to the next sector
 * boundary. Each record starts in a new sector, so a write never touches a sector that holds
 * acknowledged data. The header and body have separate checksums, so the header can be trusted even
 * if the body was only partly written. A complete record never contains an all-zero sector.
 *
 * This file only tells valid bytes from invalid ones. `segment.ts` decides whether invalid bytes
 * are a torn write or corruption. docs/contributing/log.md describes the format.
 */
import { assert } from '../../lib/assert.ts'
import { crc32c } from '../../lib/crc32c.ts'
import { TAG_BYTES } from '../../lib/crypto.ts'
import { type FileCipher, SECTOR_BYTES } from './seal.ts'

export const RECORD_HEADER_BYTES = 24
const BODY_CRC_AT = 4
const SEQUENCE_AT = 8
const LENGTH_AT = 16
const TYPE_AT = 20
/**
 * The value of the padding bytes. It is not zero, because a sector that contains only zeros counts
 * as unwritten.
 */
const PADDING = 0xff

/** The record types. On disk, a type is stored as its index in this list. */
const RECORD_TYPES = ['metadata', 'batch', 'chunk', 'end'] as const
export type RecordType = (typeof RECORD_TYPES)[number]

export type PlainRecord = {
  readonly type: RecordType
  /** The record's sequence number. Numbers are consecutive, even across log files. */
  readonly sequence: number
  readonly plaintext: Uint8Array
}

/** A record whose checksums are correct and whose contents are still encrypted. */
export type SealedRecord = {
  readonly kind: 'record'
  readonly type: RecordType
  readonly sequence: number
  readonly sealed: Uint8Array
  /**
   * The associated data: the part of the header that is not encrypted but is authenticated with the
   * body. Decryption fails if it has been tampered with.
   */
  readonly associated: Uint8Array
  /** The offset of the end of the record, including its padding. */
  readonly end: number
}

/**
 * The result of parsing at a file offset. It is a valid record or one of these:
 * - `blank`: an all-zero sector, or the end of the file.
 * - `bad-header`: the bytes are not a valid record header.
 * - `bad-body`: the header is valid, but the body is damaged or incomplete.
 */
export type Frame =
  | SealedRecord
  | { readonly kind: 'blank' }
  | { readonly kind: 'bad-header' }
  | { readonly kind: 'bad-body'; readonly sequence: number; readonly end: number }

/** Returns the on-disk size of a record with `plaintextBytes` of unencrypted contents. */
export function recordBytes(plaintextBytes: number): number {
  return roundUp(RECORD_HEADER_BYTES + plaintextBytes + TAG_BYTES)
}

/** Encodes and encrypts a record. The size of the result is a multiple of the sector size. */
export function encodeRecord(record: PlainRecord, cipher: FileCipher): Uint8Array {
  const bytes = new Uint8Array(recordBytes(record.plaintext.length)).fill(PADDING)
  const view = new DataView(bytes.buffer)
  bytes.fill(0, 0, RECORD_HEADER_BYTES)
  view.setBigUint64(SEQUENCE_AT, BigInt(record.sequence))
  view.setUint32(LENGTH_AT, record.plaintext.length + TAG_BYTES)
  view.setUint8(TYPE_AT, RECORD_TYPES.indexOf(record.type))
  const associated = bytes.subarray(SEQUENCE_AT, RECORD_HEADER_BYTES)
  bytes.set(cipher.seal(record.sequence, record.plaintext, associated), RECORD_HEADER_BYTES)
  view.setUint32(BODY_CRC_AT, crc32c(bytes.subarray(RECORD_HEADER_BYTES)))
  view.setUint32(0, crc32c(bytes.subarray(BODY_CRC_AT, RECORD_HEADER_BYTES)))
  return bytes
}

/** Reads the record at `offset`, which must be the start of a disk sector. */
export function parseFrame(bytes: Uint8Array, offset: number): Frame {
  assert(offset % SECTOR_BYTES === 0, 'records begin at sectors', { offset })
  if (isZero(bytes, offset, offset + SECTOR_BYTES)) return { kind: 'blank' }
  const header = bytes.subarray(offset, offset + RECORD_HEADER_BYTES)
  if (header.length < RECORD_HEADER_BYTES) return { kind: 'bad-header' }
  const view = new DataView(header.buffer, header.byteOffset, RECORD_HEADER_BYTES)
  if (crc32c(header.subarray(BODY_CRC_AT)) !== view.getUint32(0)) return { kind: 'bad-header' }
  const type = RECORD_TYPES[view.getUint8(TYPE_AT)]
  if (type === undefined) return { kind: 'bad-header' }

  const sequence = Number(view.getBigUint64(SEQUENCE_AT))
  const bodyAt = offset + RECORD_HEADER_BYTES
  const length = view.getUint32(LENGTH_AT)
  const end = offset + roundUp(RECORD_HEADER_BYTES + length)
  const body = bytes.subarray(bodyAt, end)
  if (end > bytes.length || crc32c(body) !== view.getUint32(BODY_CRC_AT)) {
    return { kind: 'bad-body', sequence, end }
  }
  const associated = header.subarray(SEQUENCE_AT)
  return { kind: 'record', type, sequence, sealed: body.subarray(0, length), associated, end }
}

/**
 * Returns whether all bytes from `start` up to, but not including, `end` are zero. Positions after
 * the end of `bytes` are ignored.
 */
export function isZero(bytes: Uint8Array, start: number, end: number): boolean {
  const stop = Math.min(end, bytes.length)
  for (let i = start; i < stop; i++) if (bytes[i] !== 0) return false
  return true
}

/**
 * Returns whether the range contains an all-zero sector. `start` and `end` must be sector-aligned.
 */
export function hasZeroSector(bytes: Uint8Array, start: number, end: number): boolean {
  for (let at = start; at < end; at += SECTOR_BYTES) {
    if (isZero(bytes, at, at + SECTOR_BYTES)) return true
  }
  return false
}

function roundUp(length: number): number {
  return Math.ceil(length / SECTOR_BYTES) * SECTOR_BYTES
}
