/**
 * Encrypts log and snapshot files. Each file has its own key, derived with HKDF from the member's
 * data key and a random salt in the file header. A record's nonce is its sequence number. A file is
 * written only once, by a single process, with increasing sequence numbers, so no nonce is reused
 * with the same key.
 *
 * The header also holds the data key's id, so old files stay readable after a key rotation.
 * `node/identity/data-keys.ts` manages the data keys. docs/contributing/log.md describes the
 * format.
 */
import { assert, defined } from '../../lib/assert.ts'
import { crc32c } from '../../lib/crc32c.ts'
import {
  hkdfSha256,
  KEY_BYTES,
  NONCE_BYTES,
  newSealKey,
  open,
  type SealKey,
  seal,
} from '../../lib/crypto.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { Random } from '../../lib/random.ts'

/** The number of bytes that a disk writes atomically. Torn-write detection depends on this. */
export const SECTOR_BYTES = 512

/**
 * The file format version. A file with a higher version is refused with an error that asks the
 * operator to upgrade.
 */
export const FORMAT_VERSION = 1

export type FileType = 'segment' | 'snapshot'

const MAGIC_BY_TYPE: Readonly<Record<FileType, string>> = {
  segment: 'tsswmlog',
  snapshot: 'tsswmsnp',
}

export const VERSION_AT = 8
const KEY_ID_AT = 12
const SALT_AT = 16
const SALT_BYTES = 32
export const CRC_AT: number = SECTOR_BYTES - 4

/** The encryption keys for the log and snapshots. New files use key `currentId`. */
export type DataKeys = {
  readonly currentId: number
  /** The keys, by id. Each is 32 random bytes. */
  readonly keys: ReadonlyMap<number, Uint8Array>
}

/**
 * Creates the error for a damaged log or snapshot file. The message contains the file name, the
 * byte offset and `reason`, and tells the operator how to recover.
 */
export function newDamageError(file: string, offset: number, reason: string): SwarmError {
  return new SwarmError(
    'data-loss',
    `"${file}" is damaged at byte ${offset}: ${reason}; this manager's log cannot be trusted: ` +
      'start the daemon once with --rebuild, which downloads the log from the other managers',
    { facts: { kind: 'damage', file, offset, reason } },
  )
}

/** Encrypts and decrypts the records of one file. */
export class FileCipher {
  readonly keyId: number
  readonly #key: SealKey
  /**
   * The sequence number of the last record that was encrypted. Each record must have a higher
   * number than the one before it, so that no nonce is used twice.
   */
  #sealedSequence = -1

  constructor(keyId: number, key: Uint8Array) {
    this.keyId = keyId
    this.#key = newSealKey(key)
  }

  seal(sequence: number, plaintext: Uint8Array, associated: Uint8Array): Uint8Array {
    assert(sequence > this.#sealedSequence, 'a nonce is used once', {
      sequence,
      sealedSequence: this.#sealedSequence,
    })
    this.#sealedSequence = sequence
    return seal(this.#key, plaintext, { nonce: nonceOf(sequence), associated })
  }

  /**
   * Decrypts a record. Returns undefined if the record was encrypted with a different key or has
   * been modified.
   */
  open(sequence: number, sealed: Uint8Array, associated: Uint8Array): Uint8Array | undefined {
    return open(this.#key, sealed, { nonce: nonceOf(sequence), associated })
  }
}

export type FileStart = {
  /** The file's first sector. It holds the salt and key id needed to decrypt the file. */
  readonly header: Uint8Array
  readonly cipher: FileCipher
}

/**
 * Creates the header of a new file, with a new random salt. Also creates the cipher for the records
 * of the file.
 */
export function newFileStart(type: FileType, keys: DataKeys, random: Random): FileStart {
  const key = defined(keys.keys.get(keys.currentId), 'the current data key is among the keys')
  const header = new Uint8Array(SECTOR_BYTES)
  const view = new DataView(header.buffer)
  header.set(new TextEncoder().encode(MAGIC_BY_TYPE[type]))
  view.setUint32(VERSION_AT, FORMAT_VERSION)
  view.setUint32(KEY_ID_AT, keys.currentId)
  header.set(random.bytes(SALT_BYTES), SALT_AT)
  view.setUint32(CRC_AT, crc32c(header.subarray(0, CRC_AT)))
  return { header, cipher: newCipher(type, keys.currentId, key, header) }
}

/**
 * Returns the cipher for the records of an existing file. Throws an error if the header of the file
 * is not valid or if its data key is missing.
 */
export function openFileStart(
  type: FileType,
  keys: DataKeys,
  file: { readonly path: string; readonly bytes: Uint8Array },
): FileCipher {
  const header = file.bytes.subarray(0, SECTOR_BYTES)
  if (header.length < SECTOR_BYTES) throw newDamageError(file.path, 0, 'its header is cut off')
  const view = new DataView(header.buffer, header.byteOffset, SECTOR_BYTES)
  if (crc32c(header.subarray(0, CRC_AT)) !== view.getUint32(CRC_AT)) {
    throw newDamageError(file.path, 0, "its header's checksum is wrong")
  }
  if (new TextDecoder().decode(header.subarray(0, VERSION_AT)) !== MAGIC_BY_TYPE[type]) {
    throw newDamageError(file.path, 0, `it is not a ${type} file`)
  }
  refuseNewer(file.path, view.getUint32(VERSION_AT))
  const keyId = view.getUint32(KEY_ID_AT)
  const key = keys.keys.get(keyId)
  if (key === undefined) {
    throw new SwarmError(
      'failed-precondition',
      `"${file.path}" is sealed with data key ${keyId}, which this node does not hold`,
      { facts: { kind: 'unknown-key', file: file.path, keyId } },
    )
  }
  return newCipher(type, keyId, key, header)
}

function newCipher(type: FileType, keyId: number, key: Uint8Array, header: Uint8Array): FileCipher {
  const fileKey = hkdfSha256(key, {
    salt: header.subarray(SALT_AT, SALT_AT + SALT_BYTES),
    info: `tsswarm wal ${type} ${FORMAT_VERSION}`,
    lengthBytes: KEY_BYTES,
  })
  return new FileCipher(keyId, fileKey)
}

function refuseNewer(file: string, version: number): void {
  if (version === FORMAT_VERSION) return
  throw new SwarmError(
    'failed-precondition',
    `"${file}" has format ${version}, but this version knows only ${FORMAT_VERSION}: upgrade first`,
    { facts: { kind: 'newer-format', file, version } },
  )
}

/** Returns a record's nonce, which is its sequence number as 12 big-endian bytes. */
function nonceOf(sequence: number): Uint8Array {
  const nonce = new Uint8Array(NONCE_BYTES)
  new DataView(nonce.buffer).setBigUint64(NONCE_BYTES - 8, BigInt(sequence))
  return nonce
}
