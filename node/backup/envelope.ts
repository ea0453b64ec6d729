/**
 * Encrypts and decrypts a backup file as a stream (docs/contributing/backup-format.md). The file is
 * a plain header, followed by authenticated chunks that all have one size. A wrong password, a
 * truncated file, a changed byte and a newer format therefore each get their own error.
 * `contents.ts` describes what is inside.
 */

import {
  createCipheriv,
  createDecipheriv,
  hash,
  randomBytes,
  scrypt,
  timingSafeEqual,
} from 'node:crypto'
import { ByteReader } from '../../engine/images/format/byte-reader.ts'
import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import { refusal, type SwarmError } from '../../lib/errors.ts'
import { integerAt, type Json, parseJson, textAt } from '../../lib/json/json.ts'
import { VERSION } from '../io/version.ts'

const FORMAT = 1
const MAGIC = Buffer.from('tsswarm backup\n')
export const HEADER_BYTES = 512
const CHECKSUM_BYTES = 32
const FIELDS_END = HEADER_BYTES - CHECKSUM_BYTES
export const CHUNK_BYTES = 65_536
const TAG_BYTES = 16
const LENGTH_BYTES = 4
const DATA_BYTES = CHUNK_BYTES - TAG_BYTES - LENGTH_BYTES
const KEY_BYTES = 32
const CIPHER = 'aes-256-gcm'

/** The parameters of scrypt. It needs 128 * N * r bytes of memory. */
export type Cost = { readonly N: number; readonly r: number; readonly p: number }

const COST: Cost = { N: 2 ** 16, r: 8, p: 2 }
/** The header is read before anything is authenticated, so its demands have limits. */
const COST_MAX: Cost = { N: 2 ** 18, r: 8, p: 16 }

type Keys = { readonly key: Buffer; readonly check: Buffer }

/** Returns the size of the file that holds this many bytes. */
export function getSealedBytes(plainBytes: number): number {
  return HEADER_BYTES + (Math.floor(plainBytes / DATA_BYTES) + 1) * CHUNK_BYTES
}

/** The caller must append `appendixBytes` bytes, which are neither encrypted nor authenticated. */
export async function* seal(
  plain: AsyncIterable<Uint8Array>,
  password: Uint8Array,
  cost: Cost = COST,
  appendixBytes = 0,
): AsyncGenerator<Uint8Array, void> {
  const salt = randomBytes(KEY_BYTES).toString('hex')
  const { key, check } = await deriveKeys(password, salt, cost)
  const header = encodeHeader({
    format: FORMAT,
    version: VERSION,
    scrypt: { ...cost, salt },
    check: check.toString('hex'),
    ...(appendixBytes > 0 && { appendixBytes }),
  })
  yield header
  const reader = new ByteReader(plain)
  try {
    for (let number = 0, length = DATA_BYTES; length === DATA_BYTES; number += 1) {
      const data = await reader.take(DATA_BYTES)
      length = data.length
      const block = Buffer.alloc(LENGTH_BYTES + DATA_BYTES)
      data.copy(block, block.writeUInt32BE(length))
      const cipher = createCipheriv(CIPHER, key, nonceOf(number)).setAAD(header)
      yield Buffer.concat([cipher.update(block), cipher.final(), cipher.getAuthTag()])
    }
  } finally {
    await reader.close()
  }
}

/**
 * Yields only authenticated bytes, and then the appendix, which the caller must check against them.
 * The file is complete only if the stream ends without an error.
 */
export async function* unseal(
  file: AsyncIterable<Uint8Array>,
  password: Uint8Array,
): AsyncGenerator<Uint8Array, void> {
  const reader = new ByteReader(file)
  try {
    const header = await reader.take(HEADER_BYTES)
    const fields = decodeHeader(header)
    const key = await unlock(fields, password)
    let endBytes = HEADER_BYTES
    for (let number = 0, length = DATA_BYTES; length === DATA_BYTES; number += 1) {
      const offset = HEADER_BYTES + number * CHUNK_BYTES
      const chunk = await reader.take(CHUNK_BYTES)
      if (chunk.length < CHUNK_BYTES) throw newTruncation(offset + chunk.length)
      const decipher = createDecipheriv(CIPHER, key, nonceOf(number)).setAAD(header)
      const block = decipher
        .setAuthTag(chunk.subarray(-TAG_BYTES))
        .update(chunk.subarray(0, -TAG_BYTES))
      try {
        decipher.final()
      } catch {
        throw newDamage(`it was changed between bytes ${offset} and ${offset + CHUNK_BYTES}`)
      }
      length = block.readUInt32BE()
      yield block.subarray(LENGTH_BYTES, LENGTH_BYTES + length)
      endBytes += CHUNK_BYTES
    }
    const sizeBytes = endBytes + integerAt(fields, 'appendixBytes')
    for await (const piece of reader.stream(sizeBytes - endBytes)) {
      endBytes += piece.length
      yield piece
    }
    if (endBytes < sizeBytes) throw newTruncation(endBytes)
    if ((await reader.take(1)).length > 0) throw newDamage('other data follows its end')
  } finally {
    await reader.close()
  }
}

export function newDamage(reason: string): SwarmError {
  return refusal(`the backup is damaged: ${reason}. Use another copy or an earlier backup`)
}

export function newTooNew(version: string): SwarmError {
  return refusal(
    `the backup was made by tsswarm ${toOwnVersion(version)}, which is newer than this host's ${toOwnVersion(VERSION)}: install that version or a later one`,
  )
}

function newTruncation(bytes: number): SwarmError {
  return refusal(
    `the backup is truncated: it ends after ${bytes} bytes. Copy it again, or use an earlier backup`,
  )
}

export function encodeHeader(fields: Json): Buffer {
  const text = `${JSON.stringify(fields).padEnd(FIELDS_END - MAGIC.length - 1)}\n`
  const start = Buffer.concat([MAGIC, Buffer.from(text)])
  return Buffer.concat([start, hash('sha256', start, 'buffer')])
}

function decodeHeader(header: Buffer): Json {
  const start = header.subarray(0, FIELDS_END)
  const text = start.subarray(MAGIC.length).toString()
  const isMarked = start.subarray(0, MAGIC.length).equals(MAGIC.subarray(0, start.length))
  // With its fields in place, a file whose first line differs is a damaged backup.
  if (!isMarked && !text.startsWith('{"format":')) throw refusal('the file is not a tsswarm backup')
  if (header.length < HEADER_BYTES) throw newTruncation(header.length)
  if (!hash('sha256', start, 'buffer').equals(header.subarray(FIELDS_END)))
    throw newDamage('its header was changed')
  const fields = parseJson(text)
  if (integerAt(fields, 'format') > FORMAT) throw newTooNew(textAt(fields, 'version'))
  return fields
}

async function unlock(fields: Json, password: Uint8Array): Promise<Buffer> {
  const read = (name: keyof Cost): number => integerAt(fields, 'scrypt', name)
  const cost = { N: read('N'), r: read('r'), p: read('p') }
  const isInRange = (['N', 'r', 'p'] as const).every(
    (name) => cost[name] >= 1 && cost[name] <= COST_MAX[name],
  )
  const expected = Buffer.from(textAt(fields, 'check'), 'hex')
  const invalid = newDamage('its header has invalid values')
  if (!isInRange || expected.length !== KEY_BYTES) throw invalid
  const { key, check } = await deriveKeys(password, textAt(fields, 'scrypt', 'salt'), cost).catch(
    () => Promise.reject(invalid),
  )
  if (!timingSafeEqual(check, expected))
    throw refusal('the password of the backup is wrong: give the one with which it was made')
  return key
}

/** scrypt runs on a thread of the pool, so the daemon goes on meanwhile. */
function deriveKeys(password: Uint8Array, saltHex: string, cost: Cost): Promise<Keys> {
  const options = { ...cost, maxmem: 2 * 128 * COST_MAX.N * COST_MAX.r }
  return new Promise((resolve, reject) => {
    scrypt(password, Buffer.from(saltHex, 'hex'), 2 * KEY_BYTES, options, (error, bytes) => {
      if (error) reject(error)
      else resolve({ key: bytes.subarray(0, KEY_BYTES), check: bytes.subarray(KEY_BYTES) })
    })
  })
}

/** Each file has a key of its own, so the chunk's number is a safe nonce. It also fixes the order. */
function nonceOf(number: number): Buffer {
  const nonce = Buffer.alloc(12)
  nonce.writeUIntBE(number, 6, 6)
  return nonce
}
