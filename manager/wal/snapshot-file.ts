/**
 * Writes and reads snapshot files, which use the same record format and encryption as the log. A
 * snapshot is split into chunks, so that hundreds of megabytes can be processed in small steps. The
 * file gets its final name once it is complete and synced. Recovery ignores the file until a log
 * record refers to it. `wal.ts` and its caller decide when to take and delete snapshots.
 */
import { assert } from '../../lib/assert.ts'
import { type Disk, isDiskError } from '../../lib/disk.ts'
import type { Random } from '../../lib/random.ts'
import {
  decodeSnapshotEnd,
  decodeSnapshotMetadata,
  encodeSnapshotEnd,
  encodeSnapshotMetadata,
  type SnapshotMeta,
} from '../../proto/gen/wal.ts'
import { encodeRecord, parseFrame, type RecordType, recordBytes } from './record.ts'
import {
  type DataKeys,
  type FileCipher,
  newDamageError,
  newFileStart,
  openFileStart,
  SECTOR_BYTES,
} from './seal.ts'
import { checkIdentity, NUMBER_DIGITS, openRecord, type WalIdentity } from './segment.ts'

const SUFFIX = '.snapshot'
/** The maximum size of the snapshot data in one record. */
export const CHUNK_BYTES_MAX: number = 1024 * 1024
/** How many bytes are written between syncs. The limit keeps each sync short. */
const UNSYNCED_BYTES_MAX = 8 * CHUNK_BYTES_MAX

export type SnapshotFileOptions = {
  readonly identity: WalIdentity
  readonly keys: DataKeys
  readonly random: Random
}

/**
 * Returns a snapshot's file name. The numbers are zero-padded so that names sort in snapshot order.
 */
export function formatSnapshotName(meta: SnapshotMeta): string {
  const index = String(meta.index).padStart(NUMBER_DIGITS, '0')
  const term = String(meta.term).padStart(NUMBER_DIGITS, '0')
  return `${index}-${term}${SUFFIX}`
}

/** Returns the names of all snapshot files in a directory, oldest first. */
export function listSnapshots(disk: Disk, directory: string): readonly string[] {
  return disk.list(directory).filter((name) => name.endsWith(SUFFIX))
}

/** Writes a snapshot file. After an error, the caller may only call `abort`. */
export class SnapshotWriter {
  readonly meta: SnapshotMeta
  readonly #disk: Disk
  readonly #directory: string
  readonly #temporary: string
  readonly #cipher: FileCipher
  #at = SECTOR_BYTES
  #sequence = 0
  #sizeBytes = 0
  #unsyncedBytes = 0
  #isOpen = true

  constructor(
    disk: Disk,
    directory: string,
    options: SnapshotFileOptions & { meta: SnapshotMeta },
  ) {
    this.meta = options.meta
    this.#disk = disk
    this.#directory = directory
    this.#temporary = `${directory}/${formatSnapshotName(options.meta)}.tmp`
    const { header, cipher } = newFileStart('snapshot', options.keys, options.random)
    this.#cipher = cipher
    const metadata = { ...options.identity, snapshot: options.meta }
    disk.create(this.#temporary, 0)
    try {
      disk.write(this.#temporary, 0, header)
      this.#put('metadata', encodeSnapshotMetadata(metadata))
    } catch (error) {
      if (isDiskError(error, 'enospc')) this.abort()
      throw error
    }
  }

  /** Appends data to the snapshot. A reader may get the data back in chunks of a different size. */
  write(bytes: Uint8Array): void {
    assert(this.#isOpen, 'a snapshot is written before it is finished')
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES_MAX) {
      this.#put('chunk', bytes.subarray(at, at + CHUNK_BYTES_MAX))
    }
    this.#sizeBytes += bytes.length
  }

  /**
   * Completes and syncs the file, and renames it to its final name. The snapshot takes effect only
   * when a log batch refers to it.
   */
  finish(): void {
    assert(this.#isOpen, 'a snapshot is finished once')
    this.#put('end', encodeSnapshotEnd({ sizeBytes: this.#sizeBytes }))
    this.#isOpen = false
    this.#disk.sync(this.#temporary)
    this.#disk.rename(this.#temporary, `${this.#directory}/${formatSnapshotName(this.meta)}`)
    this.#disk.syncDirectory(this.#directory)
  }

  abort(): void {
    if (!this.#isOpen) return
    this.#isOpen = false
    this.#disk.remove(this.#temporary)
  }

  #put(type: RecordType, plaintext: Uint8Array): void {
    const record = { type, sequence: this.#sequence, plaintext }
    const bytes = encodeRecord(record, this.#cipher)
    this.#disk.write(this.#temporary, this.#at, bytes)
    this.#sequence += 1
    this.#at += bytes.length
    this.#unsyncedBytes += bytes.length
    if (this.#unsyncedBytes < UNSYNCED_BYTES_MAX) return
    this.#disk.sync(this.#temporary)
    this.#unsyncedBytes = 0
  }
}

export type SnapshotSource = {
  readonly meta: SnapshotMeta
  readonly identity: WalIdentity
  readonly keys: DataKeys
}

/**
 * Returns the id of the data key that encrypts the snapshot file. Throws if the start of the file
 * is invalid.
 */
export function checkSnapshotFile(disk: Disk, directory: string, source: SnapshotSource): number {
  return openSnapshotFile(disk, directory, source).cipher.keyId
}

/**
 * Yields the contents of a snapshot in chunks. Damage is detected only on reaching the damaged
 * part, so the caller must read all chunks before relying on any.
 */
export function* readSnapshotFile(
  disk: Disk,
  directory: string,
  source: SnapshotSource,
): Generator<Uint8Array, void, undefined> {
  const file = openSnapshotFile(disk, directory, source)
  let at = file.chunksAt
  let sizeBytes = 0
  for (let sequence = 1; ; sequence++) {
    const record = readRecord(disk, file, { at, sequence })
    at = record.end
    if (record.type === 'end') {
      if (decodeSnapshotEnd(record.plaintext).sizeBytes === sizeBytes) break
      throw newDamageError(file.path, at, `the stored length is not ${sizeBytes}`)
    }
    sizeBytes += record.plaintext.length
    yield record.plaintext
  }
  if (at !== disk.size(file.path))
    throw newDamageError(file.path, at, 'it has extra data at the end')
}

type SnapshotFile = {
  readonly path: string
  readonly cipher: FileCipher
  readonly chunksAt: number
}

function openSnapshotFile(disk: Disk, directory: string, source: SnapshotSource): SnapshotFile {
  const path = `${directory}/${formatSnapshotName(source.meta)}`
  const bytes = readStart(disk, path)
  const cipher = openFileStart('snapshot', source.keys, { path, bytes })
  const file = { path, cipher, chunksAt: SECTOR_BYTES }
  const record = readRecord(disk, file, { at: SECTOR_BYTES, sequence: 0 })
  const { clusterId, raftId, snapshot } = decodeSnapshotMetadata(record.plaintext)
  checkIdentity(path, { clusterId, raftId }, source.identity)
  if (snapshot?.index !== source.meta.index || snapshot.term !== source.meta.term) {
    throw newDamageError(path, SECTOR_BYTES, 'it holds another snapshot, so it was renamed')
  }
  return { ...file, chunksAt: record.end }
}

function readStart(disk: Disk, path: string): Uint8Array {
  try {
    return disk.read(path, 0, SECTOR_BYTES)
  } catch (error) {
    if (!isDiskError(error, 'not-found')) throw error
    throw newDamageError(path, 0, 'the log records this snapshot, but its file is missing')
  }
}

function readRecord(
  disk: Disk,
  file: SnapshotFile,
  place: { readonly at: number; readonly sequence: number },
): { readonly type: RecordType; readonly plaintext: Uint8Array; readonly end: number } {
  const { at, sequence } = place
  const bytes = disk.read(file.path, at, recordBytes(CHUNK_BYTES_MAX))
  const frame = parseFrame(bytes, 0)
  if (frame.kind !== 'record') {
    throw newDamageError(file.path, at, `the checksum of record ${sequence} is wrong`)
  }
  const isFirst = frame.type === 'metadata'
  if (frame.sequence !== sequence || frame.type === 'batch' || isFirst !== (sequence === 0)) {
    throw newDamageError(file.path, at, `record ${sequence} of a snapshot was expected`)
  }
  const plaintext = openRecord(file.path, file.cipher, { at, frame })
  return { type: frame.type, plaintext, end: at + frame.end }
}
