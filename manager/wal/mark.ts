/**
 * The mark is a small file that names the last log record known to be durable. If the log ends
 * before this record, acknowledged data has been lost: either the newest files are missing, or the
 * log's directory was replaced with an older copy. Nothing inside the directory could reveal this,
 * so the mark is stored outside of it.
 *
 * The mark is updated after each sync of the log, but is itself synced only when a new segment
 * starts. So after a crash, it may lag behind the log, but is never ahead of it. The mark is not
 * encrypted, because it protects only against accidents and not against attackers. docs/log.md
 * describes the format.
 */
import { crc32c } from '../../lib/crc32c.ts'
import { type Disk, isDiskError } from '../../lib/disk.ts'
import { isZero } from './record.ts'
import { FORMAT_VERSION, newDamageError, SECTOR_BYTES } from './seal.ts'

const MAGIC = 'tsswmmrk'
const VERSION_AT = 8
const RAFT_ID_AT = 16
const SEQUENCE_AT = 24
const CRC_AT = SECTOR_BYTES - 4

/**
 * Identifies the newest log record that is known to be on disk, by the member's Raft id and the
 * record's sequence number.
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
 * The mark file names the last record of the log that was safely on disk. If the log ends before
 * this record, a part of the log is missing, and this function throws an error.
 */
export function checkMark(
  disk: Disk,
  path: string,
  log: SafeMark & { readonly file: string; readonly offset: number },
): void {
  const mark = findMark(disk, path)
  if (mark === undefined || mark.raftId !== log.raftId || mark.sequence <= log.sequence) return
  const reason =
    `the log ends with record ${log.sequence} here, and record ${mark.sequence} was safe already: ` +
    'its newest files are missing, or it is an older copy'
  throw newDamageError(log.file, log.offset, reason)
}

/**
 * Updates the mark file, which names the last log record that is known to be on disk. The file has
 * its full size from the beginning, so updates succeed even if the disk is full.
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
    // If a crash interrupted the creation of this file, the file is incomplete. It is then removed
    // and created again.
    if (bytes !== undefined) disk.remove(path)
    disk.create(path, SECTOR_BYTES)
    disk.sync(path)
    disk.syncDirectory(path.slice(0, path.lastIndexOf('/')))
  }

  /**
   * Stores in the mark file that all records up to `sequence` are on disk. This update can get lost
   * in a power failure until `sync` is called.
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
