/**
 * Downloads a file from a web server for `docker import URL` and for builds, using the same proxy
 * and certificates as for registries.
 */
import type { IncomingHttpHeaders } from 'node:http'
import { SwarmError } from '../../../lib/errors.ts'
import { NO_HOST_CONFIG } from './host-config.ts'
import { bodyChunks, fetchHttp, type HttpResponse } from './http.ts'
import { findProxy } from './proxy.ts'
import { plainAgent, TlsAgents } from './tls-agents.ts'

export type Download = {
  readonly headers: IncomingHttpHeaders
  readonly chunks: AsyncIterable<Uint8Array>
  readonly close: () => void
}

const agents = new TlsAgents()

export async function* downloadFile(
  url: URL,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  yield* (await openDownload(url, signal)).chunks
}

/**
 * Starts a download. The caller must read `chunks` to the end, or call `close`. The headers in
 * `credentials` do not follow a redirect to another server.
 */
export async function openDownload(
  url: URL,
  signal: AbortSignal,
  credentials: Readonly<Record<string, string>> = {},
): Promise<Download> {
  const response = await fetchHttp({
    url,
    method: 'GET',
    headers: {},
    body: '',
    dialMs: undefined,
    signal,
    hostHeaders: ({ origin }) => (origin === url.origin ? credentials : {}),
    agent: (to) => {
      const proxy = findProxy(to, process.env)
      if (to.protocol !== 'https:') return plainAgent(proxy)
      return agents.get(to.host, NO_HOST_CONFIG.server.certificates, false, proxy)
    },
  })
  if (response.status !== 200) {
    response.body.destroy()
    throw new SwarmError('failed-precondition', `${url.href} answered with ${response.status}`)
  }
  const close = (): void => void response.body.destroy()
  return { headers: response.headers, chunks: readChunks(url, response), close }
}

async function* readChunks(url: URL, response: HttpResponse): AsyncGenerator<Uint8Array, void> {
  try {
    yield* bodyChunks(response)
  } catch (cause) {
    // Replace the error message. The original one blames a registry, but this download comes from
    // an arbitrary URL.
    const message = `the download of ${url.href} was interrupted`
    throw new SwarmError('unavailable', message, { cause, retriable: true })
  }
}
