/**
 * Tests the Raft transport between managers over real TLS on loopback: which peers and messages are
 * accepted, and when connections are closed.
 */
import { once } from 'node:events'
import { connect as connectTcp, createServer, type Socket } from 'node:net'
import { connect, type TLSSocket } from 'node:tls'
import { afterEach, expect, test, vi } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { emptyMessage, type Message } from '../../manager/raft/message.ts'
import { encodeMessage } from '../../proto/gen/raft.ts'
import type { Member } from '../../proto/gen/types.ts'
import { readClaims } from './certificate.ts'
import type { TransportIdentity } from './node-tls.ts'
import { RaftTransport } from './raft-transport.ts'
import { newSigner } from './signer.ts'
import type { KeyAndCertificate } from './signing.ts'

const signer = newSigner()
const root: KeyAndCertificate = await signer.createRoot(Date.now())
const ends: (() => void)[] = []

afterEach(() => {
  for (const end of ends.splice(0)) end()
})

async function identityOf(
  nodeId: string,
  role: 'manager' | 'worker' = 'manager',
  issuer = root,
): Promise<TransportIdentity> {
  const { keyPem, csrPem } = await signer.createRequest()
  const life = { notBeforeMs: Date.now() - 60_000, notAfterMs: Date.now() + 3_600_000 }
  const claims = { nodeId, role, clusterId: 'c1', ...life }
  const certificatePem = await signer.sign(csrPem, claims, issuer)
  return { certificatePem, keyPem, rootPem: issuer.certificatePem }
}

class End {
  readonly raftId: number
  readonly got: Message[] = []
  readonly peers: string[] = []
  readonly snapshots: string[] = []
  /** Whether this manager accepts other managers that are not in its list of members. */
  isAdmitting = true
  /**
   * The epochs reported through `onShutOut`. Each `force-new-cluster` raises the cluster's epoch. A
   * report means that the cluster went on without this manager.
   */
  readonly epochs: number[] = []
  readonly transport: RaftTransport
  port = 0

  constructor(
    raftId: number,
    identity: TransportIdentity,
    { epoch = 1, onMessage }: { readonly epoch?: number; readonly onMessage?: () => void } = {},
  ) {
    this.raftId = raftId
    this.transport = new RaftTransport({
      raftId,
      clusterId: 'c1',
      epoch,
      listen: '127.0.0.1:0',
      identity,
      readClaims,
      log: silentLog,
      admits: () => this.isAdmitting,
      onMessage: (message) => {
        this.got.push(message)
        onMessage?.()
      },
      onPeer: (id, state) => this.peers.push(`${id} ${state}`),
      onUnreachable: () => undefined,
      onSnapshotSent: (id, outcome) => this.snapshots.push(`${id} ${outcome}`),
      onShutOut: (later) => this.epochs.push(later),
    })
    ends.push(() => this.transport.close())
  }

  async listen(): Promise<this> {
    this.port = await this.transport.listen()
    return this
  }

  member(): Member {
    const addr = `127.0.0.1:${this.port}`
    return { raftId: this.raftId, nodeId: `n${this.raftId}`, raftAddr: addr, addr }
  }
}

async function newEnd(raftId: number): Promise<End> {
  return new End(raftId, await identityOf(`n${raftId}`)).listen()
}

function join(...group: readonly End[]): void {
  for (const end of group) end.transport.setMembers(group.map((other) => other.member()))
}

function message(from: number, to: number): Message {
  return { ...emptyMessage, type: 'heartbeat', from, to, term: 3 }
}

async function until(isDone: () => boolean): Promise<void> {
  await vi.waitUntil(isDone, { interval: 5 })
}

/** Opens a TLS connection to the port directly, without the code under test. */
async function dial(port: number, identity: TransportIdentity): Promise<TLSSocket> {
  const { certificatePem, keyPem, rootPem } = identity
  const socket = connect({
    host: '127.0.0.1',
    port,
    cert: certificatePem,
    key: keyPem,
    ca: rootPem,
    checkServerIdentity: () => undefined,
  })
  socket.on('error', () => undefined)
  ends.push(() => socket.destroy())
  await new Promise<void>((resolve) => {
    socket.once('secureConnect', () => resolve())
    socket.once('close', () => resolve())
  })
  return socket
}

function frame(kind: number, body: Uint8Array): Buffer {
  const head = Buffer.alloc(5)
  head.writeUInt32BE(body.length + 1)
  head[4] = kind
  return Buffer.concat([head, body])
}

function hello(from: number, cluster = 'c1'): Buffer {
  return frame(0, Buffer.from(JSON.stringify({ cluster, from, epoch: 1 })))
}

test('members exchange messages and know of each other', async () => {
  const [a, b] = [await newEnd(1), await newEnd(2)]

  join(a, b)
  await until(() => a.peers.includes('2 connected') && b.peers.includes('1 connected'))
  a.transport.send([message(1, 2)])
  b.transport.send([message(2, 1)])
  await until(() => a.got.length > 0 && b.got.length > 0)

  expect([a.got[0]?.from, b.got[0]?.from]).toEqual([2, 1])
})

test('a member is dialled at its override address, even if the member list has another one', async () => {
  const [one, two] = [await newEnd(1), await newEnd(2)]
  const before = { ...two.member(), raftAddr: `127.0.0.9:${two.port}` }
  one.transport.setMembers([one.member(), before])
  two.transport.setMembers([one.member(), before])

  one.transport.overrideAddress('n2', '127.0.0.1')
  await until(() => one.peers.includes('2 connected'))
  one.transport.setMembers([one.member(), before])
  one.transport.send([message(1, 2)])
  await until(() => two.got.length > 0)

  expect(one.peers).toEqual(['2 connected'])
})

test('a member is dialled at its listed address again if the override is wrong', async () => {
  const [one, two] = [await newEnd(1), await newEnd(2)]
  join(one, two)

  one.transport.overrideAddress('n2', '127.0.0.9')
  await until(() => one.peers.length > 0)

  expect(one.peers).toEqual(['2 connected'])
})

test('a member whose clock is far ahead keeps its connections', async () => {
  const [one, two] = [await newEnd(1), await newEnd(2)]
  const aheadMs = Date.now() + 100 * 86_400_000
  const clock = vi.spyOn(Date, 'now').mockReturnValue(aheadMs)
  ends.push(() => clock.mockRestore())

  join(one, two)
  await until(() => one.peers.length > 0 && two.peers.length > 0)
  while (two.got.length < 20) {
    const { length } = two.got
    one.transport.send([message(1, 2)])
    await until(() => two.got.length > length)
  }

  expect([one.peers, two.peers]).toEqual([['2 connected'], ['1 connected']])
})

test('a snapshot is sent on its own connection, and the result is reported', async () => {
  const [a, b] = [await newEnd(1), await newEnd(2)]
  join(a, b)
  const data = new Uint8Array(3_000_000).fill(5)

  a.transport.send([
    {
      ...message(1, 2),
      type: 'snapshot',
      snapshot: { index: 9, term: 3, confState: undefined, data },
    },
  ])
  await until(() => b.got.length > 0 && a.snapshots.length > 0)

  expect(b.got[0]?.snapshot?.data.length).toBe(data.length)
  expect(a.snapshots).toEqual(['2 finished'])
})

test('a lost snapshot is reported, because Raft would otherwise send nothing more to that member', async () => {
  const [a, gone, other] = [await newEnd(1), await newEnd(2), await newEnd(3)]
  const impostor = { ...other.member(), raftId: 4, nodeId: 'n4' }
  a.transport.setMembers([a.member(), gone.member(), other.member(), impostor])
  await gone.transport.close()
  const snapshot = { index: 9, term: 3, confState: undefined, data: new Uint8Array(3_000_000) }

  for (const to of [2, 4, 5]) a.transport.send([{ ...message(1, to), type: 'snapshot', snapshot }])
  await until(() => a.snapshots.length >= 3)

  expect([...a.snapshots].sort()).toEqual(['2 failed', '4 failed', '5 failed'])
})

test('a member that knows no addresses answers on the caller’s connection', async () => {
  const [a, joiner] = [await newEnd(1), await newEnd(2)]
  a.transport.setMembers([a.member(), joiner.member()])
  await until(() => a.peers.includes('2 connected'))

  a.transport.send([message(1, 2)])
  await until(() => joiner.got.length > 0)
  joiner.transport.send([message(2, 1)])
  await until(() => a.got.length > 0)

  expect(a.got[0]?.from).toBe(2)
})

test.for([
  ['a worker', () => identityOf('n2', 'worker')],
  ['another cluster', async () => identityOf('n2', 'manager', await signer.createRoot(Date.now()))],
  ['another node than the member', () => identityOf('n3')],
] as const)('a connection of %s is ended and nothing of it counts', async ([, identity]) => {
  const [a, b] = [await newEnd(1), await newEnd(2)]
  a.transport.setMembers([a.member(), b.member()])

  const socket = await dial(a.port, await identity())
  socket.write(hello(2))
  socket.write(frame(1, encodeMessage(message(2, 1))))
  await until(() => socket.destroyed)

  expect(a.got).toEqual([])
})

test('a message with a wrong sender ends the connection', async () => {
  const [a, b, c] = [await newEnd(1), await newEnd(2), await newEnd(3)]
  a.transport.setMembers([a.member(), b.member(), c.member()])

  const socket = await dial(a.port, await identityOf('n2'))
  socket.write(hello(2))
  socket.write(frame(1, encodeMessage(message(3, 1))))
  await until(() => socket.destroyed)

  expect(a.got).toEqual([])
})

test('large frames are refused before the greeting', async () => {
  const a = await newEnd(1)

  const socket = await dial(a.port, await identityOf('n2'))
  const head = Buffer.alloc(5)
  head.writeUInt32BE(1_000_000)
  socket.write(head)
  await until(() => socket.destroyed)

  expect(a.got).toEqual([])
})

test('the connections of a removed member end, and it cannot reconnect', async () => {
  const [a, b] = [await newEnd(1), await newEnd(2)]
  a.transport.setMembers([a.member(), b.member()])
  const identity = await identityOf('n2')
  const first = await dial(a.port, identity)
  first.write(hello(2))
  first.write(frame(1, encodeMessage(message(2, 1))))
  await until(() => a.got.length === 1)

  a.transport.setMembers([a.member()])
  await until(() => first.destroyed)
  const second = await dial(a.port, identity)
  second.write(hello(2))
  second.write(frame(1, encodeMessage(message(2, 1))))
  await until(() => second.destroyed)

  expect(a.got).toHaveLength(1)
})

test.for([
  ['that was removed, or demoted', { isAdmitting: true, barred: true }],
  ['that no leader has named', { isAdmitting: false, barred: false }],
] as const)('a manager %s is not heard, nor let in', async ([, { isAdmitting, barred }]) => {
  const [a, b] = [await newEnd(1), await newEnd(2)]
  a.transport.setMembers([a.member(), b.member()])
  const identity = await identityOf('n9')
  const first = await dial(a.port, identity)
  first.write(hello(9))
  first.write(frame(1, encodeMessage(message(9, 1))))
  await until(() => a.got.length === 1)

  a.isAdmitting = isAdmitting
  if (barred) a.transport.updateDenyList([['n9', Number.MAX_SAFE_INTEGER]])
  first.write(frame(1, encodeMessage(message(9, 1))))
  await until(() => first.destroyed)
  const second = await dial(a.port, identity)
  second.write(hello(9))
  second.write(frame(1, encodeMessage(message(9, 1))))
  await until(() => second.destroyed)

  expect(a.got).toHaveLength(1)
})

test('a demoted node is accepted again with a newer certificate', async () => {
  const [a, b] = [await newEnd(1), await newEnd(2)]
  a.transport.setMembers([a.member(), b.member()])
  a.transport.updateDenyList([['n9', Date.now()]])

  const socket = await dial(a.port, await identityOf('n9'))
  socket.write(hello(9))
  socket.write(frame(1, encodeMessage(message(9, 1))))

  await until(() => a.got.length === 1)
  expect(socket.destroyed).toBe(false)
})

test('a lost peer is dialled until it is back', async () => {
  const [a, b] = [await newEnd(1), await newEnd(2)]
  join(a, b)
  await until(() => a.peers.includes('2 connected'))

  b.transport.close()
  await until(() => a.peers.includes('2 closed'))
  const again = await newEnd(2)
  join(a, again)
  await until(() => a.peers.filter((peer) => peer === '2 connected').length === 2)

  a.transport.send([message(1, 2)])
  await until(() => again.got.length > 0)
})

test('a member of a replaced Raft group learns the new epoch, and its messages are ignored', async () => {
  const old = await newEnd(1)
  const survivor = await new End(20, await identityOf('n2'), { epoch: 2 }).listen()
  survivor.transport.setMembers([survivor.member()])
  // `survivor` is the manager that ran `force-new-cluster`, and leads the new Raft group. A real
  // leader refuses managers that are not members, so make `survivor` do the same.
  survivor.isAdmitting = false

  // The other manager, `old`, still lists `survivor` as a member: at the right address, but under
  // its former Raft id.
  old.transport.setMembers([old.member(), { ...survivor.member(), raftId: 2, nodeId: 'n2' }])
  await until(() => old.epochs.length > 0)
  old.transport.send([message(1, 2), message(1, 20)])
  await until(() => old.epochs.length > 1)

  expect(new Set(old.epochs)).toEqual(new Set([2]))
  expect(survivor.epochs).toEqual([])
  expect(survivor.got).toEqual([])
})

test('a call from a later group tells a member that its own was replaced', async () => {
  const old = await newEnd(1)
  const later = await new End(20, await identityOf('n20'), { epoch: 3 }).listen()
  old.transport.setMembers([old.member()])

  later.transport.setMembers([later.member(), old.member()])
  await until(() => old.epochs.length > 0)

  expect(old.epochs[0]).toBe(3)
  expect(later.epochs).toEqual([])
})

test('silent connections and unfinished handshakes do not keep members out, and are closed', async () => {
  const [a, b] = [await newEnd(1), await newEnd(2)]
  const strangers = Array.from({ length: 600 }, () => connectTcp(a.port, '127.0.0.1'))
  for (const socket of strangers) {
    socket.on('error', () => undefined).resume()
    ends.push(() => socket.destroy())
  }
  await Promise.all(strangers.map((socket) => once(socket, 'connect')))
  const hello = await recordHello()
  for (const socket of strangers.slice(0, 300)) socket.write(hello)

  b.transport.setMembers([a.member(), b.member()])
  await until(() => b.peers.includes('1 connected'))

  await until(() => strangers.every((socket) => socket.destroyed))
  expect(b.peers).toEqual(['1 connected'])
})

test('the connections of one node are limited, and the oldest is closed', async () => {
  const a = await newEnd(1)
  const identity = await identityOf('n2')

  const sockets: TLSSocket[] = []
  for (let count = 0; count < 9; count++) sockets.push(await dial(a.port, identity))
  await until(() => sockets[0]?.destroyed === true)

  expect(sockets.filter((socket) => socket.destroyed)).toHaveLength(1)
})

/** Captures a TLS ClientHello, so that a test can send it and then go silent. */
async function recordHello(): Promise<Buffer> {
  const server = createServer()
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const address = server.address()
  const port = typeof address === 'object' && address !== null ? address.port : 0
  const client = connect({ host: '127.0.0.1', port })
  client.on('error', () => undefined)
  const [socket] = (await once(server, 'connection')) as [Socket]
  const [hello] = (await once(socket, 'data')) as [Buffer]
  client.destroy()
  socket.destroy()
  server.close()
  return hello
}
