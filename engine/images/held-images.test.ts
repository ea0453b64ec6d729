/** Tests which of its images a node reports to the managers. */
import { expect, test } from 'vitest'
import { emptyImage, type Image } from '../../proto/gen/containerd/images.ts'
import { emptyDescriptor } from '../../proto/gen/containerd/types.ts'
import { digestOfBuild } from '../../test/held-images.ts'
import { AIRGAP_LABEL, BUILT_LABEL, PUSHED_LABEL, UNPUBLISHED_LABEL } from '../containerd/labels.ts'
import { UNNAMED } from '../runtime/node-image.ts'
import { MEDIA_TYPES } from './format/manifest.ts'
import { HeldImages } from './held-images.ts'

const SHOP = 'docker.io/library/shop'

function record(name: string, build: number, ...labels: readonly string[]): Image {
  const digest = digestOfBuild(build)
  return {
    ...emptyImage,
    name: name.includes(':') ? name : `${name}@${digest}`,
    labels: new Map(labels.map((label) => [label, 'yes'])),
    target: { ...emptyDescriptor, digest, mediaType: MEDIA_TYPES.ociManifest },
    updatedAt: { seconds: build, nanos: 500 },
  }
}

test('confined builds leave half of the list to older tags, and hide no image', async () => {
  const platform = { os: 'linux', architecture: 'amd64', variant: '' }
  const held = new HeldImages({ platform, content: { find: async () => undefined } })
  const nameOf = (at: number): string =>
    at < 20 ? `${SHOP}:${at}` : `docker.io/library/tsswarm.a:tsswarm-stack.blog.${at}`

  const { loadedImages, imageCopies } = await held.list(
    Array.from({ length: 99 }, (_, at) => record(nameOf(at), at, AIRGAP_LABEL, BUILT_LABEL)),
  )

  expect(loadedImages.filter(({ name }) => name.startsWith(SHOP))).toHaveLength(20)
  expect([loadedImages.length, loadedImages[0]?.name]).toEqual([64, nameOf(98)])
  expect(new Set([...loadedImages, ...imageCopies].map(({ digest }) => digest)).size).toBe(99)
})

test('tags, copies and replaced builds are reported once, but no pulled images or steps', async () => {
  const platform = { os: 'linux', architecture: 'amd64', variant: '' }
  const held = new HeldImages({ platform, content: { find: async () => undefined } })

  const lists = await held.list([
    record(`${SHOP}:7`, 5, AIRGAP_LABEL, BUILT_LABEL),
    record(SHOP, 5, UNPUBLISHED_LABEL),
    record(SHOP, 4, UNPUBLISHED_LABEL, BUILT_LABEL),
    record(UNNAMED, 4, UNPUBLISHED_LABEL, PUSHED_LABEL),
    record(UNNAMED, 3, UNPUBLISHED_LABEL),
    record(UNNAMED, 2),
    record(`${SHOP}:pulled`, 1),
  ])

  expect(lists).toMatchObject({
    loadedImages: [{ name: `${SHOP}:7`, origin: { taggedMs: 5_000, built: true, pushed: false } }],
    imageCopies: [
      { name: '', digest: digestOfBuild(4), origin: { built: true, pushed: true } },
      { name: '', digest: digestOfBuild(3), origin: { built: false } },
    ],
  })
})
