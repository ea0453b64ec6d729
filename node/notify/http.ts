/**
 * Sends a notice or a heartbeat over HTTP. It follows no redirect, because that would send the login
 * to a server that nobody has named.
 */
import http, { type IncomingMessage } from 'node:http'
import https from 'node:https'
import { findProxy } from '../../engine/images/registry/proxy.ts'
import type { SwarmIdentity } from '../../manager/model/notify/swarm-name.ts'
import type { DeliveryResult, DestinationSpec, Notice } from '../../proto/gen/notify.ts'
import { type Answer, judgeAnswer } from './answers.ts'
import { formatRequest } from './format.ts'
import { getSecureContext } from './trust.ts'

/** The caller must abort `signal` at the end, which closes the connection. */
export async function sendRequest(
  spec: DestinationSpec,
  notice: Notice,
  swarm: SwarmIdentity,
  signal: AbortSignal,
): Promise<DeliveryResult> {
  const { url, content } = formatRequest(spec, notice, swarm)
  const { user, password } = spec
  const basic = `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
  const headers = {
    'User-Agent': 'tsswarm',
    ...(content && {
      'Content-Type': content.type,
      'Content-Length': Buffer.byteLength(content.body),
      'Idempotency-Key': notice.id,
    }),
    ...(password && { Authorization: user ? basic : `Bearer ${password}` }),
  }
  const agent = newAgent(url, spec.caPem)
  // Node.js leaves the connection to a proxy open if that refuses a tunnel, or does not answer.
  const connect = agent.createConnection.bind(agent)
  agent.createConnection = (...call) => {
    const socket = connect(...call)
    signal.addEventListener('abort', () => socket?.destroy())
    return socket
  }
  const { request } = url.protocol === 'https:' ? https : http
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const options = { method: content ? 'POST' : 'GET', headers, agent, signal }
    request(url, options, resolve).on('error', reject).end(content?.body)
  })
  return judgeAnswer(spec.type, await readAnswer(response, spec.type === 'heartbeat'))
}

function newAgent(url: URL, caPem: string): http.Agent {
  const proxy = findProxy(url, process.env)
  const options = proxy === '' ? {} : { proxyEnv: { HTTP_PROXY: proxy, HTTPS_PROXY: proxy } }
  if (url.protocol === 'http:') return new http.Agent(options)
  return new https.Agent({ ...options, secureContext: getSecureContext(caPem) })
}

async function readAnswer(response: IncomingMessage, needsBody: boolean): Promise<Answer> {
  const { statusCode: status = 0, headers } = response
  response.on('error', () => undefined)
  const isRead = needsBody || status < 200 || status >= 300
  const first = isRead
    ? await response[Symbol.asyncIterator]()
        .next()
        .catch(() => undefined)
    : undefined
  const body = String(first?.value ?? '').slice(0, 1_000)
  return { status, retryAfter: headers['retry-after'] ?? '', body }
}
