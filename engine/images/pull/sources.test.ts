/**
 * Tests the choice between other nodes and the registry as the source of image blobs, and the order
 * in which the sources are tried.
 */
import { expect, onTestFinished, test, vi } from 'vitest'
import { parseReference } from '../../../lib/docker/image-reference.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { silentLog } from '../../../lib/log.ts'
import type { ImageLocation, ImagePeer } from '../../runtime/image-sharing.ts'
import { digestOf, MEDIA_TYPES } from '../format/manifest.ts'
import type { Registry } from '../registry/registry.ts'
import { ImageSources, PeerReader } from './sources.ts'

const { signal } = new AbortController()
const MANIFEST = new TextEncoder().encode('{"schemaVersion":2,"layers":[]}')
const DIGEST = digestOf(MANIFEST)
const unreachable = new SwarmError('unavailable', 'the registry is down', { retriable: true })

/** Simulates a registry and other nodes, and records which of them have received requests. */
class World {
  readonly asked: string[] = []
  isRegistryDown = false
  peers: ImagePeer[] = []

  readonly sources: ImageSources
  constructor() {
    const registry: Pick<Registry, 'fetchManifest' | 'openBlob'> = {
      fetchManifest: async () => {
        this.#ask()
        return { digest: DIGEST, mediaType: MEDIA_TYPES.ociManifest, bytes: MANIFEST }
      },
      openBlob: async (_, __, offset) => {
        this.#ask()
        return { offset, chunks: chunksOf('registry') }
      },
    }
    this.sources = new ImageSources(registry)
  }

  /**
   * Adds a simulated node that sends image data in these chunks. If one of the chunks is an error,
   * the transfer fails at this point.
   */
  add(nodeId: string, ...chunks: readonly (string | Uint8Array | Error)[]): void {
    this.peers.push({
      nodeId,
      read: async ({ digest, offset }) => {
        this.asked.push(`${nodeId} ${offset}`)
        const [first] = chunks
        if (first instanceof Error) throw first
        return { digest: digest || DIGEST, mediaType: '', chunks: chunksOf(...chunks) }
      },
    })
  }

  fetch(image: string, location: Partial<ImageLocation> = {}) {
    const find = async () => ({ ...location, peers: this.peers })
    const peers = new PeerReader({ find }, image, silentLog)
    return { reference: parseReference(image), credentials: undefined, signal, peers }
  }

  #ask(): void {
    this.asked.push('registry')
    if (this.isRegistryDown) throw unreachable
  }
}

async function* chunksOf(
  ...chunks: readonly (string | Uint8Array | Error)[]
): AsyncGenerator<Uint8Array, void> {
  for (const chunk of chunks) {
    if (chunk instanceof Error) throw chunk
    yield typeof chunk === 'string' ? Buffer.from(chunk) : chunk
  }
}

async function textOf(chunks: AsyncIterable<Uint8Array>): Promise<string> {
  let text = ''
  for await (const chunk of chunks) text += new TextDecoder().decode(chunk)
  return text
}

test('a layer comes from the first node that has it, and from the registry if none does', async () => {
  const world = new World()
  world.add('n1', new SwarmError('not-found', 'gone'))
  world.add('n2', 'layer')
  const fetch = world.fetch(`shop@${DIGEST}`)

  expect(await textOf((await world.sources.openBlob(fetch, DIGEST, 0)).chunks)).toBe('layer')
  world.peers = []
  const alone = world.fetch(`shop@${DIGEST}`)
  expect(await textOf((await world.sources.openBlob(alone, DIGEST, 0)).chunks)).toBe('registry')
  expect(world.asked).toEqual(['n1 0', 'n2 0', 'registry'])
})

test('a node whose transfer fails is not asked again, and the next source resumes it', async () => {
  const world = new World()
  world.add('n1', 'lay', new Error('connection reset'))
  const fetch = world.fetch(`shop@${DIGEST}`)
  const { chunks } = await world.sources.openBlob(fetch, DIGEST, 0)

  await expect(textOf(chunks)).rejects.toMatchObject({ code: 'unavailable', retriable: true })
  expect((await world.sources.openBlob(fetch, DIGEST, 3)).offset).toBe(3)
  expect(world.asked).toEqual(['n1 0', 'registry'])
})

test('the only node with an image resumes its interrupted transfer if the registry cannot', async () => {
  const world = new World()
  world.isRegistryDown = true
  world.add('n1', 'lay', new Error('no progress'))
  const fetch = world.fetch(`shop@${DIGEST}`)
  await expect(textOf((await world.sources.openBlob(fetch, DIGEST, 0)).chunks)).rejects.toThrow()

  await world.sources.openBlob(fetch, DIGEST, 3)

  expect(world.asked).toEqual(['n1 0', 'registry', 'n1 3'])
})

test('a digest is read from other nodes first, and a tag from the registry', async () => {
  const world = new World()
  world.add('n1', MANIFEST)

  await world.sources.fetchManifest(world.fetch(`shop@${DIGEST}`))
  await world.sources.fetchManifest(world.fetch('shop:7'))
  expect(world.asked).toEqual(['n1 0', 'registry'])
})

test('while the registry is down, a tag is resolved by another node', async () => {
  const world = new World()
  world.isRegistryDown = true
  world.add('n1', MANIFEST)

  const found = await world.sources.fetchManifest(world.fetch('shop:7'))
  expect(found).toMatchObject({ digest: DIGEST, mediaType: MEDIA_TYPES.ociManifest })
  expect(Buffer.from(found.bytes).equals(MANIFEST)).toBe(true)
  world.peers = []
  await expect(world.sources.fetchManifest(world.fetch('shop:7'))).rejects.toBe(unreachable)
})

test('a node that sends an oversized manifest is not asked again', async () => {
  const world = new World()
  world.add('n1', Buffer.alloc(5 * 1024 * 1024))

  const { bytes } = await world.sources.fetchManifest(world.fetch(`shop@${DIGEST}`))
  expect(bytes).toBe(MANIFEST)
  expect(world.asked).toEqual(['n1 0', 'registry'])
})

test('a manifest with wrong data is not used, and no other node is trusted after it', async () => {
  const world = new World()
  world.add('n1', 'something else')
  world.add('n2', MANIFEST)

  const { bytes } = await world.sources.fetchManifest(world.fetch(`shop@${DIGEST}`))
  expect(bytes).toBe(MANIFEST)
  expect(world.asked).toEqual(['n1 0', 'registry'])
})

test('nodes that do not answer delay the registry only shortly, and are asked if it fails', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const world = new World()
  const names = ['n1', 'n2', 'n3', 'n4']
  for (const nodeId of names)
    world.peers.push({
      nodeId,
      isSilent: nodeId === 'n1',
      read: async () => {
        world.asked.push(nodeId)
        vi.advanceTimersByTime(5_000)
        throw new SwarmError('unavailable', 'no data within 5 s')
      },
    })
  world.add('n5', MANIFEST)

  await world.sources.fetchManifest(world.fetch(`shop@${DIGEST}`))
  expect(world.asked.splice(0)).toEqual(['n2', 'n3', 'registry'])
  await world.sources.openBlob(world.fetch(`shop@${DIGEST}`), DIGEST, 0)
  expect(world.asked.splice(0)).toEqual(['n2', 'n3', 'registry'])
  world.isRegistryDown = true
  await world.sources.fetchManifest(world.fetch(`shop@${DIGEST}`))
  expect(world.asked.splice(0)).toEqual(['n2', 'n3', 'registry', ...names, 'n5 0'])
  await world.sources.openBlob(world.fetch(`shop@${DIGEST}`), DIGEST, 0)
  expect(world.asked).toEqual(['n2', 'n3', 'registry', ...names, 'n5 0'])
})

const LOST = { whereabouts: 'only on h3, and h3 is down' }

test.each([
  ['was built in the swarm', { ...LOST, isPrivate: true }, 'is only on h3, and h3 is down'],
  ['no manager speaks about', { isUnknown: true }, 'Docker Hub is not asked yet'],
])('Docker Hub is not asked for an image that %s', async (_, location, message) => {
  const world = new World()
  world.add('n1', 'wrong data')
  const credentials = { username: 'u', password: 'p', identityToken: '', registryToken: '' }
  const fetch = { ...world.fetch(`shop@${DIGEST}`, location), credentials }
  const error = { retriable: true, message: expect.stringContaining(message) }

  await expect(world.sources.fetchManifest(fetch)).rejects.toMatchObject(error)
  await expect(world.sources.openBlob(fetch, DIGEST, 0)).rejects.toMatchObject(error)
  expect(world.asked).toEqual(['n1 0'])
})

test('a named registry is asked without the managers, and its error names the holder', async () => {
  const world = new World()
  const image = `r.example/shop@${DIGEST}`

  await world.sources.fetchManifest(world.fetch(image, { isUnknown: true }))
  world.isRegistryDown = true

  await expect(world.sources.fetchManifest(world.fetch(image, LOST))).rejects.toThrow(
    'h3 is down; the registry is down',
  )
})
