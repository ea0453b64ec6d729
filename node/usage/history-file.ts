/**
 * The file of a manager's usage history. It has a random salt, and then the pages, each with its
 * length before it. Each page is encrypted by itself, so damage costs only a part of the history.
 * The key comes from that of the Raft log, so autolock covers the file, and no other node reads it.
 *
 * The main thread handles one page at a time, and waits for the disk in between.
 */
import { randomBytes } from 'node:crypto'
import { type FileHandle, mkdir, open, rename, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { defined } from '../../lib/assert.ts'
import { hkdfSha256, KEY_BYTES } from '../../lib/crypto.ts'
import { decodeUsagePage, encodeUsagePage, type UsagePage } from '../../proto/gen/usage-history.ts'
import { newStateSeal, type StateSeal } from '../io/state-seal.ts'

const SALT_BYTES = 32
const LENGTH_BYTES = 4
const PAGE_BYTES_MAX = 4 * 1024 * 1024
/** The Raft log and the tasks need the last free space more than the charts do. */
const FREE_BYTES_MIN = 64 * 1024 * 1024

type Keys = { readonly currentId: number; readonly keys: ReadonlyMap<number, Uint8Array> }

export class HistoryFile {
  readonly path: string
  readonly #folder: string
  readonly #keys: () => Keys

  constructor(folder: string, keys: () => Keys) {
    this.path = join(folder, 'history')
    this.#folder = folder
    this.#keys = keys
  }

  /** Yields each page that can be read. Throws at the end if the file has anything else. */
  async *load(): AsyncGenerator<UsagePage> {
    await using file = await open(this.path)
    const salt = await readBytes(file, SALT_BYTES)
    const seals = [...this.#keys().keys.values()].map((key) => newSeal(key, salt))
    let isWhole = salt.length === SALT_BYTES
    for (;;) {
      const head = await readBytes(file, LENGTH_BYTES)
      if (head.length === 0) break
      const length = head.length === LENGTH_BYTES ? head.readUInt32BE() : 0
      if (length === 0 || length > PAGE_BYTES_MAX) throw newDamageError()
      const sealed = await readBytes(file, length)
      const plain = seals.reduce<Uint8Array | undefined>(
        (found, seal) => found ?? seal.tryOpen(sealed),
        undefined,
      )
      if (plain === undefined) isWhole = false
      else yield decodeUsagePage(plain)
    }
    if (!isWhole) throw newDamageError()
  }

  /** Replaces the file, and returns its size. After an error or a power cut, the old one stays. */
  async save(pages: Iterable<UsagePage>): Promise<number> {
    const temporary = `${this.path}.tmp`
    await mkdir(this.#folder, { recursive: true, mode: 0o700 })
    try {
      const bytes = await this.#write(temporary, pages)
      await rename(temporary, this.path)
      await using folder = await open(this.#folder)
      await folder.sync()
      return bytes
    } finally {
      await rm(temporary, { force: true })
    }
  }

  async #write(path: string, pages: Iterable<UsagePage>): Promise<number> {
    const { currentId, keys } = this.#keys()
    const salt = randomBytes(SALT_BYTES)
    const seal = newSeal(defined(keys.get(currentId), 'the current key is among the keys'), salt)
    await using file = await open(path, 'w', 0o600)
    const { bavail, bsize } = await statfs(this.#folder)
    await file.writeFile(salt)
    let bytes = salt.length
    for (const page of pages) {
      const sealed = seal.seal(encodeUsagePage(page))
      const record = Buffer.concat([Buffer.alloc(LENGTH_BYTES), sealed])
      record.writeUInt32BE(sealed.length)
      bytes += record.length
      if (bavail * bsize - bytes < FREE_BYTES_MIN) throw new Error('the disk is almost full')
      await file.writeFile(record)
    }
    await file.sync()
    return bytes
  }
}

function newSeal(key: Uint8Array, salt: Uint8Array): StateSeal {
  return newStateSeal(
    hkdfSha256(key, { salt, info: 'tsswarm usage history 1', lengthBytes: KEY_BYTES }),
  )
}

async function readBytes(file: FileHandle, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length)
  return buffer.subarray(0, bytesRead)
}

function newDamageError(): Error {
  return new Error('the file is damaged, or is from another node')
}
