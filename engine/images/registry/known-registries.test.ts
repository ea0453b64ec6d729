/**
 * Tests pulls and pushes over HTTP against a small registry. Each test gives it the reported
 * behaviour of a public registry, or a fault.
 */
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { expect, onTestFinished, test, vi } from 'vitest'
import { parseReference } from '../../../lib/docker/image-reference.ts'
import { digestOf, MEDIA_TYPES, newManifest } from '../format/manifest.ts'
import { Pusher } from '../push.ts'
import { Registry } from './registry.ts'

vi.mock('node:timers/promises', () => ({ setTimeout: async () => undefined }))

const MIB = 1024 * 1024
const LAYER = Buffer.alloc(5 * MIB, 'layer')
const CONFIG = Buffer.from('{}')
const BLOB = {
  mediaType: MEDIA_TYPES.ociLayerGzip,
  digest: digestOf(LAYER),
  sizeBytes: LAYER.length,
}
const MANIFEST = { config: { ...BLOB, digest: digestOf(CONFIG), sizeBytes: 2 }, layers: [BLOB] }
const IMAGE = { ...newManifest(MANIFEST), manifest: MANIFEST, diffIds: [] }

type Reply = readonly [status: number, headers?: Readonly<Record<string, string>>, body?: string]
/** `call` is a method and the kind of its target, such as `PUT uploads`. `count` starts at 1. */
type Asked = { readonly call: string; readonly count: number; readonly request: IncomingMessage }
/** `cut` ends the connection after the registry has acted on the start of the body. */
type Quirk = (asked: Asked) => Reply | 'cut' | undefined

function errorOf(status: number, code: string, message: string, headers = {}): Reply {
  return [status, headers, JSON.stringify({ errors: [{ code, message }] })]
}

async function openRegistry(quirk: Quirk = () => undefined) {
  const stored = new Map<string, Buffer>([[`blobs/${digestOf(CONFIG)}`, CONFIG]])
  const calls: string[] = []
  const answer = (method: string, url: URL, body: Buffer): Reply => {
    const key = url.pathname.replace('/v2/app/', '')
    const known = stored.get(key)
    if (method === 'POST') return [202, { location: `/v2/app/uploads/${calls.length}` }]
    if (key.startsWith('uploads/')) {
      const data = Buffer.concat([known ?? Buffer.alloc(0), body])
      stored.set(key, data)
      if (method === 'GET') return [204, { range: `0-${Math.max(0, data.length - 1)}` }]
      if (method === 'PATCH') return [202]
      if (url.searchParams.get('digest') !== digestOf(data))
        return errorOf(400, 'DIGEST_INVALID', 'wrong data')
      stored.set(`blobs/${digestOf(data)}`, data)
      return [201]
    }
    if (method !== 'PUT')
      return known ? [200, { 'docker-content-digest': digestOf(known) }, String(known)] : [404]
    stored.set(key, body)
    return [201]
  }
  const serve = async (request: IncomingMessage, response: ServerResponse): Promise<void> => {
    const url = new URL(request.url ?? '', 'http://registry')
    const call = `${request.method} ${url.pathname.split('/')[3]}`
    calls.push(call)
    const odd = quirk({ call, count: calls.filter((each) => each === call).length, request })
    const body = (await buffer(request)).subarray(0, odd === 'cut' ? 1_000 : undefined)
    const [status, headers, text] =
      typeof odd === 'object' ? odd : answer(request.method ?? '', url, body)
    if (odd === 'cut') response.destroy()
    else response.writeHead(status, headers).end(text)
  }
  const server = createServer((request, response) => void serve(request, response))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  const address = server.address()
  const reference = parseReference(
    `127.0.0.1:${typeof address === 'object' && address?.port}/app:1`,
  )
  const fetch = { reference, credentials: undefined, signal: new AbortController().signal }
  const client = new Registry({
    mirrors: new Map(),
    insecureRegistries: [],
    registryFolders: [],
    env: {},
  })
  const read = async function* (_digest: string, _signal: AbortSignal, offset = 0) {
    yield LAYER.subarray(offset)
  }
  return {
    calls,
    stored,
    pull: (known?: typeof IMAGE) => client.fetchManifest({ ...fetch, known }),
    push: () =>
      new Pusher(client, { read }).push(IMAGE, fetch, {
        mounts: new Map(),
        onLayer: () => undefined,
      }),
  }
}

const ghcr: Quirk = ({ request: { headers } }) =>
  headers['content-range'] !== undefined && Number(headers['content-length']) > 4 * MIB
    ? errorOf(416, 'REQUESTED_RANGE_NOT_SATISFIABLE', 'the chunk is too large')
    : undefined
const first =
  (wanted: string, reply: ReturnType<Quirk>): Quirk =>
  ({ call, count }) =>
    call === wanted && count === 1 ? reply : undefined
const cutOnce = first('PATCH uploads', 'cut')

test.each<[string, Quirk, number]>([
  ['GHCR, which limits chunks to 4 MiB', ghcr, 1],
  ['GHCR over a link that breaks', (asked) => cutOnce(asked) ?? ghcr(asked), 2],
  ['a registry that resumes uploads', cutOnce, 1],
  ...[400, 403, 404, 405, 500].map((status): [string, Quirk, number] => [
    `a registry that answers ${status} about the state of an upload`,
    (asked) => (asked.call === 'GET uploads' ? [status] : cutOnce(asked)),
    2,
  ]),
  ['a registry that forgets an upload', first('PUT uploads', [404]), 2],
  ['a gateway that fails the check for a layer', first('HEAD blobs', [503]), 1],
  ['a gateway that fails the start of an upload', first('POST blobs', [502]), 2],
  ['a gateway that times out an upload', first('PATCH uploads', [408]), 2],
  ['a gateway that fails the end of an upload', first('PUT uploads', [504]), 1],
  ['a gateway that loses the answer to the end of an upload', first('PUT uploads', 'cut'), 1],
  ['a gateway that fails the manifest', first('PUT manifests', [502]), 1],
])('a push succeeds at %s', async (_, quirk, uploads) => {
  const { push, stored, calls } = await openRegistry(quirk)

  await push()

  expect([...stored.keys()]).toEqual(
    expect.arrayContaining([`blobs/${BLOB.digest}`, 'manifests/1']),
  )
  expect(calls.filter((call) => call === 'POST blobs')).toHaveLength(uploads)
})

test('a registry on object storage gets half an hour to end an upload', async () => {
  const setLimit = vi.spyOn(Socket.prototype, 'setTimeout')
  let limitMs: number | undefined
  const { push } = await openRegistry(({ call, request }) => {
    const client = setLimit.mock.contexts.find(
      (each) => each instanceof Socket && each.localPort === request.socket.remotePort,
    )
    if (call === 'PUT uploads' && client instanceof Socket) limitMs = client.timeout
    return undefined
  })

  await push()

  expect(limitMs).toBe(30 * 60_000)
})

test.each<[string, Reply, RegExp, number]>([
  [
    'Harbor with a full quota',
    errorOf(403, 'DENIED', 'the quota is exceeded'),
    /app: denied: the quota is exceeded$/,
    1,
  ],
  [
    'ECR after a login expired',
    errorOf(403, 'DENIED', 'Your token has expired'),
    /docker login.*token has expired/,
    1,
  ],
  [
    'ECR without the repository',
    errorOf(404, 'NAME_UNKNOWN', 'no such repository'),
    /name unknown: no such repository/,
    1,
  ],
  [
    'a registry that stays down',
    errorOf(503, 'UNAVAILABLE', 'read-only mode'),
    /503.*read-only mode/,
    5,
  ],
])('a push to %s fails with the reason', async (_, reply, message, attempts) => {
  const { push, calls } = await openRegistry(({ call }) =>
    call === 'HEAD blobs' && reply[0] >= 500 ? undefined : reply,
  )

  await expect(push()).rejects.toThrow(message)
  expect(calls.filter((call) => call === 'POST blobs')).toHaveLength(attempts)
})

test.each<[string, Reply, RegExp, boolean, number]>([
  [
    'Docker Hub at its limit',
    errorOf(429, 'TOOMANYREQUESTS', 'pull rate limit', { 'retry-after': '21600' }),
    /toomanyrequests: pull rate limit$/,
    true,
    1,
  ],
  [
    'Harbor with a scan policy',
    errorOf(412, 'PROJECTPOLICYVIOLATION', 'it has\n3 flaws'),
    /412.*violation: it has 3 flaws$/,
    false,
    1,
  ],
  [
    'Quay after a tag expired',
    errorOf(404, 'TAG_EXPIRED', 'revive it'),
    /manifest unknown.*revive it/,
    false,
    1,
  ],
  ['a proxy with an error page', [400, {}, '<html>'], /answered 400 for \S+$/, false, 1],
  ['a slow gateway', [408], /answered 408/, true, 4],
])('a pull from %s fails with the reason', async (_, reply, message, retriable, attempts) => {
  const { pull, calls } = await openRegistry(() => reply)

  await expect(pull()).rejects.toMatchObject({ message: expect.stringMatching(message), retriable })
  expect(calls).toHaveLength(attempts)
})

test('Docker Hub, which counts each GET, gets one only for a manifest that has changed', async () => {
  const { pull, stored, calls } = await openRegistry()
  stored.set('manifests/1', Buffer.from(IMAGE.bytes))

  expect((await pull(IMAGE)).digest).toBe(IMAGE.digest)
  stored.set('manifests/1', CONFIG)
  expect((await pull(IMAGE)).digest).toBe(digestOf(CONFIG))
  expect((await pull()).digest).toBe(digestOf(CONFIG))

  expect(calls.map((call) => call.split(' ')[0])).toEqual(['HEAD', 'HEAD', 'GET', 'HEAD'])
})

test.each([200, 401, 405])(
  'a manifest is fetched if HEAD gives %i and no digest',
  async (status) => {
    const { pull, stored } = await openRegistry(first('HEAD manifests', [status]))
    stored.set('manifests/1', CONFIG)

    expect((await pull(IMAGE)).digest).toBe(digestOf(CONFIG))
  },
)
