/**
 * Tests a node that suddenly stops responding. Requests to a service's published port on the other
 * nodes are allowed to fail only briefly. Those nodes must therefore notice the silent node
 * themselves, long before the managers mark it as down.
 */
import { get } from 'node:http'
import { connect } from 'node:net'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, sleep } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { outputIn } from './namespaces.ts'

const PORT = 8_086
/**
 * The timeout for a call to the service. It is generous, so that calls to responsive nodes do not
 * time out on a busy machine.
 */
const PATIENCE_MS = 4_000
/**
 * How long new requests to the service's published port are allowed to fail after a node stops
 * responding. This is far less than the ten seconds that the managers need to mark the node as
 * down.
 */
const HARM_MS = 2_000
/** How long the other nodes may take to resume sending traffic to a node that comes back. */
const RETURN_MS = 5_000

let cluster: Cluster

beforeAll(async () => {
  cluster = await openCluster(34, { hosts: 3, managers: 1 })
  const first = cluster.host(1)
  const flags = ['--detach', '--name', 'web', '--mode', 'global', '--publish', `${PORT}:80`]
  await mustTsswarm(first, 'service', 'create', ...flags, IMAGE)
  await cluster.untilRunning(first, 'web', 3)
  await untilAllAnswer(first)
}, 240_000)

afterAll(() => cluster?.close())

/**
 * Calls the service and returns the task that answered, or an empty string if no task answered in
 * time.
 */
function call({ address }: Host): Promise<string> {
  return new Promise((resolve) => {
    const signal = AbortSignal.timeout(PATIENCE_MS)
    const request = get({ host: address, port: PORT, agent: false, signal }, (response) => {
      let text = ''
      response.on('data', (bytes: Buffer) => {
        text += bytes.toString()
      })
      response.on('error', () => resolve(''))
      response.on('end', () => resolve(text))
    })
    request.on('error', () => resolve(''))
  })
}

async function untilAllAnswer(host: Host): Promise<void> {
  const seen = new Set<string>()
  while (seen.size < 3) {
    const answer = await call(host)
    if (answer !== '') seen.add(answer)
  }
}

/**
 * Runs `act`, then calls the service every 50 ms for six seconds. Returns the start time of each
 * failed call, in milliseconds after `act`.
 */
async function findHarm(host: Host, act: () => void): Promise<readonly number[]> {
  act()
  const startMs = performance.now()
  const calls: Promise<readonly number[]>[] = []
  for (let passedMs = 0; passedMs < 6_000; passedMs = performance.now() - startMs) {
    const beganMs = passedMs
    calls.push(call(host).then((answer) => (answer === '' ? [beganMs] : [])))
    await sleep(50)
  }
  return (await Promise.all(calls)).flat()
}

test('a node whose link is down is skipped within two seconds, and used again when it returns', async () => {
  const [first, , third] = cluster.hosts
  if (first === undefined || third === undefined) throw new Error('there are three hosts')

  const harm = await findHarm(first, () => cluster.setLink(third, false))
  expect(harm.filter((beganMs) => beganMs > HARM_MS)).toEqual([])

  cluster.setLink(third, true)
  const backMs = performance.now()
  await untilAllAnswer(first)
  expect(performance.now() - backMs).toBeLessThan(RETURN_MS)
})

test.each(['drop', 'reject'])(
  'a node whose VXLAN port is blocked (%s) is skipped within two seconds, and used again afterward',
  async (verdict) => {
    const [first, third] = [cluster.host(1), cluster.host(3)]
    const load = (host: Host, rule: string): void => {
      const chain = `chain in { type filter hook input priority 0; ${rule}; }`
      outputIn(host.netns, 'nft', `table inet block { ${chain}; }`)
    }
    // The first host has a stateful firewall like ufw's, which drops answers to untracked packets.
    load(first, 'meta l4proto icmp ct state invalid drop')

    const harm = await findHarm(first, () => load(third, `udp dport 4789 ${verdict}`))
    outputIn(third.netns, 'nft', 'delete', 'table', 'inet', 'block')
    const backMs = performance.now()
    await untilAllAnswer(first)
    const returnMs = performance.now() - backMs
    outputIn(first.netns, 'nft', 'delete', 'table', 'inet', 'block')

    expect(harm.filter((beganMs) => beganMs > HARM_MS)).toEqual([])
    expect(returnMs).toBeLessThan(RETURN_MS)
  },
)

/** Connects from a fixed client port, and returns whether the connection was accepted in time. */
function connectsFrom(localPort: number, { address }: Host, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: address, port: PORT, localPort })
    const end = (isConnected: boolean): void => {
      socket.destroy()
      resolve(isConnected)
    }
    socket.on('connect', () => end(true)).on('error', () => end(false))
    socket.setTimeout(timeoutMs, () => end(false))
  })
}

test('a client that reuses the port of a failed attempt is not sent to the silent node again', async () => {
  const [first, third] = [cluster.host(1), cluster.host(3)]
  const ports = Array.from({ length: 40 }, (_, at) => 21_000 + at)
  const listFailed = async (from: readonly number[], timeoutMs: number): Promise<number[]> => {
    const results = await Promise.all(from.map((port) => connectsFrom(port, first, timeoutMs)))
    return from.filter((_, at) => results[at] !== true)
  }

  cluster.setLink(third, false)
  const failed = await listFailed(ports, 500)
  await sleep(HARM_MS)
  const failedAgain = await listFailed(failed, PATIENCE_MS)
  cluster.setLink(third, true)
  await untilAllAnswer(first)

  expect(failed).not.toEqual([])
  expect(failedAgain).toEqual([])
})

test('a node without power is skipped within two seconds', async () => {
  const [first, second] = cluster.hosts
  if (first === undefined || second === undefined) throw new Error('there are three hosts')

  const harm = await findHarm(first, () => cluster.cutPower(second))
  expect(harm.filter((beganMs) => beganMs > HARM_MS)).toEqual([])
})
