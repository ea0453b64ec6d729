/**
 * Measures how soon nodes stop and resume sending connections to a node that they cannot reach. The
 * functions call a global service through its published port.
 */
import { get } from 'node:http'
import { type Host, mustTsswarm, sleep, waitFor } from '../../deploy/quickstart/cluster.ts'
import { type Cluster, IMAGE } from './cluster.ts'
import { outputIn } from './namespaces.ts'

export const PORT = 8_086
/**
 * The timeout for a call to the service. It is generous, so that calls to responsive nodes do not
 * time out on a busy machine.
 */
export const PATIENCE_MS = 4_000
/**
 * How long new requests are allowed to fail after a node stops responding. This is far less than
 * the ten seconds that the managers need to mark the node as down.
 */
export const HARM_MS = 2_000
/** How long the other nodes may take to resume sending traffic to a node that comes back. */
const RETURN_MS = 5_000
const WATCH_MS = 6_000
const CALL_EVERY_MS = 50
const START_MS = 60_000

/** Creates the service, and waits until every host reaches every task. */
export async function publishWeb(cluster: Cluster): Promise<void> {
  const [first, count] = [cluster.host(1), cluster.hosts.length]
  const flags = ['--detach', '--name', 'web', '--mode', 'global', '--publish', `${PORT}:80`]
  await mustTsswarm(first, 'service', 'create', ...flags, IMAGE)
  await cluster.untilRunning(first, 'web', count)
  for (const host of cluster.hosts)
    await waitFor(`${host.name} to reach all tasks`, START_MS, async () => {
      return (await listAnswering(host, count)).length === count || undefined
    })
}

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

/** Calls the service until `count` tasks have answered or five seconds are over. Returns them. */
export async function listAnswering(host: Host, count: number): Promise<readonly string[]> {
  const seen = new Set<string>()
  const endMs = performance.now() + RETURN_MS
  while (seen.size < count && performance.now() < endMs) {
    void call(host).then((answer) => answer !== '' && seen.add(answer))
    await sleep(CALL_EVERY_MS)
  }
  return [...seen]
}

/**
 * Calls the service every 50 ms for six seconds. Returns the start time of each call that began
 * after `HARM_MS` and failed.
 */
export async function listLateFailures(host: Host): Promise<readonly number[]> {
  const startMs = performance.now()
  const calls: Promise<readonly number[]>[] = []
  for (let passedMs = 0; passedMs < WATCH_MS; passedMs = performance.now() - startMs) {
    const beganMs = passedMs
    const failed = call(host).then((answer) => (answer === '' ? [beganMs] : []))
    if (beganMs > HARM_MS) calls.push(failed)
    await sleep(CALL_EVERY_MS)
  }
  return (await Promise.all(calls)).flat()
}

/** Adds a firewall rule for the host's incoming packets. Returns a function that removes it. */
export function blockInput({ netns }: Host, rule: string): () => void {
  const chain = `chain in { type filter hook input priority 0; ${rule}; }`
  outputIn(netns, 'nft', `table inet block { ${chain}; }`)
  return () => void outputIn(netns, 'nft', 'delete', 'table', 'inet', 'block')
}
