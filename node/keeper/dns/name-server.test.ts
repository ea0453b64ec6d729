/**
 * Tests the DNS resolver for tasks with real sockets on loopback: which clients get answers, over
 * which protocol, and which external name servers it asks.
 */
import { createSocket, type Socket } from 'node:dgram'
import { connect, createServer } from 'node:net'
import { type Answer, type DecodedPacket, decode, encode, RECURSION_DESIRED } from 'dns-packet'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { newNames } from '../../../engine/network/dns/name-answer.ts'
import type { DnsClient, NetworkNames } from '../../../engine/network/dns/name-table.ts'
import { newSeededRandom } from '../../../lib/random.ts'
import { Forwarder } from './forwarder.ts'
import { NameServer } from './name-server.ts'
import { RCODES, splitMessages, withLength } from './packet.ts'

const TASK = '127.0.0.1'
const INTERNAL_TASK = '127.0.0.2'
const STRANGER = '127.0.0.3'
const UPSTREAMS = ['127.0.0.11', '127.0.0.12']

const front: NetworkNames = {
  id: 'front',
  name: 'front',
  subnets: ['10.0.1.0/24'],
  services: [{ id: 'web', names: ['web'], stack: '', virtualIps: ['10.0.1.2'], ports: [] }],
  tasks: Array.from({ length: 100 }, (_, i) => ({
    names: [`web.${i}`],
    serviceId: 'web',
    addresses: [`10.0.1.${i + 3}`],
    isServing: true,
    isStarted: true,
  })),
}

const asker = (address: string, isInternal: boolean): DnsClient => ({
  address,
  isInternal,
  networkIds: ['front'],
  nameServers: [],
  serviceId: '',
  stack: '',
})

const names = newNames({
  networks: [front],
  askers: [asker(TASK, false), asker(INTERNAL_TASK, true)],
})

/**
 * A function that plays an external name server. It returns the messages to send in response to a
 * query. An empty list means no answer.
 */
type Reply = (query: DecodedPacket) => readonly Buffer[]

let port = 0
let upstreamPort = 0
let asked: string[] = []
const sockets: Socket[] = []

beforeEach(() => {
  asked = []
  upstreamPort = 0
})

afterEach(() => {
  vi.useRealTimers()
  for (const socket of sockets.splice(0)) socket.close()
})

function bind(address: string, onPort = 0): Promise<Socket> {
  const socket = createSocket('udp4')
  sockets.push(socket)
  return new Promise((resolve) => {
    socket.bind(onPort, address, () => resolve(socket))
  })
}

async function startServer(...replies: readonly Reply[]): Promise<void> {
  for (const [i, reply] of replies.entries()) {
    const address = UPSTREAMS[i] ?? ''
    const socket = await bind(address, upstreamPort)
    upstreamPort = socket.address().port
    socket.on('message', (bytes, from) => {
      asked.push(address)
      for (const answer of reply(decode(bytes))) socket.send(answer, from.port, from.address)
    })
  }
  const random = newSeededRandom(1)
  const server = new NameServer(names, {
    random,
    forwarder: new Forwarder({ random, nowMs: () => performance.now(), port: upstreamPort }),
    nodeServers: () => UPSTREAMS.slice(0, replies.length),
  })
  port = await server.listen(TASK, 0)
}

const newQuery = (name: string, id = 77): Buffer =>
  encode({
    type: 'query',
    id,
    flags: RECURSION_DESIRED,
    questions: [{ name, type: 'A' }],
  })

async function ask(name: string, from = TASK): Promise<DecodedPacket> {
  const socket = await bind(from)
  const answer = new Promise<Buffer>((resolve) => {
    socket.on('message', resolve)
  })
  socket.send(newQuery(name), port, TASK)
  return decode(await answer)
}

const addresses = (packet: DecodedPacket): readonly unknown[] =>
  (packet.answers ?? []).map((each) => 'data' in each && each.data)

const rcodeOf = (packet: DecodedPacket): number => (packet.flags ?? 0) & 0xf

const record = (name: string, data: string): Answer => ({ type: 'A', name, ttl: 60, data })

const reply =
  (data: string, flags = 0): Reply =>
  ({ id = 0, questions = [] }) => [
    encode({
      type: 'response',
      id,
      flags,
      questions,
      answers: flags === 0 ? questions.map(({ name }) => record(name, data)) : [],
    }),
  ]

test('tasks get answers, unknown clients do not', async () => {
  await startServer()
  const stranger = await bind(STRANGER)
  const heard = vi.fn()
  stranger.on('message', heard)

  stranger.send(newQuery('web'), port, TASK)
  const answer = await ask('web')

  expect(answer.id).toBe(77)
  expect(addresses(answer)).toEqual(['10.0.1.2'])
  expect(heard).not.toHaveBeenCalled()
})

test('an answer that is too large for UDP is complete over TCP', async () => {
  await startServer()

  const part = await ask('tasks.web')
  const whole = await new Promise<readonly Buffer[]>((resolve) => {
    const socket = connect({ port, host: TASK, localAddress: TASK })
    let received = Buffer.alloc(0)
    // Send two DNS queries over one TCP connection, using two writes that split one query in the
    // middle.
    const bytes = Buffer.concat([newQuery('tasks.web', 1), newQuery('web', 2)].map(withLength))
    socket.write(bytes.subarray(0, 20), () => socket.write(bytes.subarray(20)))
    socket.on('data', (more: Buffer) => {
      received = Buffer.concat([received, more])
      const { messages } = splitMessages(received)
      if (messages.length < 2) return
      socket.destroy()
      resolve(messages)
    })
  })

  expect(part.flag_tc).toBe(true)
  expect(addresses(part).length).toBeGreaterThan(10)
  expect(whole.map((each) => addresses(decode(each)).length)).toEqual([100, 1])
})

test('external names are forwarded, once for equal queries', async () => {
  await startServer(reply('192.0.2.1'))

  const answers = await Promise.all([ask('example.org'), ask('example.org')])
  answers.push(await ask('example.org'))

  for (const answer of answers) {
    expect(answer.id).toBe(77)
    expect(addresses(answer)).toEqual(['192.0.2.1'])
  }
  expect(asked).toHaveLength(1)
})

test('a task without external access gets no external names', async () => {
  await startServer(reply('192.0.2.1'))

  expect(rcodeOf(await ask('example.org', INTERNAL_TASK))).toBe(RCODES.refused)
  expect(asked).toEqual([])
})

test('wrong answers and failing servers are skipped', async () => {
  const forged: Reply = (query) => [
    ...reply('192.0.2.66')({ ...query, id: ((query.id ?? 0) + 1) % 65_536 }),
    ...reply('192.0.2.66')({ ...query, questions: [{ name: 'example.com', type: 'A' }] }),
    Buffer.from([1, 2, 3]),
    ...reply('', 2)(query),
  ]
  await startServer(forged, reply('192.0.2.2'))

  expect(addresses(await ask('example.org'))).toEqual(['192.0.2.2'])
  expect(asked).toEqual(UPSTREAMS)
})

test('a silent server is asked last from then on', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
  await startServer(() => [], reply('192.0.2.2'))

  const first = ask('a.example.org')
  await vi.waitUntil(() => asked.length === 1)
  vi.advanceTimersByTime(1_500)
  expect(addresses(await first)).toEqual(['192.0.2.2'])
  expect(addresses(await ask('b.example.org'))).toEqual(['192.0.2.2'])

  expect(asked).toEqual([UPSTREAMS[0], UPSTREAMS[1], UPSTREAMS[1]])
})

test('the task gets an error if no server answers', async () => {
  await startServer(reply('', 5))

  expect(rcodeOf(await ask('example.org'))).toBe(RCODES.refused)
  sockets[0]?.close()
  sockets.shift()
  expect(rcodeOf(await ask('example.com'))).toBe(RCODES.failed)
})

test('a name server to which this host has no route fails one query, and no others', async () => {
  // The name server fe80::1 is always unreachable, because a link-local address needs an interface
  // name.
  const unreachable = { ...asker(TASK, false), nameServers: ['fe80::1'] }
  const server = new NameServer(newNames({ networks: [front], askers: [unreachable] }), {
    random: newSeededRandom(1),
    forwarder: new Forwarder({ random: newSeededRandom(1), nowMs: () => 0, port: 53 }),
    nodeServers: () => [],
  })
  port = await server.listen(TASK, 0)

  expect(rcodeOf(await ask('example.org'))).toBe(RCODES.failed)
  expect(addresses(await ask('web'))).toEqual(['10.0.1.2'])
})

test.each([
  ['a task', [260], [0, 1, 2, 3, 4].map((at) => `hang${at}.task0`)],
  ['the node', [12, 256, 244], ['hang0.task1']],
])(
  'at the limit of %s, the oldest queries of the busiest task make room',
  async (_, counts, expected) => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] })
    await startServer(() => [], reply('192.0.2.2'))
    const forwarder = new Forwarder({
      random: newSeededRandom(1),
      nowMs: () => 0,
      port: upstreamPort,
    })
    const forward = (name: string, asker: string, servers: readonly string[]) =>
      forwarder.forward(newQuery(name), { asker, servers, transport: 'udp' })
    const failed: string[] = []
    const hanging = counts.flatMap((length, task) =>
      Array.from({ length }, async (_, at) => {
        const name = `hang${at}.task${task}`
        await forward(name, `task${task}`, UPSTREAMS.slice(0, 1))
        failed.push(name)
      }),
    )

    const answer = await forward('example.org', 'task0', UPSTREAMS.slice(1))

    expect(answer && addresses(decode(answer))).toEqual(['192.0.2.2'])
    expect(failed).toEqual(expected)
    // Each request that is still open has one timer.
    expect(vi.getTimerCount()).toBe(hanging.length - failed.length)
    vi.runAllTimers()
    await Promise.all(hanging)
  },
)

test('a port that is taken for TCP is not used for UDP either', async () => {
  const other = createServer()
  await new Promise<void>((resolve) => {
    other.listen(0, TASK, resolve)
  })
  const taken = other.address()
  const takenPort = typeof taken === 'object' && taken !== null ? taken.port : 0
  const server = new NameServer(names, {
    random: newSeededRandom(1),
    forwarder: new Forwarder({ random: newSeededRandom(1), nowMs: () => 0, port: 53 }),
    nodeServers: () => [],
  })

  port = await server.listen(TASK, takenPort)

  expect(port).not.toBe(takenPort)
  expect(addresses(await ask('web'))).toEqual(['10.0.1.2'])
  other.close()
})
