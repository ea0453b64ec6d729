/**
 * `GET /tsswarm/v1/audit` returns the audit log as JSON lines (docs/audit-log.md). Each node logs the
 * requests to its own API, so a manager queries all nodes and merges their entries by time. If a
 * node's entries are unavailable, the output includes a `Warning` line.
 */
import { once, setMaxListeners } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { createInterface } from 'node:readline'
import { PassThrough, Readable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { SwarmError } from '../../../lib/errors.ts'
import { parseJson, timeAt } from '../../../lib/json/json.ts'
import { checkMay } from '../../../manager/model/access/access.ts'
import { nameOfNode } from '../../../manager/model/node.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { TAIL_DEFAULT, TAIL_MAX } from '../../../rules/api/access.ts'
import type { AuditQuery } from '../../access/audit-log.ts'
import { getFromNode } from '../../node-connection.ts'
import type { Api, Route } from '../../route.ts'
import { serveRaw } from '../../serve.ts'
import { parseTime } from '../../time.ts'

/**
 * The maximum number of nodes whose audit logs are fetched concurrently. It bounds the number of
 * entries in memory.
 */
const CONCURRENCY_MAX = 8
const REPLY_TIMEOUT_MS = 10_000
/** While following the audit log, how often to connect to new nodes and reconnect to lost ones. */
const RECONNECT_MS = 2_000

export const auditRoute: Route = serveRaw('GET /audit', async (api, { caller }, input) => {
  const { since = '', tail = TAIL_DEFAULT, follow = false, local } = input
  const wanted = { sinceMs: parseTime(since, 'since') ?? 0, tail, follow }
  const isLocal = local || !api.backend.local().isManager
  if (!isLocal) checkMay(caller, 'node:read')
  return {
    kind: 'stream',
    contentType: 'application/json',
    open: (signal) =>
      isLocal ? api.audit.read({ ...wanted, signal }) : readCluster(api, { ...wanted, signal }),
  }
})

type Line = { readonly timeMs: number; readonly text: string }
/**
 * A cursor in one node's audit log. `timeMs` is the newest timestamp received so far. `seen` lists
 * the entries already received with that timestamp, so that they are not sent twice.
 */
type Position = { timeMs: number; seen: string[] }

async function* readCluster(api: Api, query: AuditQuery): AsyncGenerator<Uint8Array> {
  const nodes = [...(await api.backend.read('stale')).nodes.list()]
  const positions = new Map<string, Position>()
  const warnings: string[] = []
  let newest: readonly Line[] = []
  const readPast = async (node: Node): Promise<void> => {
    const position = { timeMs: query.sinceMs, seen: [] }
    const signal = AbortSignal.any([query.signal, AbortSignal.timeout(REPLY_TIMEOUT_MS)])
    // Even with `tail=0`, read one entry to find the position from which to follow the node's log.
    const past = { ...query, tail: Math.max(1, query.tail), follow: false, signal }
    try {
      const lines = await Array.fromAsync(readNode(api, node, past, position))
      positions.set(node.id, position)
      const sorted = [...newest, ...lines].sort((a, b) => a.timeMs - b.timeMs)
      newest = sorted.slice(Math.max(0, sorted.length - query.tail))
    } catch (error) {
      const reason = error instanceof SwarmError ? error.message : 'the node did not answer'
      const Warning = `the entries of node ${nameOfNode(node)} are missing: ${reason}`
      warnings.push(JSON.stringify({ Warning }))
    }
  }
  const startMs = api.wallMs()
  const waiting = nodes.values()
  const work = async (): Promise<void> => {
    for (const node of waiting) await readPast(node)
  }
  await Promise.all(Array.from({ length: CONCURRENCY_MAX }, work))
  const texts = [...newest.map(({ text }) => text), ...warnings]
  if (texts.length > 0) yield Buffer.from(`${texts.join('\n')}\n`)
  if (query.follow) yield* followCluster(api, { positions, startMs, signal: query.signal })
}

function followCluster(
  api: Api,
  from: { positions: Map<string, Position>; startMs: number; signal: AbortSignal },
): AsyncIterable<Uint8Array> {
  const { positions, startMs, signal } = from
  // The signal destroys the stream with an error, possibly before anything reads the stream.
  const output = new PassThrough({ signal }).on('error', () => undefined)
  // Disable the event listener limit. The audit logs of all nodes are read in parallel, and each
  // read adds listeners to `output` and `signal`.
  setMaxListeners(0, output, signal)
  const followed = new Set<string>()
  const follow = async (node: Node): Promise<void> => {
    const position = positions.getOrInsert(node.id, { timeMs: startMs, seen: [] })
    const query = { sinceMs: position.timeMs, tail: TAIL_MAX, follow: true, signal }
    for await (const { text } of readNode(api, node, query, position))
      if (!output.write(`${text}\n`)) await once(output, 'drain')
  }
  const connect = async (): Promise<void> => {
    for (;;) {
      for (const node of (await api.backend.read('stale')).nodes.list()) {
        if (followed.has(node.id)) continue
        followed.add(node.id)
        // When a node's stream ends or fails, remove the node from `followed`. The next iteration
        // then reconnects and resumes after the last entry received from that node.
        const forget = (): boolean => followed.delete(node.id)
        follow(node).then(forget, forget)
      }
      await delay(RECONNECT_MS, undefined, { signal })
    }
  }
  connect().catch(() => output.end())
  return output
}

/**
 * Reads a node's audit log, starting after `position`. Advances `position` as the entries are read.
 */
async function* readNode(
  api: Api,
  node: Node,
  query: AuditQuery,
  position: Position,
): AsyncGenerator<Line> {
  const isHere = node.id === api.backend.local().nodeId
  const input = isHere ? Readable.from(api.audit.read(query)) : await askNode(api, node, query)
  // The line reader stops listening for errors when it closes, but the input can fail later.
  input.on('error', () => undefined)
  const [startMs, repeated] = [position.timeMs, [...position.seen]]
  for await (const text of createInterface({ input })) {
    const timeMs = timeAt(parseJson(text), 'Time')
    if (timeMs === undefined || timeMs < startMs) continue
    const at = repeated.indexOf(text)
    if (at >= 0) {
      repeated.splice(at, 1)
      continue
    }
    if (timeMs !== position.timeMs) Object.assign(position, { timeMs, seen: [] })
    position.seen.push(text)
    yield { timeMs, text }
  }
}

async function askNode(api: Api, node: Node, query: AuditQuery): Promise<IncomingMessage> {
  if (node.status?.state === 'down') throw new SwarmError('unavailable', 'the node is down')
  const { sinceMs, tail, follow, signal } = query
  const path = `/tsswarm/v1/audit?local=1&since=${(sinceMs / 1_000).toFixed(3)}&tail=${tail}&follow=${follow}`
  const reply = await getFromNode(api, node.id, { path, signal })
  if (reply.statusCode === 200) return reply
  reply.destroy()
  throw new SwarmError('unavailable', `the node answers with HTTP status ${reply.statusCode}`)
}
