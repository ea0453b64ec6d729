/**
 * Checks that a host never encrypts two different log records with the same key and nonce.
 * Otherwise, anyone with two copies of the disk from different times could recover both records.
 *
 * The key is derived from the salt in a file's first sector. The nonce is derived from the record's
 * sequence number (docs/contributing/log.md). The checker parses both values from the written
 * bytes, without using the production code. A nonce counts as used once it is written, even if a
 * crash undoes the write.
 */
const HEADER_BYTES = 512
const MAGIC_BYTES = 8
const SEGMENT_MAGIC = 'tsswmlog'
const SNAPSHOT_MAGIC = 'tsswmsnp'
const SALT_AT = 12
const SALT_END = 48
const RECORD_HEADER_BYTES = 24
const SEQUENCE_AT = 8
const LENGTH_AT = 16
const SECTOR_BYTES = 512
const SEGMENT_SUFFIX = '.segment'

export class SealChecker {
  /**
   * Maps each pair of encryption key and sequence number to a hash of the record that was encrypted
   * with that pair.
   */
  readonly #used = new Map<string, string>()
  /** The encryption key of each file being written, by path. */
  readonly #keys = new Map<string, string>()
  /**
   * The encryption key of the log segment file that was just renamed. The checker assumes that the
   * next segment write goes to the renamed file.
   */
  #renamedKey: string | undefined;

  /**
   * Checks that a disk operation on the host's Raft log does not reuse an encryption nonce. Call it
   * before the operation runs. Returns a description of each reuse.
   */
  *observe(operation: string, path: string, bytes: Uint8Array | undefined): Iterable<string> {
    if (operation === 'rename') {
      const key = this.#keys.get(path)
      if (key?.startsWith(SEGMENT_MAGIC)) this.#renamedKey = key
      this.#keys.delete(path)
      return
    }
    if (operation !== 'write' || bytes === undefined) return
    if (isHeader(bytes)) this.#keys.set(path, keyOf(bytes))
    else yield* this.#checkRecords(path, bytes)
  }

  *#checkRecords(path: string, bytes: Uint8Array): Iterable<string> {
    // The checker tracks each file's encryption key by path, but is not told the new path of a
    // renamed log segment. Assume that the first segment write after a rename uses the new path.
    if (this.#renamedKey !== undefined && path.endsWith(SEGMENT_SUFFIX)) {
      this.#keys.set(path, this.#renamedKey)
      this.#renamedKey = undefined
    }
    const key = this.#keys.get(path)
    if (key === undefined) return
    for (let at = 0; at + RECORD_HEADER_BYTES <= bytes.length;) {
      const view = new DataView(bytes.buffer, bytes.byteOffset + at)
      const length = view.getUint32(LENGTH_AT)
      if (length === 0) return
      const sequence = Number(view.getBigUint64(SEQUENCE_AT))
      const end = at + RECORD_HEADER_BYTES + length
      const sealed = hashOf(bytes.subarray(at + RECORD_HEADER_BYTES, end))
      const before = this.#used.get(`${key}/${sequence}`)
      if (before !== undefined && before !== sealed)
        yield `D: nonce ${sequence} was used under one key for two records, the second in "${path}"`
      this.#used.set(`${key}/${sequence}`, sealed)
      at = Math.ceil(end / SECTOR_BYTES) * SECTOR_BYTES
    }
  }
}

function isHeader(bytes: Uint8Array): boolean {
  return bytes.length === HEADER_BYTES && [SEGMENT_MAGIC, SNAPSHOT_MAGIC].includes(magicOf(bytes))
}

function magicOf(header: Uint8Array): string {
  return String.fromCharCode(...header.subarray(0, MAGIC_BYTES))
}

/**
 * Returns a string that identifies a log file's encryption key. It consists of the header fields
 * that the key is derived from.
 */
function keyOf(header: Uint8Array): string {
  return `${magicOf(header)}/${Buffer.from(header.subarray(SALT_AT, SALT_END)).toString('base64')}`
}

function hashOf(bytes: Uint8Array): string {
  let hash = 0x811c9dc5
  for (const byte of bytes) hash = Math.imul(hash ^ byte, 0x01000193) >>> 0
  return `${bytes.length}/${hash}`
}
