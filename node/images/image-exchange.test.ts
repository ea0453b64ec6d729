/**
 * Tests image transfers between nodes over real TLS on loopback. The tests cover the transferred
 * bytes, a sender that is still downloading the image, limits, and refusals. The sending node uses
 * a fake image store and a fake manager.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { afterEach, expect, test } from 'vitest'
import type { ImagePartEvent, ImagePartRequest } from '../../engine/runtime/image-sharing.ts'
import { SwarmError } from '../../lib/errors.ts'
import { silentLog } from '../../lib/log.ts'
import {
  emptyImagePeerList,
  imageContentService,
  imagePeersService,
} from '../../proto/gen/images.ts'
import { addService, newClient } from '../../proto/grpc.ts'
import { readClaims } from '../io/certificate.ts'
import { Listener } from '../io/listener.ts'
import type { TransportIdentity } from '../io/node-tls.ts'
import { requirePorts } from '../io/ports.ts'
import { newSigner } from '../io/signer.ts'
import type { KeyAndCertificate } from '../io/signing.ts'
import { ImageExchange, type ImageExchangeOptions } from './image-exchange.ts'
import { ImagePort } from './image-port.ts'
import { ImageReader, type ImageReaderOptions, openImageChannel } from './image-reader.ts'
import { ImageServer } from './image-server.ts'

/** Each test process has its own loopback address, so that several can run on one machine. */
const HOST = `127.29.${(process.pid >> 8) & 255}.${process.pid & 255}`
const PORT = 29_377
const MANAGER_PORT = 29_378
const { signal } = new AbortController()
const signer = newSigner()
const root = await signer.createRoot(Date.now())
const worker = await identityOf('w1', root)
const manager = await identityOf('m1', root, 'manager')
const ends: (() => unknown)[] = []

afterEach(async () => {
  for (const end of ends.splice(0)) await end()
})

async function identityOf(
  nodeId: string,
  issuer: KeyAndCertificate,
  role: 'worker' | 'manager' = 'worker',
  clusterId = 'c1',
): Promise<TransportIdentity> {
  const { keyPem, csrPem } = await signer.createRequest()
  const life = { notBeforeMs: Date.now() - 60_000, notAfterMs: Date.now() + 3_600_000 }
  const certificatePem = await signer.sign(csrPem, { nodeId, role, clusterId, ...life }, issuer)
  return { certificatePem, keyPem, rootPem: issuer.certificatePem }
}

type Read = (request: ImagePartRequest) => AsyncIterable<ImagePartEvent>

/**
 * Starts node `w1`, which serves images. The fake manager lets only node `w2` download, and only
 * the image `shop:7`.
 */
async function serve(read: Read, kept: string[] = []): Promise<void> {
  const server = new ImageServer({
    clusterId: 'c1',
    sharing: { read, keepCopy: async (image) => void kept.push(image) },
    readClaims,
    log: silentLog,
    checkReader: async (nodeId, image) => ({
      allowed: nodeId === 'w2' && image === 'shop:7',
      credentials: false,
    }),
  })
  const port = new ImagePort({
    nodeId: 'w1',
    clusterId: 'c1',
    listen: `${HOST}:${PORT}`,
    readClaims,
    server,
    identity: () => worker,
    log: silentLog,
  })
  ends.push(() => port.close())
  await port.open()
}

/**
 * Asks the fake manager which nodes have an image, authenticating with the certificate in
 * `identity`. Returns the only node in the answer, `w1`.
 */
async function findPeer(
  identity: TransportIdentity,
  addr = `${HOST}:${PORT}`,
  timeouts: ImageReaderOptions['timeouts'] = {},
) {
  const {
    peers: [peer],
  } = await withReader(identity, addr, timeouts, (reader) => reader.find('shop:7', signal))
  if (peer === undefined) throw new Error('the manager names a peer')
  return peer
}

/**
 * Starts the fake manager, and calls `use` with an image reader that presents the given
 * certificate.
 */
async function withReader<T>(
  identity: TransportIdentity,
  addr: string,
  timeouts: ImageReaderOptions['timeouts'],
  use: (reader: ImageReader) => Promise<T>,
): Promise<T> {
  const listener = new Listener({
    nodeId: 'm1',
    listen: `${HOST}:${MANAGER_PORT}`,
    identity: () => manager,
    readClaims,
    findRole: ({ role }) => role,
    log: silentLog,
  })
  addService(
    listener.members,
    imagePeersService,
    {
      find: async () => ({ ...emptyImagePeerList, peers: [{ nodeId: 'w1', addr, holder: false }] }),
      checkReader: async () => ({ allowed: false, credentials: false }),
      findBuilt: async () => ({ whereabouts: '' }),
      findNeeded: async () => ({ images: [], volumes: [] }),
    },
    { admit: () => undefined, onError: () => undefined },
  )
  await listener.listen()
  const reader = new ImageReader({
    // The node that downloads the image must trust the fake manager. So give it the swarm's root
    // CA, even in tests where another CA issued the node's own certificate.
    identity: () => ({ ...identity, rootPem: root.certificatePem }),
    listManagers: () => [`${HOST}:${MANAGER_PORT}`],
    log: silentLog,
    timeouts: timeouts ?? {},
  })
  try {
    return await use(reader)
  } finally {
    await listener.close()
  }
}

async function* chunksOf(...chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array, void> {
  yield* chunks
}

async function readAll(chunks: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const pieces: Uint8Array[] = []
  for await (const chunk of chunks) pieces.push(chunk)
  return Buffer.concat(pieces)
}

const part = { image: 'shop:7', digest: 'sha256:a', offset: 0, isRefused: false, isHolder: false }

test('a node waits for a part and then gets all of it', async () => {
  const data = Buffer.alloc(5_000_000, 'image')
  const asked: ImagePartRequest[] = []
  await serve(async function* (request) {
    asked.push(request)
    for (let progress = 0; progress < 3; progress++) yield { kind: 'waiting', progress }
    const chunks = chunksOf(data.subarray(0, 1_000_000), data.subarray(1_000_000))
    yield { kind: 'found', digest: request.digest, mediaType: 'type', isUnpublished: true, chunks }
  })
  const peer = await findPeer(await identityOf('w2', root))

  const found = await peer.read({ ...part, offset: 7 }, signal)

  expect(found).toMatchObject({ digest: 'sha256:a', mediaType: 'type', isUnpublished: true })
  expect((await readAll(found.chunks)).equals(data)).toBe(true)
  expect(asked).toEqual([{ ...part, offset: 7 }])
})

test('a node that is slow to find the image does not count as unreachable', async () => {
  const answerMs = 3_000
  await serve(async function* ({ digest }) {
    await delay(answerMs + 100)
    yield { kind: 'found', digest, mediaType: '', chunks: chunksOf(Buffer.from('late')) }
  })
  const peer = await findPeer(await identityOf('w2', root), undefined, { answerMs })

  const found = await peer.read(part, signal)

  expect((await readAll(found.chunks)).toString()).toBe('late')
})

test('reading from a peer fails if the peer’s own download stalls', async () => {
  await serve(async function* () {
    for (;;) {
      yield { kind: 'waiting', progress: 5 }
      await delay(20)
    }
  })
  const peer = await findPeer(await identityOf('w2', root), undefined, { stallMs: 300 })

  await expect(peer.read(part, signal)).rejects.toThrow('is making no progress')
})

test('a node gives up if the connection breaks or the other node is gone', async () => {
  await serve(async function* (request) {
    const broken = async function* () {
      yield Buffer.from('some')
      throw new SwarmError('unavailable', 'the disk is gone')
    }
    yield { kind: 'found', digest: request.digest, mediaType: '', chunks: broken() }
  })
  const identity = await identityOf('w2', root)
  const found = await (await findPeer(identity)).read(part, signal)

  await expect(readAll(found.chunks)).rejects.toThrow('the disk is gone')
  const gone = await findPeer(identity, '127.0.0.1:1')
  await expect(gone.read(part, signal)).rejects.toMatchObject({ code: 'unavailable' })
})

test('an unreachable node is marked as silent in later image lookups', async () => {
  const identity = await identityOf('w2', root)
  await withReader(identity, '127.0.0.1:1', {}, async (reader) => {
    const [peer] = (await reader.find('shop:7', signal)).peers
    expect(peer?.isSilent).toBe(false)
    await expect(peer?.read(part, signal)).rejects.toMatchObject({ code: 'unavailable' })

    expect((await reader.find('shop:7', signal)).peers).toMatchObject([
      { nodeId: 'w1', isSilent: true },
    ])
  })
})

test('nodes without a task for the image and nodes of other swarms are refused', async () => {
  let isRead = false
  await serve(async function* () {
    isRead = true
    yield { kind: 'waiting', progress: 0 }
  })
  const other = await signer.createRoot(Date.now())

  const idle = await findPeer(await identityOf('w3', root))
  await expect(idle.read(part, signal)).rejects.toMatchObject({ code: 'permission-denied' })
  const peer = await findPeer(await identityOf('w2', root))
  await expect(peer.read({ ...part, image: 'web:1' }, signal)).rejects.toThrow('has no task with')
  const renamed = await findPeer(await identityOf('w2', root, 'worker', 'c2'))
  await expect(renamed.read(part, signal)).rejects.toThrow('another cluster')
  const foreign = await findPeer(await identityOf('w2', root)).then(async () => {
    const identity = await identityOf('w2', other)
    return new ImageReader({
      identity: () => identity,
      listManagers: () => [`${HOST}:${PORT}`],
      log: silentLog,
    }).find('shop:7', signal)
  })
  expect(foreign).toEqual({ peers: [], isUnknown: true })
  expect(isRead).toBe(false)
})

test('only a manager can make a node keep a copy', async () => {
  const kept: string[] = []
  await serve(async function* () {}, kept)
  const keep = (identity: TransportIdentity, image: string): Promise<unknown> => {
    const channel = openImageChannel(identity, { nodeId: 'w1', addr: `${HOST}:${PORT}` })
    return newClient(channel, imageContentService)
      .keep({ image }, { signal })
      .finally(() => channel.close())
  }

  await keep(manager, 'wanted')

  await expect(keep(worker, 'other')).rejects.toMatchObject({ code: 'permission-denied' })
  expect(kept).toEqual(['wanted'])
})

function newExchange(): ImageExchange {
  const identity = {
    ...worker,
    claims: readClaims(worker.certificatePem),
    record: { listenAddr: `${HOST}:${PORT}` },
  }
  const options = {
    sharing: { connect: () => undefined },
    identity: () => identity,
    log: silentLog,
    listManagers: () => [],
    findLeaderView: () => undefined,
  }
  return new ImageExchange(options as unknown as ImageExchangeOptions)
}

test('a worker knows that another program uses its port for images', async () => {
  const [first, second] = [newExchange(), newExchange()]
  ends.push(
    () => first.close(),
    () => second.close(),
  )
  await first.open()
  await second.open()

  expect([first.isOpen, second.isOpen]).toEqual([true, false])
})

test('the port stays free after a node has left its swarm', async () => {
  const exchange = newExchange()
  await exchange.open()
  await expect(requirePorts([{ host: HOST, port: PORT }])).rejects.toThrow('in use')

  // Simulate a race. A node periodically tries to open the port on which it serves images. Such an
  // attempt can overlap with closing the port when the node leaves the swarm.
  await Promise.all([exchange.close(), exchange.open()])

  await requirePorts([{ host: HOST, port: PORT }])
})

test('a node serves a limited number of others at a time', async () => {
  const held = Promise.withResolvers<void>()
  let closed = 0
  await serve(async function* (request) {
    const slow = async function* () {
      try {
        yield Buffer.alloc(0)
        yield Buffer.from('some')
        await held.promise
      } finally {
        closed += 1
      }
    }
    const chunks = slow()
    // Start the generator by consuming its empty first chunk. Closing a generator that never
    // started would not run its `finally` block.
    await chunks.next()
    yield { kind: 'found', digest: request.digest, mediaType: '', chunks }
  })
  const peer = await findPeer(await identityOf('w2', root))
  const running = await Promise.all(
    Array.from({ length: 12 }, async () => await peer.read(part, signal)),
  )

  await expect(peer.read(part, signal)).rejects.toMatchObject({ code: 'resource-exhausted' })
  expect(closed).toBe(1)
  held.resolve()
  for (const { chunks } of running) expect((await readAll(chunks)).toString()).toBe('some')
  const next = await peer.read(part, signal)
  expect((await readAll(next.chunks)).toString()).toBe('some')
})
