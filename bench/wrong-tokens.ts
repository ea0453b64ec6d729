/**
 * Measures how a flood of 1,000 invalid tokens per second affects a caller with a valid token
 * (docs/access.md). It starts one manager and alternates between three cases:
 * - no flood
 * - invalid tokens sent over connections that stay open
 * - a new TLS connection for each invalid token
 */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { Agent, get } from 'node:https'
import { setTimeout as delay } from 'node:timers/promises'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { waitFor } from '../deploy/quickstart/cluster.ts'
import { asJson } from '../test/e2e/cluster.ts'
import { ProcessCluster } from '../test/e2e/process-cluster.ts'

const RATE = 1_000
const ROUNDS = 2
const LOADS: Readonly<Record<string, Load>> = {
  'no load': { count: 0, keepAlive: true },
  'open connections': { count: 3_000, keepAlive: true },
  'new connections': { count: 200, keepAlive: false },
}
/** The granularity of Linux's per-process CPU time accounting, in milliseconds. */
const TICK_MS = 10

type Load = { readonly count: number; readonly keepAlive: boolean }
type Target = { readonly url: string; readonly ca: string; readonly token: string }

function ask({ url, ca, token }: Target, agent: Agent): Promise<number> {
  return new Promise((resolve) => {
    const headers = { Authorization: `Bearer ${token}` }
    get(url, { ca, agent, headers }, (reply) =>
      reply.resume().on('end', () => resolve(reply.statusCode ?? 0)),
    ).on('error', () => resolve(0))
  })
}

/**
 * Sends `count` requests with invalid tokens, at `RATE` per second if the machine keeps up. Throws
 * unless every response is a 401.
 */
async function flood(target: Target, { count, keepAlive }: Load): Promise<void> {
  const agent = new Agent({ keepAlive, maxSockets: 16 })
  const startMs = performance.now()
  const replies: Promise<number>[] = []
  while (replies.length < count) {
    const due = Math.min(count, ((performance.now() - startMs) * RATE) / 1_000)
    while (replies.length < due) replies.push(ask(target, agent))
    await delay(5)
  }
  if ((await Promise.all(replies)).some((status) => status !== 401))
    throw new Error('a wrong token did not get the status 401')
  agent.destroy()
}

function readCpuMs(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? []
  return (Number(fields[11]) + Number(fields[12])) * TICK_MS
}

async function measure(valid: Target, pid: number, load: Load): Promise<string> {
  const target = { ...valid, token: `${valid.token.slice(0, -48)}${'0'.repeat(48)}` }
  const worker = new Worker(import.meta.filename, { workerData: { target, load } })
  await once(worker, 'message')
  const [agent, startMs, cpuMs] = [
    new Agent({ keepAlive: true }),
    performance.now(),
    readCpuMs(pid),
  ]
  let isOver = false
  worker.once('exit', () => {
    isOver = true
  })
  const times: number[] = []
  while (!isOver || times.length < 10) {
    const askedMs = performance.now()
    if ((await ask(valid, agent)) !== 200) throw new Error('the valid token was refused')
    times.push(performance.now() - askedMs)
    await delay(200)
  }
  agent.destroy()
  const median = `valid requests take ${times.sort((a, b) => a - b)[times.length >> 1]?.toFixed(1)} ms`
  if (load.count === 0) return median
  const rate = (load.count * 1_000) / (performance.now() - startMs)
  const costMs = (readCpuMs(pid) - cpuMs) / load.count
  return `${median}, ${rate.toFixed(0)} refusals/s, ${costMs.toFixed(2)} ms of CPU for each`
}

export async function run(): Promise<void> {
  const cluster = new ProcessCluster(71, 1)
  const host = cluster.host(1)
  try {
    await cluster.start(host, '--api', `tcp://${host.address}:2376`)
    await cluster.call(host, 'POST', '/swarm/init', { ListenAddr: '0.0.0.0:2377' })
    const wanted = { Name: 'bench', Role: 'view' }
    const created = asJson(await cluster.call(host, 'POST', '/tsswarm/v1/tokens', wanted))
    const valid = {
      url: `https://${host.address}:2376/nodes`,
      ca: String(created['CACertificate']),
      token: String(created['Token']),
    }
    await waitFor('HTTPS', 30_000, async () => (await ask(valid, new Agent())) === 200 || undefined)
    for (let round = 0; round < ROUNDS; round++)
      for (const [name, load] of Object.entries(LOADS))
        console.log(`${name}: ${await measure(valid, host.pid, load)}`)
  } finally {
    cluster.close()
  }
}

if (!isMainThread) {
  parentPort?.postMessage('ready')
  await flood(workerData.target, workerData.load)
}
