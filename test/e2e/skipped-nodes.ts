/**
 * Observes how nodes stop and resume sending connections to a node that they cannot reach. The
 * functions call a global service through its published port. `reachability.test.ts` in
 * `engine/network/diagnosis` limits how long this takes, and `npm run bench -- silent` measures it.
 */
import { get } from 'node:http'
import { type Host, mustTsswarm, sleep, waitFor } from '../../deploy/quickstart/cluster.ts'
import { asJson, type Cluster, IMAGE } from './cluster.ts'
import { outputIn } from './namespaces.ts'
import { findWebFailure, untilAllAnswered } from './web-load.ts'

export const PORT = 8_086
/** The timeout for a call to the service. It only catches hangs. */
export const PATIENCE_MS = 30_000
const WATCH_CALLS = 80
const CALL_EVERY_MS = 50
const WAIT_MS = 60_000
/** With this period, the managers need five minutes to mark a node as down. No test lasts so long. */
const SLOW_HEARTBEAT_NS = 60e9

/** Keeps the managers from noticing a silent node, so that only the probes can explain a skip. */
export function slowDownHeartbeats(cluster: Cluster): Promise<void> {
  return cluster.updateSwarm(cluster.host(1), (spec) => ({
    ...spec,
    Dispatcher: { ...asJson(spec['Dispatcher']), HeartbeatPeriod: SLOW_HEARTBEAT_NS },
  }))
}

/** Creates the service, and waits until every host reaches every task. */
export async function publishWeb(cluster: Cluster): Promise<void> {
  const [first, count] = [cluster.host(1), cluster.hosts.length]
  const flags = ['--detach', '--name', 'web', '--mode', 'global', '--publish', `${PORT}:80`]
  await mustTsswarm(first, 'service', 'create', ...flags, IMAGE)
  await cluster.untilRunning(first, 'web', count)
  for (const host of cluster.hosts) await listAnswering(host, count)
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

/** Calls the service until `count` tasks have answered. Returns them. */
export function listAnswering(host: Host, count: number): Promise<readonly string[]> {
  const seen = new Set<string>()
  return waitFor(`${host.name} to reach ${count} tasks`, WAIT_MS, async () => {
    void call(host).then((answer) => answer !== '' && seen.add(answer))
    return seen.size >= count ? [...seen] : undefined
  })
}

/**
 * Waits until the host skips the silent nodes, and then keeps calling the service for a while.
 * Returns the reason for each of those calls that failed, and each log line that ends the skipping.
 */
export async function listLateFailures(cluster: Cluster, host: Host): Promise<readonly string[]> {
  await untilAllAnswered(host.address, PORT)
  const logged = cluster.readLog(host).length
  const calls: Promise<string | undefined>[] = []
  while (calls.length < WATCH_CALLS) {
    calls.push(findWebFailure(host.address, PORT, PATIENCE_MS))
    await sleep(CALL_EVERY_MS)
  }
  const failures = (await Promise.all(calls)).filter((failure) => failure !== undefined)
  const lines = cluster.readLog(host).slice(logged).split('\n')
  return [...failures, ...lines.filter((line) => line.includes('no longer skip'))]
}

/** Adds a firewall rule for the host's incoming packets. Returns a function that removes it. */
export function blockInput({ netns }: Host, rule: string): () => void {
  const chain = `chain in { type filter hook input priority 0; ${rule}; }`
  outputIn(netns, 'nft', `table inet block { ${chain}; }`)
  return () => void outputIn(netns, 'nft', 'delete', 'table', 'inet', 'block')
}
