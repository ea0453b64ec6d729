/**
 * The load generator, which runs in a separate process and simulates several clients. Each client
 * has one connection and waits for each response before it sends the next request. The clients
 * write 1 KB values or create services until time is up. The first argument is the configuration as
 * JSON, and the result is printed as JSON (`order.ts`). The created objects are removed afterwards.
 */
import type { NetConnectOpts } from 'node:net'
import { HttpClient } from './http-client.ts'
import type { LoadOrder, LoadResult } from './order.ts'

const VALUE = Buffer.alloc(1024, 'tsswarm ').toString('base64')
/** The warm-up period for connections and caches, which is excluded from the result. */
const WARM_UP_MS = 500
const REMOVERS_MAX = 64

const order: LoadOrder = JSON.parse(process.argv[2] ?? '')
const target: NetConnectOpts =
  typeof order.target === 'number'
    ? { host: '127.0.0.1', port: order.target }
    : { path: order.target }

const PATH = order.kind === 'services' ? 'services' : 'configs'

const startMs = performance.now() + WARM_UP_MS
const endMs = startMs + order.seconds * 1_000
const latencies: number[] = []
const created: string[] = []
let failures = 0

async function write(client: HttpClient, name: string): Promise<boolean> {
  if (order.kind === 'etcd') {
    const key = Buffer.from(name).toString('base64')
    const body = `{"key":"${key}","value":"${VALUE}"}`
    return (await client.send('POST', '/v3/kv/put', body)).status === 200
  }
  const body =
    order.kind === 'services'
      ? `{"Name":"${name}","TaskTemplate":{"ContainerSpec":{"Image":"bench:1"}},"Mode":{"Replicated":{"Replicas":0}}}`
      : `{"Name":"${name}","Labels":{},"Data":"${VALUE}"}`
  const reply = await client.send('POST', `/${PATH}/create`, body)
  const id = /"ID":"(\w+)"/i.exec(reply.body)?.[1]
  if (reply.status === 201 && id !== undefined) created.push(id)
  return reply.status === 201
}

async function runClient(number: number): Promise<void> {
  const client = new HttpClient(target)
  for (let count = 0; ; count++) {
    const from = performance.now()
    if (from >= endMs) break
    const isWritten = await write(client, `${order.prefix}-${number}-${count}`)
    const to = performance.now()
    if (from < startMs || to > endMs) continue
    if (isWritten) latencies.push(to - from)
    else failures++
  }
  client.close()
}

async function remove(): Promise<void> {
  const client = new HttpClient(target)
  if (order.kind === 'etcd') {
    const key = (text: string): string => Buffer.from(text).toString('base64')
    const range = `{"key":"${key(`${order.prefix}-`)}","range_end":"${key(`${order.prefix}.`)}"}`
    await client.send('POST', '/v3/kv/deleterange', range)
  } else {
    for (let id = created.pop(); id !== undefined; id = created.pop())
      await client.send('DELETE', `/${PATH}/${id}`, '')
  }
  client.close()
}

let cpu = process.cpuUsage()
setTimeout(() => {
  cpu = process.cpuUsage()
}, WARM_UP_MS)
await Promise.all(Array.from({ length: order.clients }, (_, number) => runClient(number)))
const used = process.cpuUsage(cpu)
const removers = order.kind === 'etcd' ? 1 : REMOVERS_MAX
await Promise.all(Array.from({ length: removers }, remove))

latencies.sort((a, b) => a - b)
const quantile = (share: number): number =>
  latencies[Math.min(latencies.length - 1, Math.floor(latencies.length * share))] ?? Number.NaN
const result: LoadResult = {
  writes: latencies.length,
  failures,
  seconds: order.seconds,
  p50Ms: quantile(0.5),
  p99Ms: quantile(0.99),
  cpuShare: (used.user + used.system) / 1e6 / order.seconds,
}
process.stdout.write(`${JSON.stringify(result)}\n`)
