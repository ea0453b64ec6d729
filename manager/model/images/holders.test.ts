/** Tests which build a tag means, and which names stay away from Docker Hub. */
import { expect, test } from 'vitest'
import { formatReference, parseReference } from '../../../lib/docker/image-reference.ts'
import { service, storeWith, task, type World } from '../../../test/build.ts'
import { buildOf, digestOfBuild, holder, userOf } from '../../../test/held-images.ts'
import { listNow } from '../../../test/problems.ts'
import type { View } from '../../store/view.ts'
import { findBuiltName, findImageReader, locateImage } from '../image-peers.ts'
import { BUILDER_LABEL, warnOfDemotion } from './builders.ts'
import { ImageHolders } from './holders.ts'

const DOWN = { status: { state: 'down' } } as const
const MARKED = { spec: { annotations: { labels: new Map([[BUILDER_LABEL, 'true']]) } } }
const MINE = 'docker.io/me/shop:7'
const OLD = holder('m1', [buildOf(1)])
const COPY = holder('w1', [buildOf(2, { name: '' })])

test.each<[string, World, number | undefined]>([
  ['the newer build of another manager', { nodes: [OLD, holder('m2', [buildOf(2)])] }, 2],
  ['not the newer build of a worker', { nodes: [holder('w1', [buildOf(2)]), OLD] }, 1],
  ['the newer build of a builder', { nodes: [holder('w1', [buildOf(2)], MARKED), OLD] }, 2],
  ['the build of a node that is down', { nodes: [OLD, holder('m2', [buildOf(2)], DOWN)] }, 2],
  [
    'an old build that was tagged again',
    { nodes: [holder('m1', [buildOf(1, { taggedMs: 9 })]), COPY], services: [userOf(2)] },
    1,
  ],
  ['the deployed build of a removed node', { nodes: [OLD, COPY], services: [userOf(2)] }, 2],
  ['no copy that is not deployed', { nodes: [OLD, COPY] }, 1],
  [
    'the registry after a push',
    { nodes: [OLD, holder('m2', [buildOf(2, { pushed: true })])] },
    undefined,
  ],
  [
    'the registry if only a worker loaded it',
    { nodes: [holder('w1', [buildOf(1, { built: false })])] },
    undefined,
  ],
  [
    "a worker's build, whatever digest a user has typed",
    { nodes: [holder('w1', [buildOf(1)])], services: [userOf(9)] },
    1,
  ],
])('a tag means %s', (_, world, build) => {
  const { digest } = new ImageHolders(storeWith(world).view()).pin(parseReference('shop:7'))

  expect(digest).toBe(build && digestOfBuild(build))
})

test.each([
  ['shop', {}, true],
  ['shop', { name: '' }, true],
  ['shop', { pushed: true }, true],
  ['shop', { built: false }, false],
  ['me/shop', {}, true],
  ['me/shop', { pushed: true }, false],
  ['r.example/shop', {}, false],
])('the name %s of a build with %j stays away from its registry: %s', (name, origin, isPrivate) => {
  const view = storeWith({ nodes: [holder('w1', [buildOf(1, origin)], DOWN), holder('w2')] }).view()

  expect(locateImage(view, 'w2', `${name}@${digestOfBuild(1)}`)).toEqual({
    peers: [],
    digest: '',
    isPrivate,
    whereabouts: 'only on w1, and w1 is down',
  })
})

test('a task that names only a tag may fetch the newest build, also from a copy', () => {
  const view = storeWith({
    nodes: [OLD, holder('m2', [buildOf(2)], DOWN), COPY, holder('w2')],
    tasks: [task({ nodeId: 'w2', spec: { container: { image: 'shop:7' } } })],
  }).view()
  const pinned = `shop:7@${locateImage(view, 'w2', 'shop:7').digest}`

  expect(locateImage(view, 'w2', pinned).peers).toMatchObject([{ nodeId: 'w1' }])
  expect(findImageReader(view, 'w2', pinned).allowed).toBe(true)
  expect(findImageReader(view, 'w2', `shop@${digestOfBuild(1)}`).allowed).toBe(false)
})

test.each([
  ['gets that image', {}, 'x86_64', digestOfBuild(1)],
  ['asks the registry if the holder is down', DOWN, 'x86_64', ''],
  ['asks the registry on another platform', {}, 'aarch64', ''],
])('a task that names only the tag of a loaded image %s', (_, state, architecture, digest) => {
  const nodes = [
    holder('m1', [buildOf(1, { built: false })], state),
    holder('w1', [], { description: { platform: { architecture } } }),
  ]

  expect(locateImage(storeWith({ nodes }).view(), 'w1', 'shop:7').digest).toBe(digest)
})

test.each<[string, boolean, World, string]>([
  [
    'shop:7',
    false,
    { nodes: [OLD, holder('w1', [buildOf(2)], DOWN)] },
    'only on m1 and w1, and w1 is down',
  ],
  [`shop@${digestOfBuild(1)}`, false, { nodes: [OLD] }, 'only on m1'],
  ['shop:7', false, { nodes: [COPY], services: [userOf(2)] }, 'only on w1'],
  ['shop:8', false, { nodes: [OLD] }, ''],
  ['shop', true, { nodes: [OLD] }, 'only on m1'],
  ['sho', true, { nodes: [OLD] }, ''],
  ['shop:7', false, { nodes: [holder('m1', [buildOf(1, { built: false })])] }, ''],
  ['me/shop:7', false, { nodes: [holder('m1', [buildOf(1, { name: MINE })])] }, 'only on m1'],
  ['me/shop:7', false, { nodes: [holder('m1', [buildOf(1, { name: MINE, pushed: true })])] }, ''],
])(
  'a pull of %s (all tags: %s) learns where a build is: %#',
  (image, allTags, world, whereabouts) => {
    expect(findBuiltName(storeWith(world).view(), { image, allTags })).toEqual({ whereabouts })
  },
)

test.each([
  ['docker.io/library/nginx:7', ''],
  ['r.example/app:7', ''],
  [MINE, 'only on w1'],
])("only a builder's build replaces %s, which a registry may have", (name, whereabouts) => {
  const image = `${name}@${digestOfBuild(0)}`
  const services = [service({ spec: { task: { container: { image } } } })]
  const viewOf = (part = {}) =>
    storeWith({ nodes: [holder('w1', [buildOf(1, { name })], part)], services }).view()
  const pin = (view: View) => new ImageHolders(view).pin(parseReference(name)).digest

  expect([pin(viewOf()), pin(viewOf(MARKED))]).toEqual([undefined, digestOfBuild(1)])
  expect(findBuiltName(viewOf(), { image: name, allTags: false })).toEqual({ whereabouts })
  expect(listNow(viewOf()).map(({ cause }) => cause)).toContain('that node is not a builder')
})

test.each(['me/shop:7', 'nginx:7', 'r.example/shop:7'])(
  'a task without a digest fetches %s only from a builder',
  (image) => {
    const built = [buildOf(1, { name: formatReference(parseReference(image)) })]
    const listPeers = (more = {}) => {
      const view = storeWith({ nodes: [holder('m1', []), holder('w1', built, more)] }).view()
      return locateImage(view, 'm1', image).peers.map(({ nodeId }) => nodeId)
    }

    expect([listPeers(), listPeers(MARKED)]).toEqual([[], ['w1']])
  },
)

test('the demotion of a node with builds has a warning', () => {
  const { spec } = holder('w1', [])
  const manager = holder('m1', [buildOf(1)], { spec: { role: 'manager' } })

  expect(warnOfDemotion(manager, spec)).toEqual([expect.stringContaining('no builder any more')])
  expect(warnOfDemotion(manager, holder('w1', [], MARKED).spec)).toEqual([])
})
