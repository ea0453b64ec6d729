/**
 * Tests downloading image layers from other nodes and from the registry. The layers are stored in
 * memory.
 */
import { expect, test } from 'vitest'
import { parseReference } from '../../../lib/docker/image-reference.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { silentLog } from '../../../lib/log.ts'
import type { ContainerdClient } from '../../containerd/client.ts'
import { digestOf, MEDIA_TYPES } from '../format/manifest.ts'
import type { Registry } from '../registry/registry.ts'
import type { Content } from './content.ts'
import { Downloads } from './downloads.ts'
import { ImageSources, PeerReader } from './sources.ts'

async function* chunksOf(text: string): AsyncGenerator<Uint8Array, void> {
  yield Buffer.from(text)
}

test('layers are downloaded from the registry if a peer sends corrupt data', async () => {
  const blobs = new Map(['one', 'two', 'three'].map((text) => [digestOf(Buffer.from(text)), text]))
  const stored: string[] = []
  const content = {
    write: async ({ descriptor, open }: Parameters<Content['write']>[0]) => {
      let text = ''
      for await (const chunk of (await open(0)).chunks) text += Buffer.from(chunk).toString()
      if (text !== blobs.get(descriptor.digest)) throw new SwarmError('data-loss', 'wrong digest')
      stored.push(text)
    },
  } as unknown as Content
  const registry = {
    openBlob: async (_: unknown, digest: string) => ({
      offset: 0,
      chunks: chunksOf(blobs.get(digest) ?? ''),
    }),
  } as unknown as Registry
  const peer = {
    nodeId: 'n1',
    read: async () => ({ digest: '', mediaType: '', chunks: chunksOf('wrong') }),
  }
  const client = { leases: { addResource: async () => ({}) } } as unknown as ContainerdClient
  const downloads = new Downloads(client, new ImageSources(registry), content)
  const peers = new PeerReader({ find: async () => ({ peers: [peer] }) }, 'shop:7', silentLog)
  const { signal } = new AbortController()
  const fetch = { reference: parseReference('shop:7'), credentials: undefined, signal, peers }

  const layers = [...blobs].map(([digest, { length: sizeBytes }]) => ({
    mediaType: MEDIA_TYPES.ociLayer,
    digest,
    sizeBytes,
  }))
  await Promise.all(downloads.fetchLayers(layers, { fetch, leaseId: 'l1' }).fetched.values())

  expect(stored.toSorted()).toEqual(['one', 'three', 'two'])
})
