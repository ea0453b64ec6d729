/** Tests the registry routes, which resolve image digests and verify login credentials. */
import { expect, test, vi } from 'vitest'
import { SwarmError } from '../../../lib/errors.ts'
import { emptyLoadedImage, type Node } from '../../../proto/gen/objects.ts'
import { ApiClient, member } from '../../../test/api-client.ts'
import { SMALL_WORLD, TestBackend } from '../../../test/backend.ts'
import { node } from '../../../test/build.ts'
import { expectEngineReply } from '../../../test/engine-checks.ts'
import { buildOf, digestOfBuild, holder } from '../../../test/held-images.ts'

test('a name resolves to a digest and its platforms', async () => {
  const client = new ApiClient()
  const digest = `sha256:${'0a'.repeat(32)}`
  const platform = { os: 'linux', architecture: 'arm64', variant: 'v8' }
  client.backend.images.registry.set('ghcr.io/a/b:1', {
    mediaType: 'application/vnd.oci.image.index.v1+json',
    digest,
    sizeBytes: 7,
    platforms: [platform, { ...platform, architecture: 'amd64', variant: '' }],
  })

  const reply = await client.ask('GET /distribution/ghcr.io/a/b:1/json')

  expectEngineReply('GET /distribution/{name}/json', reply)
  expect(reply.body).toEqual({
    Descriptor: { mediaType: 'application/vnd.oci.image.index.v1+json', digest, size: 7 },
    Platforms: [platform, { os: 'linux', architecture: 'amd64' }],
  })
  // This image was loaded directly onto the node, so the node does not look it up in a registry.
  expect(await client.ask('GET /distribution/ghcr.io/a/other:1/json')).toMatchObject({
    status: 409,
    body: { message: expect.stringContaining('ghcr.io/a/other:1') },
  })
})

test('a name that no registry has resolves to an image that was loaded into a node', async () => {
  const loaded = {
    ...emptyLoadedImage,
    name: 'docker.io/library/shop:7',
    digest: `sha256:${'ab'.repeat(32)}`,
    sizeBytes: 500,
    mediaType: 'application/vnd.oci.image.manifest.v1+json',
    volumes: [],
  }
  const worker = (id: string, digest: string): Node =>
    node({
      id,
      status: { state: 'ready', addr: '10.0.0.3' },
      description: { imagePort: 2_377, loadedImages: [{ ...loaded, digest }] },
    })
  const ask = (...workers: readonly Node[]) => {
    const nodes = [...(SMALL_WORLD.nodes ?? []), ...workers]
    const client = new ApiClient(new TestBackend({ ...SMALL_WORLD, nodes }))
    client.backend.images.registry.set('shop:7', new SwarmError('permission-denied', 'no access'))
    return client.ask('GET /distribution/shop:7/json')
  }

  expect((await ask(worker('n3', loaded.digest))).body).toEqual({
    Descriptor: { mediaType: loaded.mediaType, digest: loaded.digest, size: 500 },
    Platforms: [{ os: 'linux', architecture: 'amd64' }],
  })
  expect(await ask()).toMatchObject({ status: 401 })
})

test('an image that was loaded here is not replaced by that of another node', async () => {
  const mediaType = 'application/vnd.oci.image.manifest.v1+json'
  const loaded = {
    ...emptyLoadedImage,
    name: 'docker.io/library/shop:7',
    digest: `sha256:${'ab'.repeat(32)}`,
    mediaType,
  }
  const other = node({
    id: 'n3',
    status: { state: 'ready', addr: '10.0.0.3' },
    description: { imagePort: 2_377, loadedImages: [{ ...loaded, sizeBytes: 500, volumes: [] }] },
  })
  const nodes = [...(SMALL_WORLD.nodes ?? []), other]
  const client = new ApiClient(new TestBackend({ ...SMALL_WORLD, nodes }))

  expect(await client.ask('GET /distribution/shop:7/json')).toMatchObject({ status: 409 })
})

test('a loaded image is pinned only if other nodes can get it from this node', async () => {
  const digest = `sha256:${'ab'.repeat(32)}`
  const image = { digest, mediaType: 'application/vnd.oci.image.manifest.v1+json', sizeBytes: 500 }
  const ask = (imagePort: number) => {
    const loadedImages = [
      { ...emptyLoadedImage, ...image, name: 'docker.io/library/shop:7', volumes: [] },
    ]
    const nodes = (SMALL_WORLD.nodes ?? []).map(({ id }) =>
      node({ id, description: { imagePort, loadedImages } }),
    )
    const client = new ApiClient(new TestBackend({ ...SMALL_WORLD, nodes }))
    client.backend.images.own.set('shop:7', { ...image, platforms: [], taggedMs: 1 })
    return client.ask('GET /distribution/shop:7/json')
  }

  expect(await ask(2_377)).toMatchObject({ status: 200, body: { Descriptor: { digest } } })
  // An `imagePort` of 0 means that the node does not serve its images to other nodes.
  expect(await ask(0)).toMatchObject({ status: 409 })
})

test.each([
  ['an older build', [buildOf(1)]],
  ['no build', []],
])('the newest build wins through a manager with %s, and no registry is asked', async (_, own) => {
  const nodes = [holder(new TestBackend().local().nodeId, own), holder('m2', [buildOf(2)])]
  const client = new ApiClient(new TestBackend({ ...SMALL_WORLD, nodes }))
  const { images } = client.backend
  for (const image of own) images.own.set('shop:7', { ...image, platforms: [], taggedMs: 1 })
  const resolve = vi.spyOn(images, 'resolve')

  const { body } = await client.ask('GET /distribution/shop:7/json')

  expect(body).toMatchObject({ Descriptor: { digest: digestOfBuild(2) } })
  const terraform = { 'user-agent': 'Go-http-client/1.1' }
  expect((await client.ask('GET /distribution/shop:7/json', undefined, terraform)).status).toBe(404)
  expect(resolve).not.toHaveBeenCalled()
})

test.each([
  ['https://index.docker.io/v1/', 'docker.io'],
  ['', 'docker.io'],
  ['https://ghcr.io', 'ghcr.io'],
  ['127.0.0.1:5000/v2/', '127.0.0.1:5000'],
])('a login at "%s" uses the registry %s', async (serveraddress, registry) => {
  const client = new ApiClient()

  const login = { username: 'user', password: 'word', email: '', serveraddress }
  const reply = await client.ask('POST /auth', login)

  expectEngineReply('POST /auth', reply)
  expect(member(reply.body, 'Status')).toBe('Login Succeeded')
  const [seen] = client.backend.images.logins
  expect(seen?.registry).toBe(registry)
  expect(JSON.parse(Buffer.from(seen?.registryAuth ?? '', 'base64url').toString())).toMatchObject({
    username: 'user',
    password: 'word',
  })
})

test.each(['..', 'user@ghcr.io', 'registry'])(
  'a login is refused at "%s"',
  async (serveraddress) => {
    const client = new ApiClient()

    const login = { username: 'user', password: 'word', serveraddress }
    expect((await client.ask('POST /auth', login)).status).toBe(400)
    expect(client.backend.images.logins).toEqual([])
  },
)

test('a login needs credentials', async () => {
  expect(await new ApiClient().ask('POST /auth', { serveraddress: 'ghcr.io' })).toMatchObject({
    status: 400,
    body: { message: 'username and password must be given' },
  })
})
