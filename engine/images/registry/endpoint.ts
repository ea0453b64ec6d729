/**
 * Lists a registry's addresses in the order to try them: first the mirrors, then the registry
 * itself. An insecure registry is tried over HTTPS without certificate verification, and then over
 * plain HTTP. As in Docker, localhost and 127.0.0.0/8 are always insecure. The registry's
 * configuration folder on this host (`host-config.ts`) takes precedence over the daemon's flags.
 */
import { BlockList, isIP } from 'node:net'
import { SwarmError } from '../../../lib/errors.ts'
import { trimEndOf } from '../../../lib/trim-end.ts'
import { type HostConfig, type HostEntry, NO_HOST_CONFIG } from './host-config.ts'
import type { ProxyEnv } from './proxy.ts'

export type RegistryOptions = {
  /**
   * Registry mirrors, keyed by the registry name used in image references (`docker.io`). Each value
   * lists the mirror addresses in the order to try them.
   */
  readonly mirrors: ReadonlyMap<string, readonly string[]>
  /**
   * Registries that may use an invalid certificate or plain HTTP. Each entry is `host`, `host:port`
   * or a subnet like `10.0.0.0/8`.
   */
  readonly insecureRegistries: readonly string[]
  /**
   * The folders that hold registry configurations. Defaults to containerd's and Docker's folders.
   */
  readonly registryFolders?: readonly string[] | undefined
  /**
   * The environment variables with the proxy settings. Defaults to the daemon's own environment.
   */
  readonly env?: ProxyEnv | undefined
}

export type Endpoint = Pick<
  HostEntry,
  'canResolve' | 'canPull' | 'headers' | 'certificates' | 'dialMs'
> & {
  /**
   * The base address of the registry's API with a trailing slash, such as
   * `https://registry-1.docker.io/v2/`.
   */
  readonly base: URL
  /** Whether to accept an invalid TLS certificate from this endpoint. */
  readonly insecure: boolean
  /**
   * Whether this endpoint is on the registry's own host, even if `hosts.toml` lists it as a mirror.
   * Only such endpoints get the user's credentials.
   */
  readonly isOrigin: boolean
}

const DOCKER_HUB = 'https://registry-1.docker.io'

/**
 * Returns the endpoints that serve a registry's images, in the order to try them. Throws SwarmError
 * `invalid-argument` if a configured address is invalid.
 */
export function listEndpoints(
  registry: string,
  options: RegistryOptions,
  { mirrors, server }: HostConfig = NO_HOST_CONFIG,
): readonly Endpoint[] {
  const plain = (address: string): HostEntry => ({ ...NO_HOST_CONFIG.server, address })
  const told = (options.mirrors.get(registry) ?? []).map(plain)
  const own = registry === 'docker.io' ? DOCKER_HUB : `https://${registry}`
  const origin = newEndpoint({ ...server, address: server.address || own }, options, true)
  const ownHosts = [origin.base.host, parseBase(own).host]
  const others = [...mirrors, ...told].map((entry) =>
    newEndpoint(entry, options, ownHosts.includes(parseBase(entry.address).host)),
  )
  // Fall back to plain HTTP only for an insecure registry without a `server` URL in `hosts.toml`.
  // That URL would already specify the protocol.
  if (server.address !== '' || !isInsecure(registry, options)) return [...others, origin]
  return [...others, origin, { ...origin, base: parseBase(`http://${registry}`) }]
}

/**
 * Whether the credentials for `endpoint` may be sent to `url`. The host and port must match. Plain
 * HTTP is allowed only if the endpoint itself uses it.
 */
export function isOwnHost({ base }: Endpoint, url: URL): boolean {
  return url.host === base.host && (url.protocol === 'https:' || base.protocol === 'http:')
}

function newEndpoint(entry: HostEntry, options: RegistryOptions, isOrigin: boolean): Endpoint {
  const { canResolve, canPull, headers, certificates, skipsVerify, dialMs } = entry
  const base = parseBase(entry.address, entry.isWhole)
  const insecure = skipsVerify || isInsecure(base.host, options)
  return { base, insecure, isOrigin, canResolve, canPull, headers, certificates, dialMs }
}

function parseBase(address: string, isWhole = false): URL {
  const text = address.includes('://') ? address : `https://${address}`
  const url = URL.canParse(text) ? new URL(text) : undefined
  if (url === undefined || !/^https?:$/.test(url.protocol)) {
    throw new SwarmError('invalid-argument', `invalid registry address "${address}"`)
  }
  const path = trimEndOf(url.pathname, '/')
  return new URL(`${url.origin}${isWhole ? path : `${path.replace(/\/v2$/, '')}/v2`}/`)
}

function isInsecure(host: string, { insecureRegistries }: RegistryOptions): boolean {
  const name = host.replace(/:\d+$/, '').replace(/^\[|\]$/g, '')
  if (name === 'localhost' || insecureRegistries.includes(host)) return true
  const version = isIP(name)
  if (version === 0) return false
  const networks = new BlockList()
  for (const text of ['127.0.0.0/8', '::1/128', ...insecureRegistries]) {
    const [address = '', prefix] = text.split('/')
    if (prefix !== undefined)
      networks.addSubnet(address, Number(prefix), isIP(address) === 6 ? 'ipv6' : 'ipv4')
  }
  return networks.check(name, version === 6 ? 'ipv6' : 'ipv4')
}
