/**
 * Reads and writes image blobs, such as layers, in containerd's content store. An interrupted
 * download resumes where it left off, even after a daemon restart. containerd verifies each blob's
 * digest and rejects a mismatch. Every new blob is held by a lease, which protects it from
 * containerd's garbage collector.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { ignoreNotFound, isCode, SwarmError } from '../../../lib/errors.ts'
import { noteStreamed } from '../../../lib/io/buffer-garbage.ts'
import {
  emptyWriteContentRequest,
  type WriteContentRequest,
  type WriteContentResponse,
} from '../../../proto/gen/containerd/content.ts'
import type { ClientStream } from '../../../proto/rpc.ts'
import { type ContainerdClient, inNamespace } from '../../containerd/client.ts'
import type { Descriptor } from '../format/manifest.ts'
import type { BlobStream } from '../registry/registry.ts'

export type BlobWrite = {
  readonly descriptor: Pick<Descriptor, 'digest' | 'sizeBytes'>
  /**
   * Labels (`containerd.io/gc.ref.…`) that reference other blobs. containerd's garbage collector
   * keeps the referenced blobs as long as this blob exists.
   */
  readonly labels: ReadonlyMap<string, string>
  readonly leaseId: string
  /**
   * Opens a stream of the blob's data, starting at `offset`. After an interrupted transfer, this
   * function is called again with a new offset.
   */
  readonly open: (offset: number) => Promise<BlobStream>
  /** Called periodically with the number of bytes stored so far. */
  readonly onOffset?: (offset: number) => void
  readonly signal: AbortSignal
}

type Writer = ClientStream<WriteContentResponse, WriteContentRequest>

export const PIECE_BYTES: number = 512 * 1024
/**
 * The maximum number of unacknowledged write requests to containerd. Waiting for each
 * acknowledgement would slow down the transfer on a busy host. With more requests, their buffers would
 * live too long for `noteStreamed` to free them.
 */
const WRITES_AHEAD = 2
/** The maximum number of consecutive download attempts that make no progress. */
const ATTEMPTS_MAX = 5
const BACKOFF_MS = 300
const LOCK_WAIT_MS = 60_000

export class Content {
  readonly #client: ContainerdClient

  constructor(client: ContainerdClient) {
    this.#client = client
  }

  /**
   * Returns the blob's data. Returns undefined if the blob is not in the store or is larger than
   * `bytesMax`.
   */
  async find(digest: string, bytesMax: number): Promise<Uint8Array | undefined> {
    // containerd stops at the blob's end, so one byte more reveals a blob that is too large.
    const request = { digest, offset: 0, size: bytesMax + 1 }
    const pieces: Uint8Array[] = []
    try {
      for await (const { data } of this.#client.content.read(request, inNamespace()))
        pieces.push(data)
    } catch (error) {
      return ignoreNotFound(error)
    }
    const bytes = Buffer.concat(pieces)
    return bytes.length > bytesMax ? undefined : bytes
  }

  async *read(digest: string, signal: AbortSignal, offset = 0): AsyncGenerator<Uint8Array, void> {
    const request = { digest, offset, size: 0 }
    const options = inNamespace({ signal, deadlineMs: Infinity })
    for await (const { data } of this.#client.content.read(request, options)) {
      noteStreamed(data.length)
      yield data
    }
  }

  async has(digest: string): Promise<boolean> {
    return (await this.#findSize(digest)) !== undefined
  }

  /**
   * Stores the blob with its labels. Throws SwarmError `data-loss` if its size or digest is wrong.
   */
  async write(blob: BlobWrite): Promise<void> {
    try {
      await this.#downloadInTurn(blob)
    } catch (error) {
      if (!isCode(error, 'already-exists')) throw error
      const { digest, sizeBytes } = blob.descriptor
      const found = await this.#findSize(digest)
      if (found !== undefined && found !== sizeBytes) throw wrongSize(blob.descriptor, found)
      await this.label(digest, blob.labels)
    }
  }

  async writeBytes(
    descriptor: Descriptor,
    bytes: Uint8Array,
    options: Omit<BlobWrite, 'descriptor' | 'open'>,
  ): Promise<void> {
    await this.write({
      ...options,
      descriptor,
      open: async (offset) => ({ offset, chunks: pieces(bytes.subarray(offset)) }),
    })
  }

  /** Stores a stream whose digest is not known in advance. `ref` is a unique name for this upload. */
  async writeUnknown(
    ref: string,
    chunks: AsyncIterable<Uint8Array>,
    options: { readonly leaseId: string; readonly signal: AbortSignal },
  ): Promise<BlobWrite['descriptor']> {
    using session = new WriteSession(this.#client, ref, options)
    await session.begin({ sizeBytes: 0, digest: '' })
    for await (const piece of coalesceChunks(chunks)) await session.write(piece)
    await session.settle()
    const { signal, leaseId } = options
    const sizeBytes = session.offset
    try {
      return { digest: await session.commit({ sizeBytes, digest: '' }, new Map()), sizeBytes }
    } catch (error) {
      if (!isCode(error, 'already-exists')) throw error
      const digest = /sha256:[0-9a-f]{64}/.exec(error.message)?.[0]
      if (digest === undefined) throw error
      const resource = { id: digest, type: 'content' }
      await this.#client.leases.addResource({ id: leaseId, resource }, inNamespace({ signal }))
      return { digest, sizeBytes }
    }
  }

  /** Returns the blob to which a label of the blob `digest` refers, if both exist. */
  async findReferenced(digest: string, key: string): Promise<BlobWrite['descriptor'] | undefined> {
    const found = await this.#client.content.info({ digest }, inNamespace()).catch(ignoreNotFound)
    const other = found?.info?.labels.get(key)
    if (other === undefined) return undefined
    const sizeBytes = await this.#findSize(other)
    return sizeBytes === undefined ? undefined : { digest: other, sizeBytes }
  }

  /** Adds labels to a stored blob. */
  async label(digest: string, labels: ReadonlyMap<string, string>): Promise<void> {
    if (labels.size === 0) return
    const info = { digest, size: 0, labels }
    const paths = [...labels.keys()].map((key) => `labels.${key}`)
    await this.#client.content.update({ info, updateMask: { paths } }, inNamespace())
  }

  /** containerd allows one writer for a blob, and two pulls can need the same manifest or layer. */
  async #downloadInTurn(blob: BlobWrite): Promise<void> {
    for (const untilMs = performance.now() + LOCK_WAIT_MS; ;) {
      try {
        return await this.#download(blob)
      } catch (error) {
        if (!isCode(error, 'unavailable') || !/\bref \S+ locked/.test(error.message)) throw error
        if (performance.now() > untilMs)
          throw new SwarmError('unavailable', error.message, { retriable: true })
      }
      await delay(BACKOFF_MS, undefined, { signal: blob.signal })
    }
  }

  /**
   * Downloads the blob. If partial data from an earlier attempt turns out to be corrupt, the
   * download restarts from the beginning.
   */
  async #download(blob: BlobWrite): Promise<void> {
    const outcome = await this.#attempt(blob)
    if (outcome === 'stored') return
    if (outcome === 'old-part-damaged' && (await this.#attempt(blob)) === 'stored') return
    const { digest } = blob.descriptor
    throw new SwarmError('data-loss', `blob ${digest} does not match its digest`, {
      retriable: true,
      facts: { digest },
    })
  }

  async #attempt(blob: BlobWrite): Promise<'stored' | 'damaged' | 'old-part-damaged'> {
    const { descriptor } = blob
    using session = new WriteSession(this.#client, `blob-${descriptor.digest}`, blob)
    await session.begin(descriptor)
    const begunAt = session.offset
    try {
      await this.#fill(session, blob)
      await session.commit(descriptor, blob.labels)
      return 'stored'
    } catch (error) {
      if (!isCode(error, 'failed-precondition') && !isCode(error, 'data-loss')) throw error
      // Delete the corrupt data so that the next attempt does not resume from it.
      await this.#client.content.abort({ ref: session.ref }, inNamespace()).catch(ignoreNotFound)
      if (error.code === 'data-loss') throw error
    }
    return begunAt > 0 ? 'old-part-damaged' : 'damaged'
  }

  async #fill(session: WriteSession, blob: BlobWrite): Promise<void> {
    const { sizeBytes } = blob.descriptor
    let furthest = session.offset
    let fruitless = 0
    while (session.offset < sizeBytes) {
      try {
        await session.pump(await blob.open(session.offset), blob)
        // Some servers end a transfer early without an error. In that case, request the rest.
        if (session.offset < sizeBytes) throw wrongSize(blob.descriptor, session.offset)
      } catch (error) {
        fruitless = session.offset > furthest ? 0 : fruitless + 1
        furthest = Math.max(furthest, session.offset)
        if (!isRetriable(error) || blob.signal.aborted || fruitless === ATTEMPTS_MAX) throw error
        await delay(BACKOFF_MS * 2 ** fruitless, undefined, { signal: blob.signal })
      }
    }
  }

  async #findSize(digest: string): Promise<number | undefined> {
    const found = await this.#client.content.info({ digest }, inNamespace()).catch(ignoreNotFound)
    return found?.info?.size
  }
}

/**
 * Writes one blob to containerd's store as a stream of write requests. containerd answers each
 * request.
 */
class WriteSession {
  readonly ref: string
  readonly #stream: Writer
  readonly #answers: AsyncIterator<WriteContentResponse>
  /** The number of bytes that containerd has acknowledged. */
  offset = 0
  /**
   * The blob offset for the next write request. The offset includes data that was sent but that
   * containerd has not acknowledged yet.
   */
  #end = 0
  /** The write requests that containerd has not acknowledged yet. */
  #writes: Promise<unknown>[] = []
  /** The error that ended the stream. Later calls fail with the same error. */
  #failure: unknown

  constructor(
    client: ContainerdClient,
    ref: string,
    options: { readonly leaseId: string; readonly signal: AbortSignal },
  ) {
    this.ref = ref
    const { leaseId, signal } = options
    this.#stream = client.content.write(inNamespace({ leaseId, signal, deadlineMs: Infinity }))
    this.#answers = this.#stream[Symbol.asyncIterator]()
  }

  /**
   * Asks containerd how much of the blob is already stored from an earlier attempt. Throws
   * SwarmError `already-exists` if the blob is complete.
   */
  async begin(blob: Pick<Descriptor, 'digest' | 'sizeBytes'>): Promise<void> {
    await this.#request({ action: 'stat', total: blob.sizeBytes, expected: blob.digest })
    this.#end = this.offset
  }

  /**
   * Sends a write request to containerd. If too many writes are in flight, first waits for the
   * oldest one to be acknowledged.
   */
  async write(data: Uint8Array): Promise<void> {
    if (this.#writes.length === WRITES_AHEAD) await this.#writes.shift()
    const write = this.#request({ action: 'write', offset: this.#end, data })
    // Prevent an unhandled rejection. The error is not lost: the next call of `write` or `settle`
    // throws it.
    write.catch(() => undefined)
    this.#end += data.length
    this.#writes.push(write)
    noteStreamed(data.length)
  }

  /** Resolves when containerd has acknowledged all writes. */
  async settle(): Promise<void> {
    const writes = this.#writes
    this.#writes = []
    await Promise.all(writes)
  }

  /**
   * Writes the stream's data to containerd, starting at position `stream.offset` in the blob.
   * Throws SwarmError `data-loss` if the data exceeds the blob's size.
   */
  async pump(
    stream: BlobStream,
    { descriptor, onOffset }: Pick<BlobWrite, 'descriptor' | 'onOffset'>,
  ): Promise<void> {
    const { sizeBytes } = descriptor
    // Resume the download at `stream.offset`. If the source resends the whole blob, the offset is
    // 0, which makes containerd discard the data stored so far.
    this.#end = stream.offset
    try {
      for await (const piece of coalesceChunks(stream.chunks)) {
        if (this.#end + piece.length > sizeBytes) {
          throw new SwarmError('data-loss', `the registry sent more than ${sizeBytes} bytes`)
        }
        await this.write(piece)
        onOffset?.(this.offset)
      }
    } finally {
      await this.settle()
    }
  }

  /** Commits the blob, closes the write stream and returns the blob's digest. */
  async commit(
    blob: Pick<Descriptor, 'digest' | 'sizeBytes'>,
    labels: ReadonlyMap<string, string>,
  ): Promise<string> {
    const answer = await this.#request({
      action: 'commit',
      total: blob.sizeBytes,
      expected: blob.digest,
      offset: this.offset,
      labels,
    })
    return answer.digest
  }

  [Symbol.dispose](): void {
    this.#stream.cancel()
  }

  async #request(request: Partial<WriteContentRequest>): Promise<WriteContentResponse> {
    try {
      return await this.#exchange(request)
    } catch (error) {
      this.#failure ??= error
      throw this.#failure
    }
  }

  async #exchange(request: Partial<WriteContentRequest>): Promise<WriteContentResponse> {
    await this.#stream.send({ ...emptyWriteContentRequest, ref: this.ref, ...request })
    const answer = await this.#answers.next()
    if (answer.done === true) {
      throw new SwarmError('unavailable', 'containerd closed the write stream unexpectedly', {
        retriable: true,
      })
    }
    this.offset = answer.value.offset
    return answer.value
  }
}

/**
 * Merges small chunks into larger ones, because each write request to containerd has an overhead.
 * The next piece overwrites the previous one.
 */
async function* coalesceChunks(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void> {
  const piece = Buffer.allocUnsafeSlow(PIECE_BYTES)
  let length = 0
  for await (const chunk of chunks) {
    if (length > 0 && length + chunk.length > PIECE_BYTES) {
      yield piece.subarray(0, length)
      length = 0
    }
    if (chunk.length >= PIECE_BYTES) yield chunk
    else {
      piece.set(chunk, length)
      length += chunk.length
    }
  }
  if (length > 0) yield piece.subarray(0, length)
}

async function* pieces(bytes: Uint8Array): AsyncGenerator<Uint8Array, void> {
  for (let at = 0; at < bytes.length; at += PIECE_BYTES) yield bytes.subarray(at, at + PIECE_BYTES)
}

function wrongSize(
  { digest, sizeBytes }: Pick<Descriptor, 'digest' | 'sizeBytes'>,
  found: number,
): SwarmError {
  const message = `blob ${digest} has ${found} bytes, not the ${sizeBytes} that its image declares`
  return new SwarmError('data-loss', message, { retriable: true, facts: { digest } })
}

function isRetriable(error: unknown): boolean {
  return error instanceof SwarmError && error.retriable
}
