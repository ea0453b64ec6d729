/**
 * Uploads an image to a registry (OCI distribution specification). A layer is skipped if the
 * registry already has it or can mount it from another repository. An interrupted upload resumes
 * where it left off, or starts again if the registry cannot do that. The manifest is sent last, so
 * a tag never refers to an incomplete image.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { MINUTE_MS } from '../../lib/clock.ts'
import { isCode, SwarmError } from '../../lib/errors.ts'
import type { LayerUpload } from '../runtime/node-image.ts'
import type { Descriptor, Manifest } from './format/manifest.ts'
import type { Content } from './pull/content.ts'
import type { HttpResponse } from './registry/http.ts'
import { newStatusError, readReason, TOO_MANY_REQUESTS } from './registry/refusal.ts'
import { BACKOFF_MS, type Fetch, type Registry } from './registry/registry.ts'

export type PushedImage = {
  readonly manifest: Manifest
  /** The content of the image's manifest. `mediaType` and `digest` describe this content. */
  readonly bytes: Uint8Array
  readonly mediaType: string
  readonly digest: string
  /** The digests of the uncompressed layers. Docker's clients use them to identify layers. */
  readonly diffIds: readonly string[]
}

export type PushOptions = {
  /**
   * Maps a layer's digest to another repository in the registry that might already have the layer.
   * The registry can then reuse the layer without an upload (a cross-repository mount).
   */
  readonly mounts: ReadonlyMap<string, string>
  readonly onLayer: (layer: LayerUpload) => void
}

type Upload = { readonly location: URL; readonly offset: number }

/** The transfer of one blob, over all attempts. */
type Transfer = {
  readonly blob: Descriptor
  readonly from: string | undefined
  readonly tell: (change: Change) => void
  /** The address of the upload that the last attempt left. */
  location?: URL
  /** Set once the registry has refused to go on with an upload. */
  startsOver?: boolean
  /** The most bytes that the registry has confirmed. */
  confirmedBytes: number
}

const LAYERS_AT_ONCE = 3
/** The maximum number of consecutive upload attempts that make no progress. */
const ATTEMPTS_MAX = 5
/** A proxy may pass the data on only when it has all of it. */
const DATA_IDLE_MS = 5 * MINUTE_MS
/** A registry on object storage copies the whole layer before it confirms an upload. */
const FINISH_IDLE_MS = 30 * MINUTE_MS
const BINARY = { 'content-type': 'application/octet-stream' }

export class Pusher {
  readonly #registry: Pick<Registry, 'write'>
  readonly #content: Pick<Content, 'read'>

  constructor(registry: Pick<Registry, 'write'>, content: Pick<Content, 'read'>) {
    this.#registry = registry
    this.#content = content
  }

  async push(image: PushedImage, fetch: Fetch, options: PushOptions): Promise<void> {
    const from = [...new Set(options.mounts.values())].sort()
    const own = { ...fetch, push: { from } }
    const { config, layers } = image.manifest
    const waiting = [...layers.entries()].reverse()
    for (const [at, { sizeBytes }] of waiting)
      options.onLayer(newState(image, at, { state: 'preparing', bytes: 0, totalBytes: sizeBytes }))
    const work = async (): Promise<void> => {
      for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
        const [at, layer] = next
        const tell = (change: Change): void =>
          options.onLayer(newState(image, at, { bytes: 0, totalBytes: layer.sizeBytes, ...change }))
        await this.#upload(layer, own, { tell, from: options.mounts.get(layer.digest) })
      }
    }
    await Promise.all(Array.from({ length: LAYERS_AT_ONCE }, work))
    await this.#upload(config, own, { tell: () => undefined, from: undefined })
    const { reference } = fetch
    await retry(fetch.signal, async () => {
      const response = await this.#registry.write(own, {
        method: 'PUT',
        to: `manifests/${reference.tag ?? image.digest}`,
        body: image.bytes,
        headers: { 'content-type': image.mediaType },
        idleMs: DATA_IDLE_MS,
      })
      await expectStatus(response, [200, 201, 202, 204], 'the manifest')
    })
  }

  #upload(blob: Descriptor, fetch: Fetch, options: Pick<Transfer, 'tell' | 'from'>): Promise<void> {
    const transfer: Transfer = { ...options, blob, confirmedBytes: 0 }
    return retry(
      fetch.signal,
      () => this.#attempt(transfer, fetch),
      () => transfer.confirmedBytes,
    )
  }

  async #attempt(transfer: Transfer, fetch: Fetch): Promise<void> {
    const { blob, from, tell, location, startsOver } = transfer
    const pushed = { state: 'pushed', bytes: blob.sizeBytes } as const
    // An earlier attempt may have succeeded, and lost only its answer.
    if (await this.#exists(blob, fetch)) return tell(location ? pushed : { state: 'exists' })
    const resumed = location && !startsOver ? await this.#findUpload(location, fetch) : undefined
    const upload = resumed ?? (await this.#begin(blob, fetch, from))
    if (upload === undefined) return tell({ state: 'mounted', from: from ?? '' })
    transfer.location = upload.location
    transfer.confirmedBytes = Math.max(
      transfer.confirmedBytes,
      Math.min(upload.offset, blob.sizeBytes),
    )
    try {
      if (upload.offset < blob.sizeBytes)
        transfer.location = await this.#send(transfer, upload, fetch)
      await this.#finish(blob, transfer.location, fetch)
    } catch (cause) {
      if (!isCode(cause, 'failed-precondition')) throw cause
      if (resumed === undefined && cause.facts['status'] !== 404) throw cause
      transfer.startsOver = true
      throw new SwarmError('unavailable', cause.message, { cause, retriable: true })
    }
    tell(pushed)
  }

  async #exists({ digest }: Descriptor, fetch: Fetch): Promise<boolean> {
    const request = { method: 'HEAD', to: `blobs/${digest}`, headers: {}, body: '' } as const
    const response = await this.#registry.write(fetch, request).catch((error: unknown) => {
      // The answer to HEAD has no body. The next request gets the registry's reason.
      if (isCode(error, 'permission-denied')) return undefined
      throw error
    })
    response?.body.destroy()
    return response?.status === 200
  }

  /**
   * Starts and returns a blob upload. Returns undefined if the registry reuses another repository's
   * copy.
   */
  async #begin(
    { digest }: Descriptor,
    fetch: Fetch,
    from: string | undefined,
  ): Promise<Upload | undefined> {
    const mount = from === undefined ? '' : `?${new URLSearchParams({ mount: digest, from })}`
    const response = await this.#registry.write(fetch, {
      method: 'POST',
      to: `blobs/uploads/${mount}`,
      body: '',
      headers: { 'content-length': '0' },
    })
    await expectStatus(response, [201, 202], `layer ${digest}`)
    return response.status === 201 ? undefined : { location: locationOf(response), offset: 0 }
  }

  /** Sends a blob's data. Returns the URL for the final request, which completes the upload. */
  async #send({ blob, tell }: Transfer, { location, offset }: Upload, fetch: Fetch): Promise<URL> {
    const response = await this.#registry.write(fetch, {
      method: 'PATCH',
      to: location,
      body: () => this.#read(blob, fetch, offset, tell),
      headers: {
        ...BINARY,
        'content-length': String(blob.sizeBytes - offset),
        // A range makes the data a chunk, and GHCR refuses chunks above 4 MiB.
        ...(offset === 0 ? {} : { 'content-range': `${offset}-${blob.sizeBytes - 1}` }),
      },
      idleMs: DATA_IDLE_MS,
    })
    await expectStatus(response, [201, 202, 204], `layer ${blob.digest}`)
    return locationOf(response, location)
  }

  async #finish({ digest }: Descriptor, location: URL, fetch: Fetch): Promise<void> {
    const to = new URL(location)
    to.searchParams.set('digest', digest)
    const headers = { ...BINARY, 'content-length': '0' }
    const request = { method: 'PUT', to, headers, body: '', idleMs: FINISH_IDLE_MS } as const
    await expectStatus(
      await this.#registry.write(fetch, request),
      [200, 201, 204],
      `layer ${digest}`,
    )
  }

  async *#read(
    { digest, sizeBytes }: Descriptor,
    { signal }: Fetch,
    from: number,
    tell: (change: Change) => void,
  ): AsyncGenerator<Uint8Array, void> {
    let bytes = from
    for await (const chunk of this.#content.read(digest, signal, from)) {
      yield chunk
      bytes = Math.min(sizeBytes, bytes + chunk.length)
      tell({ state: 'pushing', bytes })
    }
  }

  /** Returns an interrupted upload, or undefined unless the registry says that it has a part. */
  async #findUpload(location: URL, fetch: Fetch): Promise<Upload | undefined> {
    const request = { method: 'GET', to: location, headers: {}, body: '' } as const
    const response = await this.#registry.write(fetch, request).catch((error: unknown) => {
      if (error instanceof SwarmError) return undefined
      throw error
    })
    response?.body.destroy()
    if (response?.status !== 204) return undefined
    const last = Number(/^(?:bytes=)?0-(\d+)$/.exec(String(response.headers['range']))?.[1])
    // The range `0-0` can mean one byte or none.
    return last > 0 ? { location: locationOf(response, location), offset: last + 1 } : undefined
  }
}

/** Repeats `attempt` after passing faults. The count starts again whenever `measure` has grown. */
async function retry(
  signal: AbortSignal,
  attempt: () => Promise<void>,
  measure = (): number => 0,
): Promise<void> {
  for (let fruitless = 0; ;) {
    const before = measure()
    try {
      return await attempt()
    } catch (error) {
      fruitless = measure() > before ? 0 : fruitless + 1
      // The registry client has already waited for a rate limit to pass.
      const mayPass =
        error instanceof SwarmError &&
        error.retriable &&
        error.facts['status'] !== TOO_MANY_REQUESTS
      if (!mayPass || signal.aborted || fruitless === ATTEMPTS_MAX) throw error
      await delay(BACKOFF_MS * 2 ** fruitless, undefined, { signal })
    }
  }
}

type Change = Pick<LayerUpload, 'state'> & Partial<LayerUpload>

function newState(
  { diffIds, manifest }: PushedImage,
  at: number,
  change: Change & Pick<LayerUpload, 'bytes' | 'totalBytes'>,
): LayerUpload {
  return { id: diffIds[at] ?? manifest.layers[at]?.digest ?? '', from: '', ...change }
}

function locationOf({ headers, url }: HttpResponse, otherwise?: URL): URL {
  if (headers.location !== undefined) return new URL(headers.location, url)
  if (otherwise !== undefined) return new URL(otherwise)
  throw new SwarmError('unavailable', `${url.host} did not return an address for the upload`)
}

/** Throws an error with the registry's own message if the response has an unexpected status. */
async function expectStatus(
  response: HttpResponse,
  expected: readonly number[],
  what: string,
): Promise<void> {
  if (expected.includes(response.status)) {
    response.body.destroy()
    return
  }
  const { url, status } = response
  const reason = await readReason(response)
  throw newStatusError(status, `${url.host} refused ${what} with status ${status}${reason}`)
}
