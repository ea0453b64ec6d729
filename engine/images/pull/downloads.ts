/**
 * Downloads image blobs, such as layers, from other nodes or registries into containerd's store,
 * and reports progress. Each blob is downloaded once, even if several images share it. Up to a few
 * layers per image are downloaded in parallel. `content.ts` verifies the digests.
 */
import { isCode } from '../../../lib/errors.ts'
import { SingleFlight } from '../../../lib/io/single-flight.ts'
import { type ContainerdClient, inNamespace } from '../../containerd/client.ts'
import { NO_LABELS } from '../../containerd/labels.ts'
import type { PullProgress } from '../../runtime/runtime.ts'
import type { Descriptor } from '../format/manifest.ts'
import type { Content } from './content.ts'
import { RunningBlob } from './running-blob.ts'
import type { ImageSources, SharedFetch } from './sources.ts'

/**
 * The context of an image download. `fetch` says which image to download and from where. `leaseId`
 * is the containerd lease that protects the downloaded blobs from garbage collection.
 */
export type Download = { readonly fetch: SharedFetch; readonly leaseId: string }

export type LayerDownloads = {
  /** Maps each layer's digest to a promise that resolves when the layer is stored. */
  readonly fetched: ReadonlyMap<string, Promise<void>>
  /**
   * Returns the progress of each layer. The progress never decreases. A layer that occurs twice in
   * the image is listed once.
   */
  readonly progress: () => readonly LayerDownload[]
}

export type LayerDownload = PullProgress & { readonly digest: string }

const LAYERS_AT_ONCE = 3

export class Downloads {
  readonly #client: ContainerdClient
  readonly #sources: ImageSources
  readonly #content: Content
  readonly #running = new SingleFlight<void>()
  /** The blob downloads in progress, by digest. */
  readonly #blobs = new Map<string, RunningBlob>()

  constructor(client: ContainerdClient, sources: ImageSources, content: Content) {
    this.#client = client
    this.#sources = sources
    this.#content = content
  }

  /**
   * Starts downloading the layers, bottom layer first, because each layer is unpacked on top of the
   * ones below it.
   */
  fetchLayers(layers: readonly Descriptor[], download: Download): LayerDownloads {
    const fetched = new Map<string, Promise<void>>()
    const here = new Set<string>()
    const sizes = new Map(layers.map(({ digest, sizeBytes }) => [digest, sizeBytes]))
    const turns: Promise<void>[] = []
    for (const layer of layers) {
      if (fetched.has(layer.digest)) continue
      const before = turns[turns.length - LAYERS_AT_ONCE] ?? Promise.resolve()
      const turn = before
        .then(() => this.fetchBlob(layer, download))
        .then(() => {
          here.add(layer.digest)
        })
      // Prevent an unhandled rejection. If the download fails, the caller still sees the error when
      // it awaits the layer.
      turn.catch(() => undefined)
      turns.push(turn)
      fetched.set(layer.digest, turn)
    }
    const most = new Map<string, number>()
    const progress = (): readonly LayerDownload[] =>
      [...sizes].map(([digest, totalBytes]) => {
        const now = here.has(digest) ? totalBytes : (this.#blobs.get(digest)?.offset ?? 0)
        const bytes = Math.max(most.get(digest) ?? 0, now)
        most.set(digest, bytes)
        return { digest, bytes, totalBytes }
      })
    return { fetched, progress }
  }

  findRunning(digest: string): RunningBlob | undefined {
    return this.#blobs.get(digest)
  }

  /**
   * Downloads the blob unless containerd already has it. Either way, the containerd lease `leaseId`
   * then protects the blob from garbage collection.
   */
  async fetchBlob(descriptor: Descriptor, { fetch, leaseId }: Download): Promise<void> {
    const { digest } = descriptor
    for (let isOurs = false; ;) {
      try {
        await this.#running.join(digest, fetch.signal, (signal) => {
          isOurs = true
          return this.#download(descriptor, { fetch: { ...fetch, signal }, leaseId })
        })
        break
      } catch (error) {
        // The download failed. Images that need the same blob share one download, so another image
        // may have started it. If so, retry, because this image may have different credentials.
        if (isOurs || fetch.signal.aborted) throw error
      }
    }
    // Add the blob to this image's containerd lease, which protects it from garbage collection. If
    // the blob was downloaded for another image, only that image's lease protects it, and that
    // lease may end while this image still needs the blob.
    const resource = { id: digest, type: 'content' }
    await this.#client.leases.addResource({ id: leaseId, resource }, inNamespace())
  }

  /**
   * Downloads the blob from another node or the registry. If another node sends wrong data, the
   * blob is requested from the registry instead.
   */
  async #download(descriptor: Descriptor, download: Download): Promise<void> {
    const { peers } = download.fetch
    try {
      await this.#write(descriptor, download)
    } catch (error) {
      if (peers?.isUsed !== true || !isCode(error, 'data-loss')) throw error
      peers.distrust()
      await this.#write(descriptor, download)
    }
  }

  async #write(descriptor: Descriptor, { fetch, leaseId }: Download): Promise<void> {
    const { digest, sizeBytes } = descriptor
    const blob = new RunningBlob(digest, sizeBytes)
    this.#blobs.set(digest, blob)
    try {
      await this.#content.write({
        descriptor,
        leaseId,
        signal: fetch.signal,
        labels: NO_LABELS,
        open: (offset) => this.#sources.openBlob(fetch, digest, offset),
        onOffset: (offset) => blob.advance(offset),
      })
      blob.end('complete')
    } catch (error) {
      blob.end('failed')
      throw error
    } finally {
      this.#blobs.delete(digest)
    }
  }
}
