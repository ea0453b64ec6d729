/**
 * Tests uploads to a registry: which layers are sent, which are mounted from another repository,
 * and how an interrupted upload resumes.
 */
import { IncomingMessage } from 'node:http'
import { Socket } from 'node:net'
import { expect, test } from 'vitest'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { LayerUpload } from '../runtime/node-image.ts'
import { type Descriptor, digestOf, newManifest } from './format/manifest.ts'
import { type PushedImage, Pusher } from './push.ts'
import type { HttpResponse } from './registry/http.ts'
import type { Registry, RegistryWrite } from './registry/registry.ts'

const { signal } = new AbortController()
const BASE = 'http://registry.test/v2/app/'
const blobs = new Map(['config', 'lower layer', 'upper layer'].map((text) => [idOf(text), text]))
const image = newImage()

function idOf(text: string): string {
  return digestOf(Buffer.from(text))
}

function newImage(): PushedImage {
  const [config, ...layers] = [...blobs].map(
    ([digest, text]): Descriptor => ({ mediaType: 'type', digest, sizeBytes: text.length }),
  )
  if (config === undefined) throw new Error('the image has a config')
  const manifest = { config, layers }
  return { ...newManifest(manifest), manifest, diffIds: ['sha256:lower', 'sha256:upper'] }
}

/**
 * A fake registry that records uploads. Set `breakAfter` to interrupt the first upload partway
 * through its data.
 */
class TestRegistry implements Pick<Registry, 'write'> {
  readonly stored = new Map<string, string>()
  readonly requests: string[] = []
  mountable: string | undefined
  breakAfter = Infinity
  /** The data received for each upload. */
  readonly #uploads: string[] = []

  async write(_: unknown, request: RegistryWrite): Promise<HttpResponse> {
    const url = new URL(request.to, BASE)
    const name = url.pathname.replace('/v2/app/', '')
    const upload = Number(name.replace('uploads/', ''))
    this.requests.push(`${request.method} ${name.replace(/sha256:(....).*/, '$1')}`)
    switch (request.method) {
      case 'HEAD':
        return answer(url, this.stored.has(name.replace('blobs/', '')) ? 200 : 404)
      case 'POST': {
        const mount = url.searchParams.get('mount')
        const isMounted = mount !== null && url.searchParams.get('from') === this.mountable
        const location = `/v2/app/uploads/${this.#uploads.push('') - 1}`
        return answer(url, isMounted ? 201 : 202, { location })
      }
      case 'GET':
        return answer(url, 204, { range: `0-${this.#dataOf(upload).length - 1}` })
      case 'PATCH':
        await this.#receive(request, upload)
        return answer(url, 202, { location: `/v2/app/${name}?state=x` })
      default: {
        const digest = url.searchParams.get('digest')
        const text = digest === null ? await textOf(request.body) : this.#dataOf(upload)
        this.stored.set(digest ?? name, text)
        const isWhole = digest === null || idOf(text) === digest
        return answer(url, isWhole ? 201 : 400)
      }
    }
  }

  #dataOf(upload: number): string {
    return this.#uploads[upload] ?? ''
  }

  async #receive({ body, headers }: RegistryWrite, upload: number): Promise<void> {
    const text = await textOf(body)
    expect(headers['content-length']).toBe(String(text.length))
    const { length } = this.#dataOf(upload)
    expect(headers['content-range']).toBe(
      length === 0 ? undefined : `${length}-${length + text.length - 1}`,
    )
    const { breakAfter } = this
    this.#uploads[upload] = this.#dataOf(upload) + text.slice(0, breakAfter)
    if (text.length <= breakAfter) return
    this.breakAfter = Infinity
    throw new SwarmError('unavailable', 'connection reset', { retriable: true })
  }
}

async function textOf(body: RegistryWrite['body']): Promise<string> {
  if (typeof body !== 'function') return Buffer.from(body).toString()
  let text = ''
  for await (const chunk of body()) text += Buffer.from(chunk).toString()
  return text
}

function answer(url: URL, status: number, headers = {}): HttpResponse {
  const body = new IncomingMessage(new Socket())
  body.push(null)
  return { url, status, headers, body }
}

async function push(
  registry: TestRegistry,
  mounts: ReadonlyMap<string, string> = new Map(),
): Promise<ReadonlyMap<string, LayerUpload>> {
  const read = async function* (digest: string, _: unknown, offset = 0) {
    yield Buffer.from(blobs.get(digest) ?? '').subarray(offset)
  }
  const states = new Map<string, LayerUpload>()
  const fetch = { reference: parseReference('registry.test/app:1'), credentials: undefined, signal }
  await new Pusher(registry, { read }).push(image, fetch, {
    mounts,
    onLayer: (layer) => states.set(layer.id, layer),
  })
  return states
}

test('all parts are uploaded, and the manifest last', async () => {
  const registry = new TestRegistry()
  const states = await push(registry)

  expect(registry.requests.at(-1)).toBe('PUT manifests/1')
  expect(registry.stored.get('manifests/1')).toBe(Buffer.from(image.bytes).toString())
  expect([...states].map(([id, { state, bytes }]) => [id, state, bytes])).toEqual([
    ['sha256:upper', 'pushed', 11],
    ['sha256:lower', 'pushed', 11],
  ])
})

test('parts that the registry has are not sent again', async () => {
  const registry = new TestRegistry()
  for (const [digest, text] of blobs) registry.stored.set(digest, text)
  const states = await push(registry)

  expect(registry.requests.filter((request) => !request.startsWith('HEAD'))).toEqual([
    'PUT manifests/1',
  ])
  expect([...states.values()].map(({ state }) => state)).toEqual(['exists', 'exists'])
})

test('a layer is mounted from another repository, or sent if that is refused', async () => {
  const registry = new TestRegistry()
  registry.mountable = 'library/base'
  const mounts = new Map([
    [idOf('lower layer'), 'library/base'],
    [idOf('upper layer'), 'library/unknown'],
  ])
  const states = await push(registry, mounts)

  expect(states.get('sha256:lower')).toMatchObject({ state: 'mounted', from: 'library/base' })
  expect(states.get('sha256:upper')).toMatchObject({ state: 'pushed' })
})

test('an interrupted upload continues where it stopped', async () => {
  const registry = new TestRegistry()
  registry.breakAfter = 4
  for (const text of ['config', 'upper layer']) registry.stored.set(idOf(text), text)
  await push(registry)

  expect(registry.stored.get(idOf('lower layer'))).toBe('lower layer')
  expect(registry.requests.filter((request) => request.startsWith('PATCH'))).toHaveLength(2)
})
