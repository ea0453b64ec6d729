/** Tests when the tag of a preview's build goes. */
import { expect, test } from 'vitest'
import { emptyImage, type Image } from '../../proto/gen/containerd/images.ts'
import { toPreviewImage } from '../../rules/stack/preview-tags.ts'
import { BUILT_LABEL } from '../containerd/labels.ts'
import { isPreviewBuild, PreviewBuilds } from './preview-builds.ts'

const NAME = toPreviewImage('docker.io/library/web', 'pr-1')
const NONE = new Set<string>()
const SOON = { nowMs: 10_000, waitMs: 60_000 }

function builtAt(seconds: number, name = NAME): Image {
  const labels = new Map([[BUILT_LABEL, 'yes']])
  return { ...emptyImage, name, labels, updatedAt: { seconds, nanos: 0 } }
}

test('only builds with the tag of a preview count', () => {
  const images = [builtAt(1), builtAt(1, 'web:latest'), { ...builtAt(1), labels: new Map() }]

  expect(images.map(isPreviewBuild)).toEqual([true, false, false])
})

test('a tag goes when its preview ends, but not if it was built again for the next one', () => {
  const builds = new PreviewBuilds()
  expect(builds.listEnded([builtAt(1)], new Set([NAME]), SOON)).toEqual([])

  expect(builds.listEnded([builtAt(1)], NONE, SOON)).toHaveLength(1)
  expect(builds.listEnded([builtAt(2)], NONE, SOON)).toEqual([])
})

test('a tag whose deployment never came goes later', () => {
  const builds = new PreviewBuilds()

  expect(builds.listEnded([builtAt(1)], NONE, SOON)).toEqual([])
  expect(builds.listEnded([builtAt(1)], NONE, { ...SOON, nowMs: 61_000 })).toHaveLength(1)
})
