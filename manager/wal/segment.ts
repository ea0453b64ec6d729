/**
 * A segment is one file of the log. Its first record holds the Raft member's id and the starting
 * state. Batches of changes follow, which `replay.ts` turns into the current state.
 *
 * A torn (interrupted) write was never acknowledged, so it is dropped. Invalid bytes count as a
 * torn write if all of these hold, and as damage otherwise:
 * - They are in the newest segment.
 * - They include an all-zero sector. New segments are zero-filled, so unwritten sectors are zero.
 * - No record comes after them.
 *
 * In an older segment, reading stops at the sequence number where the next segment starts.
 */
import { assert } from '../../lib/assert.ts'
import { type Disk, readFile } from '../../lib/disk.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  type Batch,
  decodeBatch,
  decodeSegmentMetadata,
  type SegmentMetadata,
} from '../../proto/gen/wal.ts'
import {
  encodeRecord,
  type Frame,
  hasZeroSector,
  isZero,
  type PlainRecord,
  parseFrame,
  recordBytes,
} from './record.ts'
import {
  type DataKeys,
  type FileCipher,
  newDamageError,
  openFileStart,
  SECTOR_BYTES,
} from './seal.ts'

const SUFFIX = '.segment'
export const NUMBER_DIGITS = 16
/**
 * The maximum combined size of a segment's header and metadata. This is enough for about 400
 * members.
 */
export const HEAD_BYTES_MAX = 4096

/**
 * Identifies the Raft member that a log belongs to. No two logs share an identity, because a Raft
 * id is never reused for another data directory.
 */
export type WalIdentity = { readonly clusterId: string; readonly raftId: number }

/** The parsed header and metadata record from the start of a log segment file. */
export type SegmentHead = {
  readonly path: string
  readonly cipher: FileCipher
  readonly metadata: SegmentMetadata
  /**
   * The sequence number of the segment's metadata record. The records after it are numbered
   * consecutively.
   */
  readonly firstSequence: number
  /** The byte offset of the first batch in the segment file. */
  readonly batchesAt: number
}

/**
 * Describes where the valid records in a segment file end. `offset` is the byte offset of that
 * point.
 */
export type SegmentEnd = {
  readonly offset: number
  /**
   * The byte offset at which the segment's last valid batch of changes starts. If the segment has
   * no batches, this is the offset at which the first batch would start.
   */
  readonly lastAt: number
  readonly nextSequence: number
  /** Whether an incomplete record follows the valid ones. Such a record was never acknowledged. */
  readonly isTorn: boolean
}

/** Returns a segment's file name. The number is zero-padded so that names sort in segment order. */
export function formatSegmentName(number: number): string {
  return `${String(number).padStart(NUMBER_DIGITS, '0')}${SUFFIX}`
}

/** Returns the paths of a directory's segments, oldest first. */
export function listSegments(disk: Disk, directory: string): readonly string[] {
  return disk
    .list(directory)
    .filter((name) => name.endsWith(SUFFIX))
    .map((name) => `${directory}/${name}`)
}

/**
 * Reads a segment's header and metadata. Throws if they are damaged, or if the format version or
 * data key is unknown.
 */
export function readSegmentHead(disk: Disk, path: string, keys: DataKeys): SegmentHead {
  const bytes = disk.read(path, 0, HEAD_BYTES_MAX)
  const cipher = openFileStart('segment', keys, { path, bytes })
  const frame = parseFrame(bytes, SECTOR_BYTES)
  if (frame.kind !== 'record' || frame.type !== 'metadata') {
    throw newDamageError(path, SECTOR_BYTES, 'its metadata is missing or wrong')
  }
  const metadata = decodeSegmentMetadata(openRecord(path, cipher, { at: SECTOR_BYTES, frame }))
  if (!path.endsWith(`/${formatSegmentName(metadata.number)}`)) {
    throw newDamageError(path, 0, `it holds segment ${metadata.number}, so it was renamed`)
  }
  return { path, cipher, metadata, firstSequence: frame.sequence, batchesAt: frame.end }
}

export function checkIdentity(file: string, found: WalIdentity, expected: WalIdentity): void {
  if (found.clusterId === expected.clusterId && found.raftId === expected.raftId) return
  throw new SwarmError(
    'failed-precondition',
    `"${file}" belongs to member ${found.raftId} of cluster "${found.clusterId}", not to member ` +
      `${expected.raftId} of cluster "${expected.clusterId}": restore this node’s own directory`,
    { facts: { kind: 'foreign', file, clusterId: found.clusterId, raftId: found.raftId } },
  )
}

/**
 * Calls `visit` for each batch in a segment, in order. Throws if the segment is damaged.
 *
 * `nextFirstSequence` is the sequence number at which the next segment starts. It is used to detect
 * records missing from the end of this segment. Set `nextFirstSequence` to undefined for the newest
 * segment, whose last record might be torn.
 */
export function readBatches(
  disk: Disk,
  head: SegmentHead,
  options: {
    readonly nextFirstSequence: number | undefined
    readonly visit: (batch: Batch, offset: number) => void
  },
): SegmentEnd {
  const { path } = head
  const bytes = readFile(disk, path)
  let at = head.batchesAt
  let lastAt = at
  let sequence = head.firstSequence + 1
  while (sequence !== options.nextFirstSequence) {
    const frame = parseFrame(bytes, at)
    if ('sequence' in frame && frame.sequence !== sequence) {
      const reason = `record ${frame.sequence} was found where ${sequence} was expected`
      throw newDamageError(path, at, reason)
    }
    if (frame.kind !== 'record') {
      if (options.nextFirstSequence !== undefined) {
        const reason = `records ${sequence} to ${options.nextFirstSequence - 1} are missing`
        throw newDamageError(path, at, reason)
      }
      return checkEnd(head, bytes, { at, lastAt, sequence, frame })
    }
    if (frame.type !== 'batch') throw newDamageError(path, at, `a ${frame.type} is not a batch`)
    options.visit(decodeBatch(openRecord(path, head.cipher, { at, frame })), at)
    lastAt = at
    at = frame.end
    sequence += 1
  }
  if (parseFrame(bytes, at).kind === 'record') {
    const reason = `record ${sequence} is both here and in the next segment: two processes wrote to the log`
    throw newDamageError(path, at, reason)
  }
  return { offset: at, lastAt, nextSequence: sequence, isTorn: false }
}

/** Returns the decrypted contents of a record. Throws an error if the record is damaged. */
export function openRecord(
  path: string,
  cipher: FileCipher,
  place: { readonly at: number; readonly frame: Extract<Frame, { kind: 'record' }> },
): Uint8Array {
  const { sequence, sealed, associated } = place.frame
  const plaintext = cipher.open(sequence, sealed, associated)
  if (plaintext !== undefined) return plaintext
  const reason = `record ${sequence} does not open with data key ${cipher.keyId}`
  throw newDamageError(path, place.at, `${reason}: the key is wrong, or the file was altered`)
}

type Stop = {
  readonly at: number
  readonly lastAt: number
  readonly sequence: number
  readonly frame: Exclude<Frame, { kind: 'record' }>
}

/**
 * Decides what follows the last valid record of the newest segment: nothing, an incomplete record,
 * or damage.
 */
function checkEnd(head: SegmentHead, bytes: Uint8Array, stop: Stop): SegmentEnd {
  const { at, lastAt, sequence, frame } = stop
  const { path, metadata } = head
  // A file of the wrong length is damaged. A crash cannot explain it, because a segment is
  // preallocated to its full length before it gets its final name.
  if (bytes.length !== metadata.sizeBytes) {
    const reason = `it is cut off, its length is no longer ${metadata.sizeBytes}`
    throw newDamageError(path, bytes.length, reason)
  }
  const end = { offset: at, lastAt, nextSequence: sequence }
  if (isZero(bytes, at, bytes.length)) return { ...end, isTorn: false }
  if (frame.kind === 'blank') {
    const follower = findRecord(bytes, at)
    if (follower === undefined) return { ...end, isTorn: true }
    const reason = `record ${sequence} is missing, but another follows at byte ${follower}`
    throw newDamageError(path, at, reason)
  }
  if (frame.kind === 'bad-body' && isTorn(bytes, at, frame.end)) return { ...end, isTorn: true }
  throw newDamageError(path, at, `the checksum of record ${sequence} is wrong, and it is not torn`)
}

/**
 * Returns whether a record with a valid header and an invalid body is a torn write, as opposed to
 * damage.
 */
function isTorn(bytes: Uint8Array, start: number, end: number): boolean {
  if (end > bytes.length) return false
  return hasZeroSector(bytes, start, end) && isZero(bytes, end, bytes.length)
}

/** Returns the position of the next record after `at`. Returns undefined if no record follows. */
function findRecord(bytes: Uint8Array, at: number): number | undefined {
  for (let sector = at + SECTOR_BYTES; sector < bytes.length; sector += SECTOR_BYTES) {
    const { kind } = parseFrame(bytes, sector)
    if (kind === 'record' || kind === 'bad-body') return sector
  }
  return undefined
}

/** Writes records to the newest segment file. */
export class SegmentWriter {
  readonly path: string
  readonly #disk: Disk
  readonly #head: SegmentHead
  /** The file offset of the next write. It never exceeds the file's preallocated length. */
  #at: number

  constructor(disk: Disk, head: SegmentHead) {
    this.path = head.path
    this.#disk = disk
    this.#head = head
    this.#at = head.batchesAt
  }

  hasRoomFor(plaintextBytes: number): boolean {
    return this.#at + recordBytes(plaintextBytes) <= this.#head.metadata.sizeBytes
  }

  get usedBytes(): number {
    return this.#at
  }

  /**
   * Writes a record with a single write call. The record is not durable until the file is synced.
   */
  append(record: PlainRecord): void {
    assert(this.hasRoomFor(record.plaintext.length), 'a record fits into its segment')
    const bytes = encodeRecord(record, this.#head.cipher)
    this.#disk.write(this.path, this.#at, bytes)
    this.#at += bytes.length
  }
}
