/** Tests where the `VOLUME` paths of an image are looked up, and that few requests are sent. */
import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import { DeclaredVolumes } from './declared-volumes.ts'
import { type Descriptor, digestOf, MEDIA_TYPES, newManifest } from './format/manifest.ts'

const PLATFORM = { os: 'linux', architecture: 'amd64', variant: '' }
const CONFIG = Buffer.from('{"config":{"Volumes":{"/data":{}}}}')
const PARTS = {
  config: { mediaType: MEDIA_TYPES.ociConfig, digest: digestOf(CONFIG), sizeBytes: CONFIG.length },
  layers: [],
}
const MANIFEST = newManifest(PARTS)
const INDEX = Buffer.from(
  JSON.stringify({ manifests: [{ digest: MANIFEST.digest, size: 1, platform: PLATFORM }] }),
)
const DIGEST = digestOf(INDEX)
const REQUEST = { image: 'db:1', registryAuth: '' }

function begin({ storedName = '', isBroken = false, config = CONFIG } = {}) {
  const asked: string[] = []
  const read: string[] = []
  const stored = new Map<string, Descriptor>([[storedName, MANIFEST]])
  const volumes = new DeclaredVolumes(
    {
      platform: PLATFORM,
      findTarget: async (name) => {
        read.push('record')
        return stored.get(name)
      },
      findManifest: async () => {
        read.push('manifest')
        return PARTS
      },
      content: { find: async () => config },
    },
    {
      fetchManifest: async (_, digest = '') => {
        asked.push(digest)
        if (isBroken) throw new Error('the registry is down')
        return digest === DIGEST
          ? { digest, mediaType: MEDIA_TYPES.ociIndex, bytes: INDEX }
          : MANIFEST
      },
      openBlob: async () => ({
        offset: 0,
        chunks: (async function* () {
          yield* Readable.from([config])
        })(),
      }),
    },
  )
  return { volumes, asked, read, stored }
}

test('a stored image is read, unless its tag has another digest', async () => {
  const { volumes, asked } = begin({ storedName: 'docker.io/library/db:1' })

  expect(await volumes.find('db:1')).toEqual(['/data'])
  expect(await volumes.find(`db:1@${MANIFEST.digest}`)).toEqual(['/data'])
  expect(await volumes.find(`db:1@${DIGEST}`)).toBeUndefined()
  expect(asked).toEqual([])
})

test('a stored image is read once, and after that only a tag is looked up', async () => {
  const { volumes, read, stored } = begin({ storedName: 'docker.io/library/db:1' })
  await volumes.find('db:1')
  read.length = 0

  expect(await volumes.find(`db:1@${MANIFEST.digest}`)).toEqual(['/data'])
  expect(read).toEqual([])
  expect(await volumes.find('db:1')).toEqual(['/data'])
  expect(read).toEqual(['record'])
  stored.set('docker.io/library/db:1', { ...MANIFEST, digest: DIGEST })
  await volumes.find('db:1')
  expect(read).toEqual(['record', 'record', 'manifest'])
})

test('an image that was stored after a failed lookup is read', async () => {
  const { volumes, stored } = begin({ isBroken: true })
  volumes.noteResolved(REQUEST, DIGEST)
  expect(await volumes.find(`db:1@${DIGEST}`)).toBeUndefined()

  stored.set('docker.io/library/db:1', { ...MANIFEST, digest: DIGEST })

  expect(await volumes.find(`db:1@${DIGEST}`)).toEqual(['/data'])
})

test('very long paths are returned but not kept, so that images cannot fill the memory', async () => {
  const path = `/${'x'.repeat(100_000)}`
  const config = Buffer.from(JSON.stringify({ config: { Volumes: { [path]: {} } } }))
  const { volumes, read, asked } = begin({ storedName: 'docker.io/library/db:1', config })

  for (let deployment = 0; deployment < 2; deployment++) {
    volumes.noteResolved(REQUEST, DIGEST)
    expect(await volumes.find('db:1')).toEqual([path])
    expect(await volumes.find(`db:1@${DIGEST}`)).toEqual([path])
  }

  expect(read.filter((part) => part === 'manifest')).toHaveLength(2)
  expect(asked.filter((digest) => digest === DIGEST)).toHaveLength(2)
})

test.each([
  [false, ['/data'], [DIGEST, MANIFEST.digest]],
  [true, undefined, [DIGEST]],
])(
  'a registry that resolved the image is asked once (broken: %s)',
  async (isBroken, paths, all) => {
    const { volumes, asked } = begin({ isBroken })

    for (let deployment = 0; deployment < 2; deployment++) {
      volumes.noteResolved(REQUEST, DIGEST)
      expect(await volumes.find(`db:1@${DIGEST}`)).toEqual(paths)
    }
    expect(asked).toEqual(all)
  },
)
