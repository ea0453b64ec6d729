/**
 * Measures how 1,000 wrong tokens per second affect a caller with a valid token (docs/access.md).
 * It starts one manager, and alternates between no load, wrong tokens on open connections, and a
 * new TLS connection for each wrong token. Run it with `node bench/wrong-tokens.ts`.
 */
import { readFileSync } from 'node:fs'
import { Agent, get } from 'node:https'
import { setTimeout as delay } from 'node:timers/promises'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { waitFor } from '../deploy/quickstart/cluster.ts'
import { asJson } from '../test/e2e/cluster.ts'
import { ProcessCluster } from '../test/e2e/process-cluster.ts'

const RATE = 1_000
const ROUND_MS = 4_000
const ROUNDS = 3
/** Linux counts the processor time of a process in steps of this many milliseconds. */
const TICK_MS = 10

type Target = { readonly url: string; readonly ca: string; readonly token: string }

function ask({ url, ca, token }: Target, agent: Agent): Promise<number> {
  return new Promise((resolve) => {
    const headers = { Authorization: `Bearer ${token}` }
    get(url, { ca, agent, headers }, (reply) =>
      reply.resume().on('end', () => resolve(reply.statusCode ?? 0)),
    ).on('error', () => resolve(0))
  })
}

/** Sends wrong tokens for one round, and returns how many were refused in this time. */
async function flood(target: Target, keepAlive: boolean): Promise<number> {
  const agent = new Agent({ keepAlive, maxSockets: 32 })
  const startMs = performance.now()
  let [sent, refused] = [0, 0]
  while (performance.now() - startMs < ROUND_MS) {
    for (; sent < ((performance.now() - startMs) * RATE) / 1_000; sent++)
      void ask(target, agent).then((status) => {
        if (status === 401) refused += 1
      })
    await delay(5)
  }
  return refused
}

function readCpuMs(pid: number): number {
  const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ') ?? []
  return (Number(fields[11]) + Number(fields[12])) * TICK_MS
}

async function measure(
  valid: Target,
  pid: number,
  keepAlive: boolean | undefined,
): Promise<string> {
  const target = { ...valid, token: `${valid.token.slice(0, -48)}${'0'.repeat(48)}` }
  const worker =
    keepAlive === undefined
      ? undefined
      : new Worker(import.meta.filename, { workerData: { target, keepAlive } })
  const ended = worker
    ? new Promise<number>((end) => worker.once('message', end))
    : delay(ROUND_MS, 0)
  let refused: number | undefined
  void ended.then((count) => {
    refused = count
  })
  const [agent, cpuMs] = [new Agent({ keepAlive: true }), readCpuMs(pid)]
  const times: number[] = []
  while (refused === undefined) {
    const startMs = performance.now()
    if ((await ask(valid, agent)) !== 200) throw new Error('the valid token was refused')
    times.push(performance.now() - startMs)
    await delay(50)
  }
  await worker?.terminate()
  agent.destroy()
  const median = times.sort((a, b) => a - b)[times.length >> 1] ?? 0
  const perSecond = (value: number): string => ((value * 1_000) / ROUND_MS).toFixed(0)
  return `${perSecond(refused)} refused/s, ${perSecond(readCpuMs(pid) - cpuMs)} ms CPU/s, valid requests take ${median.toFixed(1)} ms`
}

async function main(): Promise<void> {
  const cluster = new ProcessCluster(71, 1)
  const host = cluster.host(1)
  try {
    await cluster.start(host, '--api', `tcp://${host.address}:2376`)
    await cluster.call(host, 'POST', '/swarm/init', { ListenAddr: '0.0.0.0:2377' })
    const wanted = { Name: 'bench', Role: 'view' }
    const created = asJson(await cluster.call(host, 'POST', '/tsswarm/v1/tokens', wanted))
    const valid = {
      url: `https://${host.address}:2376/nodes`,
      ...{ ca: String(created['CACertificate']), token: String(created['Token']) },
    }
    await waitFor('HTTPS', 30_000, async () => (await ask(valid, new Agent())) === 200 || undefined)
    const loads = { 'no load': undefined, 'open connections': true, 'new connections': false }
    for (let round = 0; round < ROUNDS; round++)
      for (const [name, keepAlive] of Object.entries(loads))
        console.log(`${name}: ${await measure(valid, host.pid, keepAlive)}`)
  } finally {
    cluster.close()
  }
}

if (isMainThread) await main()
else parentPort?.postMessage(await flood(workerData.target, workerData.keepAlive))
