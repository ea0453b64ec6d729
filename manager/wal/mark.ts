/**
 * The mark is a small file that identifies the last log record known to be durable. If the log ends
 * before that record, acknowledged data has been lost. Either the newest files are missing, or the
 * log directory was replaced with an older copy. The mark is stored outside that directory, so that
 * it is not replaced along with the log.
 *
 * The mark is written after every log sync, but synced only when a new segment starts. After a
 * crash it may lag behind the log, but it is never ahead. It is not encrypted, because it guards
 * against accidents, not attackers. docs/contributing/log.md describes the format.
 */
import { crc32c } from '../../lib/crc32c.ts'
import { type Disk, isDiskError } from '../../lib/disk.ts'
import { isZero } from './record.ts'
import { CRC_AT, FORMAT_VERSION, newDamageError, SECTOR_BYTES, VERSION_AT } from './seal.ts'

const MAGIC = 'tsswmmrk'
const RAFT_ID_AT = 16
const SEQUENCE_AT = 24

/**
 * Identifies the newest log record that is known to be on disk. It holds the Raft id of the log's
 * owner and the record's sequence number.
 */
export type SafeMark = { readonly raftId: number; readonly sequence: number }

/**
 * Reads the mark file, which records how much of the log is known to be on disk. Returns undefined
 * if the file does not exist or is empty. Throws an error if it is damaged.
 */
function findMark(disk: Disk, path: string): SafeMark | undefined {
  const bytes = readSector(disk, path)
  if (bytes === undefined || isZero(bytes, 0, SECTOR_BYTES)) return undefined
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const isWhole =
    bytes.length === SECTOR_BYTES &&
    crc32c(bytes.subarray(0, CRC_AT)) === view.getUint32(CRC_AT) &&
    new TextDecoder().decode(bytes.subarray(0, VERSION_AT)) === MAGIC &&
    view.getUint32(VERSION_AT) === FORMAT_VERSION
  if (!isWhole) throw newDamageError(path, 0, 'its checksum is wrong')
  return {
    raftId: Number(view.getBigUint64(RAFT_ID_AT)),
    sequence: Number(view.getBigUint64(SEQUENCE_AT)),
  }
}

/**
 * Checks that the end of the log is not missing. The mark file names the last record known to be on
 * disk. Throws if the log ends before that record.
 */
export function checkMark(
  disk: Disk,
  path: string,
  log: SafeMark & { readonly file: string; readonly offset: number },
): void {
  const mark = findMark(disk, path)
  if (mark === undefined || mark.raftId !== log.raftId || mark.sequence <= log.sequence) return
  const reason =
    `the log ends with record ${log.sequence} here, and record ${mark.sequence} was already on disk: ` +
    'its newest files are missing, or it is an older copy'
  throw newDamageError(log.file, log.offset, reason)
}

/**
 * Updates the mark file, which identifies the last log record known to be durable. The file is
 * preallocated, so updates succeed even on a full disk.
 */
export class MarkWriter {
  readonly #disk: Disk
  readonly #path: string
  readonly #raftId: number

  constructor(disk: Disk, path: string, raftId: number) {
    this.#disk = disk
    this.#path = path
    this.#raftId = raftId
    const bytes = readSector(disk, path)
    if (bytes?.length === SECTOR_BYTES) return
    // The file is incomplete if a crash interrupted its creation. Remove it and create it again.
    if (bytes !== undefined) disk.remove(path)
    disk.create(path, SECTOR_BYTES)
    disk.sync(path)
    disk.syncDirectory(path.slice(0, path.lastIndexOf('/')))
  }

  /**
   * Stores `sequence` as the number of the last durable log record. The stored number survives a
   * power failure only after `sync`.
   */
  move(sequence: number): void {
    const bytes = new Uint8Array(SECTOR_BYTES)
    const view = new DataView(bytes.buffer)
    bytes.set(new TextEncoder().encode(MAGIC))
    view.setUint32(VERSION_AT, FORMAT_VERSION)
    view.setBigUint64(RAFT_ID_AT, BigInt(this.#raftId))
    view.setBigUint64(SEQUENCE_AT, BigInt(sequence))
    view.setUint32(CRC_AT, crc32c(bytes.subarray(0, CRC_AT)))
    this.#disk.write(this.#path, 0, bytes)
  }

  sync(): void {
    this.#disk.sync(this.#path)
  }
}

function readSector(disk: Disk, path: string): Uint8Array | undefined {
  try {
    return disk.read(path, 0, SECTOR_BYTES)
  } catch (error) {
    if (isDiskError(error, 'not-found')) return undefined
    throw error
  }
}
