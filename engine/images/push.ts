/**
 * Uploads an image to a registry (OCI distribution specification). A layer is skipped if the
 * registry already has it or can mount it from another repository. An interrupted upload resumes
 * where it left off. The manifest is sent last, so a tag never refers to an incomplete image.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { SwarmError } from '../../lib/errors.ts'
import { objectsAt, parseJsonObject, textAt } from '../../lib/json/json.ts'
import type { LayerUpload } from '../runtime/node-image.ts'
import type { Descriptor, Manifest } from './format/manifest.ts'
import type { Content } from './pull/content.ts'
import type { HttpResponse } from './registry/http.ts'
import { readBody } from './registry/http.ts'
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

const LAYERS_AT_ONCE = 3
/** The maximum number of consecutive upload attempts that make no progress. */
const ATTEMPTS_MAX = 5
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
    const response = await this.#registry.write(own, {
      method: 'PUT',
      to: `manifests/${reference.tag ?? image.digest}`,
      body: image.bytes,
      headers: { 'content-type': image.mediaType },
    })
    await expectStatus(response, [201], 'the manifest')
  }

  async #upload(
    blob: Descriptor,
    fetch: Fetch,
    { tell, from }: { readonly tell: (change: Change) => void; readonly from: string | undefined },
  ): Promise<void> {
    if (await this.#exists(blob, fetch)) return tell({ state: 'exists' })
    const upload = await this.#begin(blob, fetch, from)
    if (upload === undefined) return tell({ state: 'mounted', from: from ?? '' })
    const location = await this.#send(blob, fetch, { upload, tell })
    location.searchParams.set('digest', blob.digest)
    const headers = { ...BINARY, 'content-length': '0' }
    const response = await this.#registry.write(fetch, {
      method: 'PUT',
      to: location,
      headers,
      body: '',
    })
    await expectStatus(response, [201, 204], `layer ${blob.digest}`)
    tell({ state: 'pushed', bytes: blob.sizeBytes })
  }

  async #exists({ digest }: Descriptor, fetch: Fetch): Promise<boolean> {
    const request = { method: 'HEAD', to: `blobs/${digest}`, headers: {}, body: '' } as const
    const response = await this.#registry.write(fetch, request)
    response.body.destroy()
    return response.status === 200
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
  async #send(
    blob: Descriptor,
    fetch: Fetch,
    { upload, tell }: { readonly upload: Upload; readonly tell: (change: Change) => void },
  ): Promise<URL> {
    let { location, offset } = upload
    for (let fruitless = 0; offset < blob.sizeBytes; ) {
      const begun = offset
      try {
        const response = await this.#registry.write(fetch, {
          method: 'PATCH',
          to: location,
          body: () => this.#read(blob, fetch, begun, tell),
          headers: {
            ...BINARY,
            'content-length': String(blob.sizeBytes - begun),
            'content-range': `${begun}-${blob.sizeBytes - 1}`,
          },
        })
        await expectStatus(response, [201, 202, 204], `layer ${blob.digest}`)
        return locationOf(response, location)
      } catch (error) {
        const isRetriable = error instanceof SwarmError && error.retriable
        if (!isRetriable || fetch.signal.aborted || fruitless === ATTEMPTS_MAX) throw error
        await delay(BACKOFF_MS * 2 ** fruitless, undefined, { signal: fetch.signal })
        ;({ location, offset } = await this.#queryOffset({ location, offset }, fetch))
        fruitless = offset > begun ? 0 : fruitless + 1
      }
    }
    return location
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

  /** Asks the registry how many bytes of an interrupted upload it has received. */
  async #queryOffset(upload: Upload, fetch: Fetch): Promise<Upload> {
    const request = { method: 'GET', to: upload.location, headers: {}, body: '' } as const
    const response = await this.#registry.write(fetch, request).catch((error: unknown) => {
      if (error instanceof SwarmError && error.retriable) return undefined
      throw error
    })
    if (response === undefined) return upload
    response.body.destroy()
    const last = /^(?:bytes=)?\d+-(\d+)$/.exec(String(response.headers['range'] ?? ''))?.[1]
    if (response.status !== 204)
      throw new SwarmError(
        'unavailable',
        'the registry no longer has the upload session, try again',
      )
    const end = Number(last ?? 0)
    return { location: locationOf(response, upload.location), offset: end === 0 ? 0 : end + 1 }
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
  const text = await readBody(response).catch(() => new Uint8Array())
  throw new SwarmError(
    status === 404 || status === 416 ? 'unavailable' : 'failed-precondition',
    `${url.host} refused ${what} with status ${status}${messageOf(text)}`,
  )
}

function messageOf(body: Uint8Array): string {
  try {
    const [first] = objectsAt(parseJsonObject(body, 'the answer'), 'errors')
    const message = first === undefined ? '' : textAt(first, 'message')
    return message === '' ? '' : `: ${message.slice(0, 500)}`
  } catch {
    return ''
  }
}
