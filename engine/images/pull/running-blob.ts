/**
 * Lets other nodes read a blob (such as an image layer) while containerd is still downloading it. A
 * large layer then reaches all nodes in about the time of one download.
 *
 * containerd's API returns only complete blobs, so this code reads directly from the `ingest`
 * folder of the content store. containerd moves the file when the download is complete, but a file
 * that is already open stays readable. If the folder does not exist, readers wait for the complete
 * blob.
 */
import { type FileHandle, open, readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import { unlessAborted } from '../../../lib/io/single-flight.ts'
import { PIECE_BYTES } from './content.ts'

export class RunningBlob {
  readonly #digest: string
  readonly #sizeBytes: number
  /**
   * The number of bytes that containerd has confirmed as stored. Other nodes can read the blob
   * during the download, but only up to this offset.
   */
  #offset = 0
  #state: 'running' | 'complete' | 'failed' = 'running'
  #changed: PromiseWithResolvers<void> = Promise.withResolvers()

  constructor(digest: string, sizeBytes: number) {
    this.#digest = digest
    this.#sizeBytes = sizeBytes
  }

  get offset(): number {
    return this.#offset
  }

  /** Records that containerd has stored all bytes before this position. */
  advance(offset: number): void {
    this.#offset = offset
    this.#notify()
  }

  end(state: 'complete' | 'failed'): void {
    this.#state = state
    if (state === 'complete') this.#offset = this.#sizeBytes
    this.#notify()
  }

  /**
   * Streams the blob's data as it arrives, starting at offset `from`. Returns undefined if the
   * download has not reached that offset or the file cannot be read. `store` is containerd's
   * content store folder. The file stays open until all data is read or the caller closes the
   * generator.
   */
  async follow(
    store: string,
    from: number,
    signal: AbortSignal,
  ): Promise<AsyncGenerator<Uint8Array, void> | undefined> {
    const file = this.#offset > from ? await openIngest(store, this.#digest) : undefined
    if (file === undefined) return undefined
    const chunks = this.#read(file, from, signal)
    // Advance the generator to its first `yield`. A generator that is closed before it starts skips
    // its cleanup code, which would leave the file open.
    await chunks.next()
    return chunks
  }

  async *#read(
    file: FileHandle,
    from: number,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array, void> {
    await using opened = file
    yield new Uint8Array()
    for (let at = from; at < this.#sizeBytes;) {
      const length = Math.min(PIECE_BYTES, this.#offset - at)
      if (length > 0) {
        const { bytesRead, buffer } = await opened.read(Buffer.alloc(length), 0, length, at)
        if (bytesRead === 0) throw interrupted()
        at += bytesRead
        yield buffer.subarray(0, bytesRead)
      } else if (this.#state === 'failed') throw interrupted()
      else await unlessAborted(this.#changed.promise, signal)
    }
  }

  #notify(): void {
    this.#changed.resolve()
    this.#changed = Promise.withResolvers()
  }
}

/**
 * Opens the file that containerd is downloading the blob into. Each download has its own folder
 * under `ingest`, with a `ref` file that holds the download's name.
 */
async function openIngest(store: string, digest: string): Promise<FileHandle | undefined> {
  const ingest = join(store, 'ingest')
  for (const folder of await readdir(ingest).catch(() => [])) {
    const ref = await readFile(join(ingest, folder, 'ref'), 'utf8').catch(() => '')
    if (ref.endsWith(`blob-${digest}`))
      return open(join(ingest, folder, 'data'), 'r').catch(() => undefined)
  }
  return undefined
}

function interrupted(): SwarmError {
  return new SwarmError('unavailable', 'the download on this node was interrupted', {
    retriable: true,
  })
}
