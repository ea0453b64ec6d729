/**
 * Creates HTTP agents for TLS connections to registries, configured with the trusted CAs and the
 * client certificate. Three sets of CAs are trusted: those built into Node.js, the host's
 * (`update-ca-certificates`, as in Docker), and those in the registry's configuration folder
 * (`host-config.ts`).
 */
import { hash } from 'node:crypto'
import { Agent as PlainAgent } from 'node:http'
import { Agent } from 'node:https'
import { createSecureContext } from 'node:tls'
import { messageOf, SwarmError } from '../../../lib/errors.ts'
import { listTrustedAuthorities } from '../../../lib/io/trusted-authorities.ts'
import type { Certificates } from './host-config.ts'

/**
 * The maximum number of cached HTTP agents. A new agent is needed only for a new registry or after
 * a certificate change.
 */
const AGENTS_MAX = 100

/**
 * Returns the HTTP agent for unencrypted connections through this proxy. Without a proxy, returns
 * undefined, so that the default agent is used.
 */
export function plainAgent(proxy: string): PlainAgent | undefined {
  return proxy === '' ? undefined : new PlainAgent({ proxyEnv: { HTTP_PROXY: proxy } })
}

export class TlsAgents {
  readonly #agents = new Map<string, Agent>()

  /**
   * Returns the HTTP agent for encrypted connections to `registry`. Throws SwarmError
   * `failed-precondition` if the certificates that are configured for this registry are invalid.
   */
  get(registry: string, certificates: Certificates, takesAny: boolean, proxy = ''): Agent {
    const key = hash('sha256', JSON.stringify([certificates, takesAny, proxy]))
    const known = this.#agents.get(key)
    if (known !== undefined) return known
    const { authorities, own } = certificates
    try {
      const secureContext = createSecureContext({
        ca: [...listTrustedAuthorities(), ...authorities],
        cert: own.map(({ cert }) => cert),
        key: own.map((each) => each.key),
      })
      const agent = new Agent({
        secureContext,
        keepAlive: true,
        rejectUnauthorized: !takesAny,
        ...(proxy === '' ? {} : { proxyEnv: { HTTPS_PROXY: proxy } }),
      })
      if (this.#agents.size >= AGENTS_MAX) this.#agents.clear()
      this.#agents.set(key, agent)
      return agent
    } catch (cause) {
      const reason = messageOf(cause)
      const message = `the certificates for registry ${registry} cannot be used: ${reason}`
      throw new SwarmError('failed-precondition', message, { cause })
    }
  }
}
