/** Tests which images get a second copy, where it goes, and what `doctor` says meanwhile. */
import { expect, test } from 'vitest'
import { cluster, service, stack, storeWith, task, type World } from '../../../test/build.ts'
import { buildOf, digestOfBuild, holder, userOf } from '../../../test/held-images.ts'
import { newFacts } from '../../problems/facts.ts'
import { findImageProblems } from '../../problems/images.ts'
import type { View } from '../../store/view.ts'
import { findNeeded } from '../clean-up.ts'
import { findImageReader } from '../image-peers.ts'
import { listScarceImages } from './copies.ts'

const digest = digestOfBuild(1)
const image = `shop@${digest}`
const BUILDER = holder('w1', [buildOf(1)])
const LOST = holder('w1', [buildOf(1)], { status: { state: 'down' } })
const COPY = holder('w2', [buildOf(1, { name: '' })])
const { spec } = userOf(1)

function viewOf(world: World): View {
  const clusters = [cluster()]
  return storeWith({
    clusters,
    nodes: [BUILDER, holder('w2')],
    services: [userOf(1)],
    ...world,
  }).view()
}

function listTakers(world: World): readonly string[] {
  return listScarceImages(viewOf(world)).flatMap(({ takers }) => takers.map(({ id }) => id))
}

test.each<[string, World]>([
  ['a service', {}],
  ['a service without a digest', { services: [userOf()] }],
  ['the previous spec of a service', { services: [{ ...service(), previousSpec: spec }] }],
  ['a revision of a stack', { services: [], stacks: [stack({ services: spec ? [spec] : [] })] }],
])('the image of %s gets a second copy, which clean-ups spare', (_, world) => {
  const candidates = { images: [{ name: image, digest }], volumes: [] }

  expect(listTakers(world)).toEqual(['w2'])
  expect(findImageReader(viewOf(world), 'w2', image)).toEqual({ allowed: true, credentials: false })
  expect(findNeeded(viewOf(world), 'w2', candidates).images).toEqual([image])
})

test.each<[string, World]>([
  ['nothing uses it', { services: [userOf(2)] }],
  ['two nodes have it', { nodes: [BUILDER, COPY, holder('w3')] }],
  [
    'a task brings it to a second node',
    {
      nodes: [BUILDER, holder('w2'), holder('w3')],
      tasks: [task({ nodeId: 'w3', spec: { container: { image } } })],
    },
  ],
  ['its only node is down', { nodes: [LOST, holder('w2')] }],
  ...[{ diskFull: true }, { imagePort: 0 }].map((description): [string, World] => [
    `the other node has ${JSON.stringify(description)}`,
    { nodes: [BUILDER, holder('w2', [], { description })] },
  ]),
])('an image is not copied if %s', (_, world) => {
  expect(listTakers(world)).toEqual([])
  expect(findImageReader(viewOf(world), 'w2', image).allowed).toBe(false)
})

test('a lost copy is replaced, best on a manager that can run the image', () => {
  const arm = holder('m1', [], { description: { platform: { architecture: 'aarch64' } } })

  expect(listTakers({ nodes: [LOST, COPY, arm, holder('w3'), holder('m2')] })).toEqual([
    'm2',
    'w3',
    'm1',
  ])
})

test('doctor names the node of a single copy, unless the swarm has no other', () => {
  expect(findImageProblems(newFacts(viewOf({ nodes: [LOST, holder('w2')] }), 0))).toMatchObject([
    { title: `image ${image} is only on w1, and w1 is down`, follows: ['node w1'] },
  ])
  expect(findImageProblems(newFacts(viewOf({ nodes: [BUILDER] }), 0))).toEqual([])
})
