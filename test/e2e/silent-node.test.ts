/**
 * Tests a node that suddenly stops responding. Requests to a service's published port on the other
 * nodes are allowed to fail only briefly. Those nodes must therefore notice the silent node
 * themselves, long before the managers mark it as down.
 */
import { get } from 'node:http'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm, sleep } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'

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

test('a node without power is skipped within two seconds', async () => {
  const [first, second] = cluster.hosts
  if (first === undefined || second === undefined) throw new Error('there are three hosts')

  const harm = await findHarm(first, () => cluster.cutPower(second))
  expect(harm.filter((beganMs) => beganMs > HARM_MS)).toEqual([])
})
