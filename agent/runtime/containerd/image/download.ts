/**
 * Downloads a file from a web server for `docker import URL`, using the same proxy and certificates
 * as for registries.
 */
import { SwarmError } from '../../../../lib/errors.ts'
import { NO_HOST_CONFIG } from './host-config.ts'
import { bodyChunks, fetchHttp } from './http.ts'
import { findProxy } from './proxy.ts'
import { plainAgent, TlsAgents } from './tls-agents.ts'

const agents = new TlsAgents()

export async function* downloadFile(
  url: URL,
  signal: AbortSignal,
): AsyncGenerator<Uint8Array, void> {
  const response = await fetchHttp({
    ...{ url, method: 'GET', headers: {}, body: '', dialMs: undefined, signal },
    hostHeaders: () => ({}),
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
  yield* bodyChunks(response)
}
