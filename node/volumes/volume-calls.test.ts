/** Tests the streams of volumes over real TLS on loopback. The home has a fake store. */
import { expect, onTestFinished, test } from 'vitest'
import type { VolumeSharing } from '../../engine/runtime/volume-sharing.ts'
import { silentLog } from '../../lib/log.ts'
import { emptyVolumePart, emptyVolumeRead } from '../../proto/gen/volume-streams.ts'
import { emptyVolumeSource } from '../../proto/gen/volumes.ts'
import { readClaims } from '../io/certificate.ts'
import { Listener } from '../io/listener.ts'
import type { TransportIdentity } from '../io/node-tls.ts'
import { newSigner } from '../io/signer.ts'
import { reachHome, releaseVolume } from './volume-calls.ts'
import { addVolumeService } from './volume-server.ts'

const signer = newSigner()
const root = await signer.createRoot(Date.now())
const [home, reader] = [await identityOf('home'), await identityOf('reader')]

async function identityOf(nodeId: string, clusterId = 'c1'): Promise<TransportIdentity> {
  const { keyPem, csrPem } = await signer.createRequest()
  const life = { notBeforeMs: Date.now() - 60_000, notAfterMs: Date.now() + 3_600_000 }
  const claims = { nodeId, role: 'worker', clusterId, ...life } as const
  const certificatePem = await signer.sign(csrPem, claims, root)
  return { certificatePem, keyPem, rootPem: root.certificatePem }
}

async function listen(serve: VolumeSharing['serve']) {
  const common = { readClaims, log: silentLog }
  const listener = new Listener({
    ...common,
    nodeId: 'home',
    listen: '127.0.0.1:0',
    identity: () => home,
    findRole: () => 'worker',
  })
  addVolumeService(listener.members, { ...common, clusterId: 'c1', sharing: { serve } })
  onTestFinished(() => listener.close())
  const addr = `127.0.0.1:${await listener.listen()}`
  return { listener, source: { ...emptyVolumeSource, nodeId: 'home', addr } }
}

async function* say(...texts: string[]) {
  for (const text of texts) yield { ...emptyVolumeRead, data: Buffer.from(text) }
}

async function read(exchange: ReturnType<typeof reachHome>, onPart = (): unknown => 0) {
  const texts: string[] = []
  for await (const { data } of exchange(say('a', 'b'), new AbortController().signal)) {
    texts.push(Buffer.from(data).toString())
    await onPart()
  }
  return texts
}

const echo: VolumeSharing['serve'] = (nodeId) =>
  async function* answer(messages) {
    for await (const { data } of messages) yield { ...emptyVolumePart, data }
    yield { ...emptyVolumePart, data: Buffer.from(nodeId) }
  }

test("the home learns the reader's id from its certificate, and data flows both ways", async () => {
  const { source } = await listen(echo)

  expect(await read(reachHome(source, reader))).toEqual(['a', 'b', 'reader'])
})

test('a reader from another swarm, and a home with another id, are refused', async () => {
  const { source } = await listen(echo)

  await expect(read(reachHome(source, await identityOf('x', 'c2')))).rejects.toThrow('another clu')
  await expect(read(reachHome({ ...source, nodeId: 'other' }, reader))).rejects.toThrow(source.addr)
})

test("a failure of the home's disk reaches the reader", async () => {
  const { source } = await listen(
    () =>
      async function* fail() {
        yield emptyVolumePart
        throw new Error('EIO')
      },
  )

  await expect(read(reachHome(source, reader))).rejects.toThrow('home cannot send it: EIO')
})

test('a lost connection fails the reader, and ends the work of the home', async () => {
  const ended = Promise.withResolvers<unknown>()
  const { source, listener } = await listen(
    () =>
      async function* wait(_, signal) {
        signal.addEventListener('abort', ended.resolve)
        yield emptyVolumePart
        await ended.promise
      },
  )

  await expect(read(reachHome(source, reader), () => listener.close())).rejects.toThrow()
  await ended.promise
})

test('a volume is not released if no manager answers', async () => {
  const { source, listener } = await listen(echo)
  await listener.close()

  await expect(releaseVolume('db', [source.addr], reader)).rejects.toThrow('cannot be asked')
})
