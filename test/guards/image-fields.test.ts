/**
 * Lists the fields of an image that tsswarm acts on (docs/contributing/containers.md), and checks that
 * none gives a container more than a request without host settings gets.
 */
import { expect, test, vi } from 'vitest'
import { planMounts } from '../../engine/containerd/spec/mounts.ts'
import { parseImageConfig, parseIndex, parseManifest } from '../../engine/images/format/manifest.ts'
import { ADMIN } from '../../manager/model/access/access.ts'
import { listNeededGrants } from '../../manager/model/access/grants.ts'
import { newCallBackend } from '../api-calls.ts'
import { ApiClient } from '../api-client.ts'

const TEXTS = [
  '/etc:/x',
  'data:/x',
  '/etc:/x:rshared',
  '/anon:rw',
  '/../../etc',
  '/',
  '0.0.0.0:22:22/tcp',
  'a\nb',
  '--privileged',
]
const asList = (text: string) => [text]
const asSet = (text: string) => ({ [text]: {} })
/** Each field of `ImageConfig`, with its name in both an image and a request. */
const FIELDS: Readonly<Record<string, readonly [string, (text: string) => unknown]>> = {
  env: ['Env', (text) => [`A=${text}`]],
  entrypoint: ['Entrypoint', asList],
  command: ['Cmd', asList],
  directory: ['WorkingDir', (text) => `/${text}`],
  user: ['User', String],
  volumes: ['Volumes', asSet],
  ports: ['ExposedPorts', asSet],
  stopSignal: ['StopSignal', String],
  healthcheck: ['Healthcheck', (text) => ({ Test: ['CMD', text] })],
}
/** These fields choose an image's files. `test/e2e/hostile-image.test.ts` falsifies them. */
const OF_FILES = ['platform', 'diffIds']
/** No container gets these fields. A false stack only narrows who may run the image. */
const OF_BUILDS = ['shell', 'stack']

const backend = await newCallBackend()
const client = new ApiClient(backend)
const encode = (json: object): Uint8Array => Buffer.from(JSON.stringify(json))

/** Creates a container, and returns what it gets of its host. */
async function create(config: object, request: object) {
  const creations = vi.spyOn(backend.standalone, 'create')
  const parsed = parseImageConfig(encode({ config: { Cmd: ['sh'], ...config } }), 'the image')
  backend.images.details = { ...backend.images.details, ...parsed }
  const { status } = await client.askUnchecked(
    'POST /containers/create',
    { Image: 'web:1', ...request },
    {},
  )
  const [wanted] = creations.mock.lastCall ?? []
  if (status !== 201 || wanted === undefined) return undefined
  const { spec, ports, options } = wanted
  const mounts = (spec?.container?.mounts ?? []).map(({ type, source, target }) => ({
    type,
    target,
    source: source.replace(/^[\da-f]{64}$/, ''),
  }))
  return { grants: listNeededGrants(backend.store.view(), ADMIN, spec), mounts, ports, options }
}

test('the list has every field that is read from an image', () => {
  const blob = {
    mediaType: 'a',
    digest: `sha256:${'0'.repeat(64)}`,
    size: 1,
    urls: ['http://a'],
    data: 'eA==',
  }
  const own = { mediaType: 'a', digest: blob.digest, sizeBytes: 1 }

  expect(Object.keys(parseImageConfig(encode({}), 'it')).sort()).toEqual(
    [...Object.keys(FIELDS), ...OF_FILES, ...OF_BUILDS].sort(),
  )
  expect(parseManifest(encode({ config: blob, layers: [blob], subject: blob }), 'it')).toEqual({
    config: own,
    layers: [own],
  })
  expect(parseIndex(encode({ manifests: [blob] }), 'it')).toEqual([
    { ...own, annotations: new Map() },
  ])
})

test.each(Object.values(FIELDS))(
  '%s gives an image what it gives a request',
  async (name, make) => {
    for (const text of TEXTS) {
      const ofImage = await create({ [name]: make(text) }, {})

      expect(ofImage, text).toEqual(await create({}, { [name]: make(text) }))
      expect([ofImage?.grants ?? [], ofImage?.ports ?? []].flat(), text).toEqual([])
      for (const mount of ofImage?.mounts ?? [])
        expect(mount).toEqual({ type: 'volume', source: '', target: text })
    }
  },
)

test('a volume of an image is an empty one at its literal path', async () => {
  const target = '/srv/probe:/x'

  expect((await create({ Volumes: asSet(target) }, {}))?.mounts).toEqual([
    { type: 'volume', source: '', target },
  ])
  expect(planMounts([], [target])).toMatchObject([{ kind: 'volume', name: undefined, target }])
})

test('an image cannot have more volumes than a request', async () => {
  const paths = Array.from({ length: 201 }, (_, at) => `/v${at}`)

  expect(await create({ Volumes: Object.assign({}, ...paths.map(asSet)) }, {})).toBeUndefined()
  expect(() => planMounts([], paths)).toThrow('at most 200 volumes')
})

test("an image's shell and settings for the host give it nothing", async () => {
  const host = {
    Privileged: true,
    Binds: ['/:/host'],
    NetworkMode: 'host',
    Shell: TEXTS,
    CapAdd: ['ALL'],
  }

  expect(await create({ ...host, HostConfig: host }, {})).toEqual(await create({}, {}))
})
