/**
 * Tests how nodes share images:
 * - The choice of peers to fetch an image from.
 * - The permission to fetch an image.
 * - The lookup of a loaded image by its name.
 */
import { expect, test } from 'vitest'
import { emptyLoadedImage, type Node, type Task } from '../../proto/gen/objects.ts'
import type { TaskState } from '../../proto/gen/types.ts'
import { node, storeWith, task } from '../../test/build.ts'
import type { View } from '../store/view.ts'
import { findImageReader, listImagePeers } from './image-peers.ts'

const DIGEST = `sha256:${'ab'.repeat(32)}`
const IMAGE = `shop:7@${DIGEST}`
const LOADED = {
  ...emptyLoadedImage,
  name: 'docker.io/library/shop:7',
  digest: DIGEST,
  sizeBytes: 500,
  mediaType: 'application/vnd.oci.image.manifest.v1+json',
  volumes: [],
}

function newNode(id: string, part: Parameters<typeof node>[0] = {}): Node {
  const status = { state: 'ready', addr: `10.0.0.${id.slice(1)}` } as const
  return node({ id, status, ...part, description: { imagePort: 2_377, ...part.description } })
}

function newTask(nodeId: string, state: TaskState, image = IMAGE): Task {
  const spec = { container: { image } }
  return task({ id: `t-${nodeId}-${state}`, nodeId, status: { state }, spec })
}

/**
 * Returns a view with nodes n1, n2 and so on, each with one task. `states` lists the tasks' states
 * in the same order.
 */
function viewOf(states: readonly TaskState[], others: readonly Node[] = []): View {
  const ids = states.map((_, at) => `n${at + 1}`)
  return storeWith({
    nodes: [...ids.map((id) => newNode(id)), ...others],
    tasks: states.map((state, at) => newTask(ids[at] ?? '', state)),
  }).view()
}

function authOf(credentials: Readonly<Record<string, string>>): string {
  return Buffer.from(JSON.stringify(credentials)).toString('base64url')
}

function peersOf(view: View, nodeId: string, image = IMAGE): readonly string[] {
  return listImagePeers(view, nodeId, image).map((peer) => peer.nodeId)
}

test('when many nodes need an image, one pulls from the registry and each serves at most two', () => {
  const view = viewOf(new Array<TaskState>(40).fill('preparing'))
  const ids = Array.from({ length: 40 }, (_, at) => `n${at + 1}`)
  const readers = new Map<string, number>()
  const first = ids.filter((id) => peersOf(view, id).length === 0)
  for (const id of ids) {
    const [above] = peersOf(view, id)
    if (above !== undefined) readers.set(above, (readers.get(above) ?? 0) + 1)
  }

  expect(first).toHaveLength(1)
  expect(Math.max(...readers.values())).toBe(2)
  // Each node fetches the image from another node, forming chains. Every chain must end at the node
  // that pulls from the registry. This rules out cycles, which would deadlock.
  for (const id of ids) if (id !== first[0]) expect(peersOf(view, id).at(-1)).toBe(first[0])
})

test('a node can fetch an image from every node that has it', () => {
  const view = viewOf(['running', 'preparing', 'ready', 'running'])

  expect(peersOf(view, 'n2').toSorted()).toEqual(['n1', 'n3', 'n4'])
  expect(listImagePeers(view, 'n2', IMAGE)).toContainEqual({
    nodeId: 'n1',
    addr: '10.0.0.1:2377',
    holder: true,
  })
})

test('many readers are spread over the nodes that have the image and each other', () => {
  const states: TaskState[] = ['running', 'running', ...new Array<TaskState>(20).fill('assigned')]
  const view = viewOf(states)
  const above = states.slice(2).map((_, at) => peersOf(view, `n${at + 3}`)[0] ?? '')
  const counts = Map.groupBy(above, (id) => id)

  expect(above).not.toContain('')
  expect(Math.max(...[...counts.values()].map((list) => list.length))).toBe(2)
})

test('nodes that cannot send images are left out', () => {
  const states: TaskState[] = ['preparing', 'running', 'running', 'failed']
  const { nodes, tasks } = viewOf(states)
  const changed = [...nodes.list()].map((each) => {
    if (each.id === 'n2') return newNode('n2', { status: { state: 'down', addr: '10.0.0.2' } })
    // Node n3 does not send images to other nodes.
    return each.id === 'n3' ? newNode('n3', { description: { imagePort: 0 } }) : each
  })
  const view = storeWith({ nodes: changed, tasks: [...tasks.list()] }).view()

  expect(peersOf(view, 'n1')).toEqual([])
})

test('a loaded image is found by name and by digest', () => {
  const loaded = newNode('n9', { description: { loadedImages: [LOADED] } })
  const view = viewOf(['preparing'], [loaded])

  expect(peersOf(view, 'n1')).toEqual(['n9'])
  expect(peersOf(view, 'n1', 'shop:7')).toEqual(['n9'])
  expect(peersOf(view, 'n1', 'shop:8')).toEqual([])
})

test('a node may read the images of its own tasks only', () => {
  const nodes = [newNode('n1'), newNode('n2')]
  const container = { image: IMAGE, registryAuth: authOf({ username: 'u', password: 'p' }) }
  const withAuth = task({
    id: 't1',
    nodeId: 'n2',
    status: { state: 'assigned' },
    spec: { container },
  })
  const ended = newTask('n1', 'failed')
  // If the user has no credentials for the registry, Docker's clients send an empty JSON object as
  // `registryAuth`.
  const anonymous = task({
    id: 't3',
    nodeId: 'n1',
    status: { state: 'assigned' },
    spec: { container: { image: 'api:1', registryAuth: authOf({}) } },
  })
  const view = storeWith({
    nodes,
    tasks: [withAuth, ended, anonymous, newTask('n1', 'running', 'web:1')],
  }).view()

  expect(findImageReader(view, 'n1', IMAGE)).toEqual({ allowed: false, credentials: false })
  expect(findImageReader(view, 'n1', 'web:1')).toEqual({ allowed: true, credentials: false })
  expect(findImageReader(view, 'n2', IMAGE)).toEqual({ allowed: true, credentials: true })
  expect(findImageReader(view, 'n1', 'api:1')).toEqual({ allowed: true, credentials: false })
  expect(findImageReader(view, 'removed', IMAGE)).toEqual({ allowed: false, credentials: false })
  expect(findImageReader(view, 'n1', '')).toEqual({ allowed: false, credentials: false })
})
