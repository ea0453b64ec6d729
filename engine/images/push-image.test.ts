/** Tests that a push compresses the plain layers of an image, and each of them only once. */
import { buffer } from 'node:stream/consumers'
import { gunzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { digestOf, MEDIA_TYPES } from './format/manifest.ts'
import { UNCOMPRESSED_LABEL } from './pull/unpack.ts'
import { compressLayers } from './push-image.ts'

test('a second push uses the compressed layer of the first one', async () => {
  const tar = Buffer.from('the files of a layer')
  const plain = { mediaType: MEDIA_TYPES.ociLayer, digest: digestOf(tar), sizeBytes: tar.length }
  const pulled = { mediaType: MEDIA_TYPES.ociLayerGzip, digest: 'sha256:pulled', sizeBytes: 1 }
  const written: Buffer[] = []
  const labels = new Map<string, ReadonlyMap<string, string>>()
  const describe = (bytes: Buffer) => ({ digest: digestOf(bytes), sizeBytes: bytes.length })
  const content: Parameters<typeof compressLayers>[0] = {
    read: async function* () {
      yield tar
    },
    writeUnknown: async (_, chunks) => {
      const bytes = await buffer(chunks)
      written.push(bytes)
      return describe(bytes)
    },
    label: async (digest, given) => void labels.set(digest, given),
    findReferenced: async (digest, key) =>
      written.map(describe).find((blob) => blob.digest === labels.get(digest)?.get(key)),
  }
  const manifest = { config: pulled, layers: [pulled, plain] }
  const work = { leaseId: 'l1', signal: new AbortController().signal }

  const first = await compressLayers(content, manifest, work)
  const second = await compressLayers(content, manifest, work)

  expect(written.map((bytes) => gunzipSync(bytes))).toEqual([tar])
  expect(first.layers).toEqual([
    pulled,
    ...written.map((bytes) => ({ ...pulled, ...describe(bytes) })),
  ])
  expect(second).toEqual(first)
  expect(labels.get(first.layers[1]?.digest ?? '')?.get(UNCOMPRESSED_LABEL)).toBe(plain.digest)
})
