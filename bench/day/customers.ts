/**
 * The shop's customers. Ten times a second, they read a page and write a row to each database,
 * without waiting for earlier answers. They have their own thread, because booting a host blocks the
 * main one, which would look like an outage. The arguments are the hosts' addresses. Through a
 * single address, they also begin a download every five seconds, which counts as a page.
 */
import { parentPort } from 'node:worker_threads'
import { send } from './request.ts'
import { type Call, TABLES } from './tally.ts'

const PAUSE_MS = 100
const DOWNLOAD_S = 15

const addresses = process.argv.slice(2)
let count = 0

async function call(target: Call['target'], id: number, isDownload = false): Promise<void> {
  const first = id % addresses.length
  const hosts = [...addresses.slice(first), ...addresses.slice(0, first)]
  const answer = isDownload
    ? send(hosts, 'GET', `/download/${DOWNLOAD_S}`, 2_000 * DOWNLOAD_S)
    : send(hosts, target === 'page' ? 'GET' : 'PUT', `/${target}/${id}`)
  const error = await answer.then(() => undefined, String)
  parentPort?.postMessage({ target, id, endMs: Date.now(), error } satisfies Call)
}

setInterval(() => {
  count += 1
  for (const target of ['page', ...TABLES] as const) void call(target, count)
  if (addresses.length === 1 && count % 50 === 0) void call('page', count, true)
}, PAUSE_MS)
