/** Tests which image blobs a node serves to other nodes. */
import { expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import type { ContainerdClient } from '../containerd/client.ts'
import type { ImagePartEvent } from '../runtime/image-sharing.ts'
import { MEDIA_TYPES } from './format/manifest.ts'
import type { Images } from './images.ts'
import { SharedImages } from './shared-images.ts'

function clientOf(labels: ReadonlyMap<string, string>): ContainerdClient {
  const target = { digest: DIGEST, mediaType: MEDIA_TYPES.ociIndex }
  const list = async () => ({ images: [{ name: 'shop', labels, target }] })
  return { images: { list } } as unknown as ContainerdClient
}

const DIGEST = `sha256:${'ab'.repeat(32)}`

test('a node does not wait for parts that its complete image does not have', async () => {
  const client = clientOf(new Map())
  // A fake image store with one amd64 image, which has a single blob.
  const images = {
    listPulls: () => [],
    findParts: async () => new Set(['sha256:amd64']),
    content: { has: async () => true },
  } as unknown as Images
  const events: ImagePartEvent[] = []
  const read = async (): Promise<void> => {
    const part = { image: `shop@${DIGEST}`, digest: 'sha256:arm64', offset: 0, isRefused: false }
    const { signal } = new AbortController()
    const reading = new SharedImages(client, images, '').read(part, {
      hasCredentials: true,
      signal,
    })
    for await (const event of reading) events.push(event)
  }

  await expect(read()).rejects.toMatchObject({ code: 'not-found' })
  expect(events.length).toBeLessThan(3)
})

test('a node that has removed an image refuses it at once', async () => {
  const client = { images: { list: async () => ({ images: [] }) } } as unknown as ContainerdClient
  const images = { listPulls: () => [] } as unknown as Images
  const shared = new SharedImages(client, images, '')
  const { signal } = new AbortController()
  const part = { image: `shop@${DIGEST}`, digest: '', offset: 0, isRefused: false }
  const first = (isHolder: boolean) =>
    shared.read({ ...part, isHolder }, { hasCredentials: true, signal }).next()

  await expect(first(true)).rejects.toMatchObject({ code: 'not-found' })
  expect((await first(false)).value).toEqual({ kind: 'waiting', progress: 0 })
})

test.each([
  ['an image of unknown origin, as older versions stored it', [], false],
  ['an image that was pulled without credentials', ['io.tsswarm.public'], true],
  ['a loaded image', ['io.tsswarm.airgap'], true],
])('access without credentials to %s', async (_, labels, isSent) => {
  const client = clientOf(new Map(labels.map((label) => [label, 'x'])))
  const content = { has: async () => true, read: async function* () {} }
  const images = { listPulls: () => [], content } as unknown as Images
  const shared = new SharedImages(client, images, '')
  const { signal } = new AbortController()
  const part = { image: `shop@${DIGEST}`, digest: '', offset: 0, isRefused: false }
  const first = (hasCredentials: boolean) =>
    shared
      .read(part, { hasCredentials, signal })
      .next()
      .then(
        ({ value }) => value?.kind,
        (error: unknown) => (error instanceof SwarmError ? error.code : error),
      )

  expect(await first(true)).toBe('found')
  expect(await first(false)).toBe(isSent ? 'found' : 'permission-denied')
})

test.each([
  ['io.tsswarm.public', false],
  ['io.tsswarm.airgap', true],
  ['io.tsswarm.unpublished', true],
])(
  'a node says that an image with the label %s may be in no registry: %s',
  async (label, isUnpublished) => {
    const content = { has: async () => true, read: async function* () {} }
    const images = { listPulls: () => [], content } as unknown as Images
    const shared = new SharedImages(clientOf(new Map([[label, 'x']])), images, '')
    const { signal } = new AbortController()
    const part = { image: `shop@${DIGEST}`, digest: '', offset: 0, isRefused: false }

    const { value } = await shared.read(part, { hasCredentials: true, signal }).next()

    expect(value).toMatchObject({ kind: 'found', isUnpublished })
  },
)
