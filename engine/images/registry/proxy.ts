/**
 * Selects the proxy for registry requests, based on the daemon's HTTP_PROXY, HTTPS_PROXY and
 * NO_PROXY environment variables. The rules match Go's `ProxyFromEnvironment`, so settings that
 * work for Docker and containerd work here too.
 */
import { BlockList, isIP } from 'node:net'
import { SwarmError } from '../../../lib/errors.ts'

export type ProxyEnv = Readonly<Record<string, string | undefined>>

const SCHEMES = ['http:', 'https:']
const LOOPBACK = ['127.0.0.0/8', '::1/128']

/**
 * Returns the address of the proxy for a request to `url`, or an empty string if no proxy is used.
 * Throws SwarmError `failed-precondition` if the configured address is invalid.
 */
export function findProxy(url: URL, env: ProxyEnv): string {
  const name = url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY'
  const value = read(env, name)
  if (value === '' || !usesProxy(url, read(env, 'NO_PROXY'))) return ''
  const text = /^[a-z0-9+.-]+:\/\//i.test(value) ? value : `http://${value}`
  const proxy = URL.canParse(text) ? new URL(text) : undefined
  if (proxy !== undefined && SCHEMES.includes(proxy.protocol)) return text
  // Keep the environment variable's value out of the error message, because the proxy address may
  // include a password.
  throw new SwarmError('failed-precondition', `${name} must be the http address of a proxy`)
}

function read(env: ProxyEnv, name: string): string {
  return env[name] || env[name.toLowerCase()] || ''
}

function usesProxy(url: URL, exceptions: string): boolean {
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const port = url.port || (url.protocol === 'https:' ? '443' : '80')
  if (host === 'localhost' || isWithin(host, LOOPBACK)) return false
  return !exceptions
    .split(',')
    .map((text) => text.trim().toLowerCase())
    .some((text) => text !== '' && excludes(text, host, port))
}

/**
 * Whether an entry of NO_PROXY matches the host. The entry is `*`, a subnet, an address or a
 * domain. Addresses and domains may have a port.
 */
function excludes(text: string, host: string, port: string): boolean {
  if (text === '*') return true
  if (text.includes('/')) return isWithin(host, [text])
  const [, bracketed, plain, wantedPort] = /^(?:\[([^\]]*)\]|([^:]*))(?::(\d+))?$/.exec(text) ?? []
  const name = isIP(text) === 0 ? (bracketed ?? plain ?? '') : text
  if (name === '' || (wantedPort !== undefined && wantedPort !== port)) return false
  if (isIP(name) !== 0) return isWithin(host, [`${name}/${isIP(name) === 6 ? 128 : 32}`])
  // In NO_PROXY, `example.com` matches the domain and its subdomains. `.example.com` and
  // `*.example.com` match only the subdomains.
  const suffix = name.startsWith('*.') ? name.slice(1) : name
  return suffix.startsWith('.') ? host.endsWith(suffix) : `.${host}`.endsWith(`.${suffix}`)
}

function isWithin(host: string, networks: readonly string[]): boolean {
  const version = isIP(host)
  if (version === 0) return false
  const list = new BlockList()
  for (const network of networks) {
    const [address = '', prefix = ''] = network.split('/')
    const bits = isIP(address) === 6 ? 128 : 32
    if (isIP(address) !== 0 && /^\d{1,3}$/.test(prefix) && Number(prefix) <= bits)
      list.addSubnet(address, Number(prefix), isIP(address) === 6 ? 'ipv6' : 'ipv4')
  }
  return list.check(host, version === 6 ? 'ipv6' : 'ipv4')
}
