/** Reads and writes a block file past the page cache, which the storage daemons bypass too. */
import { constants, type FileHandle, open } from 'node:fs/promises'
import { MIB } from '../../../lib/amount.ts'
import type { Extent } from './bitmap-reader.ts'

declare const WebAssembly: { Memory: new (pages: { initial: number }) => { buffer: ArrayBuffer } }

/** One call moves at most this much. */
export const DIRECT_BYTES_MAX: number = 8 * MIB
const PAGE_BYTES = 65_536

export class DirectFile implements AsyncDisposable {
  readonly size: number
  readonly #path: string
  readonly #handle: FileHandle
  /** Direct I/O needs aligned memory, which only WebAssembly offers. */
  readonly #memory = Buffer.from(
    new WebAssembly.Memory({ initial: DIRECT_BYTES_MAX / PAGE_BYTES }).buffer,
  )

  private constructor(path: string, handle: FileHandle, size: number) {
    this.#path = path
    this.#handle = handle
    this.size = size
  }

  static async open(path: string, mode: 'read' | 'write'): Promise<DirectFile> {
    const access = mode === 'read' ? constants.O_RDONLY : constants.O_RDWR
    const handle = await open(path, access | constants.O_DIRECT)
    return new DirectFile(path, handle, (await handle.stat()).size)
  }

  /** The result is valid until the next call. */
  async read(offset: number, length: number): Promise<Buffer> {
    const { bytesRead } = await this.#handle.read(this.#memory, 0, length, offset)
    if (bytesRead < length) throw new Error(`${this.#path} could be read only in part`)
    return this.#memory.subarray(0, length)
  }

  /** Returns these parts in one buffer, which is valid until the next call. A few are read at a time. */
  async readAll(extents: readonly Extent[]): Promise<Buffer> {
    let [next, bytes] = [0, 0]
    const work = async (): Promise<void> => {
      for (let extent = extents[next++]; extent !== undefined; extent = extents[next++]) {
        const [at, length] = [bytes, extent.end - extent.start]
        bytes += length
        const { bytesRead } = await this.#handle.read(this.#memory, at, length, extent.start)
        if (bytesRead < length) throw new Error(`${this.#path} could be read only in part`)
      }
    }
    await Promise.all([work(), work(), work()])
    return this.#memory.subarray(0, bytes)
  }

  async write(offset: number, data: Uint8Array): Promise<void> {
    if (offset + data.length > this.size) throw new Error(`a block lies outside of ${this.#path}`)
    this.#memory.set(data)
    const { bytesWritten } = await this.#handle.write(this.#memory, 0, data.length, offset)
    if (bytesWritten < data.length) throw new Error(`${this.#path} could be written only in part`)
  }

  sync(): Promise<void> {
    return this.#handle.sync()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#handle.close()
  }
}
