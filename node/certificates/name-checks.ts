/** Looks at a host name as the authority will, before an order spends one of its attempts. */
import { randomBytes } from 'node:crypto'
import { Resolver } from 'node:dns/promises'
import { get } from 'node:http'
import type { Call, ProbeAnswer } from '../../manager/certificates/calls.ts'
import { HTTP_PORT } from '../../rules/routes/route.ts'

type Probe = Extract<Call, { readonly kind: 'probe' }>

const TIMEOUT_MS = 3_000
const ADDRESSES_MAX = 8
const ANSWER_LENGTH_MAX = 1_024

/** Asks each address of the host for a made-up HTTP-01 challenge. */
export async function probeHost(probe: Probe): Promise<readonly ProbeAnswer[]> {
  const resolver = newResolver(probe.resolver)
  const lists = await Promise.all([
    resolver.resolve4(probe.host).catch(asEmpty),
    resolver.resolve6(probe.host).catch(asEmpty),
  ])
  const addresses = lists.flatMap((list) => list.slice(0, ADDRESSES_MAX))
  return Promise.all(
    addresses.map(async (address) => ({ address, answer: await ask(probe, address) })),
  )
}

function ask(probe: Probe, address: string): Promise<ProbeAnswer['answer']> {
  const token = randomBytes(32).toString('base64url')
  const options = {
    host: address,
    port: probe.nodeAddresses.has(address) ? probe.httpPort : HTTP_PORT,
    path: `/.well-known/acme-challenge/${token}`,
    headers: { host: probe.host },
    agent: false,
    signal: AbortSignal.timeout(TIMEOUT_MS),
  }
  return new Promise((resolve) => {
    get(options, (reply) => {
      const isRedirect = Math.floor((reply.statusCode ?? 0) / 100) === 3
      let text = ''
      reply.on('data', (chunk: Buffer) => {
        text += chunk.toString()
        if (text.length > ANSWER_LENGTH_MAX) reply.destroy()
      })
      reply.on('close', () => {
        if (isRedirect) resolve('unknown')
        else resolve(text.trim() === `${token}.${probe.thumbprint}` ? 'ours' : 'other')
      })
    }).on('error', () => resolve('unknown'))
  })
}

/**
 * Returns the TXT records that all name servers of the zone have. A cache could hide a new record
 * for a long time, so one is asked only if the settings name it, or if those servers do not answer.
 */
export async function readTxt(name: string, server: string): Promise<readonly string[]> {
  const cache = newResolver(server)
  const read = async (resolver: Resolver, asked: string): Promise<readonly string[]> =>
    (await resolver.resolveTxt(asked).catch(asEmpty)).map((parts) => parts.join(''))
  if (server !== '') return read(cache, name)
  // A CNAME record often delegates the name to a zone that the hook may change.
  const [target = name] = await cache.resolveCname(name).catch(asEmpty)
  const servers = await listNameServers(cache, target)
  const replies = await Promise.allSettled(servers.map((each) => read(newResolver(each), target)))
  const [first, ...others] = replies.flatMap((each) =>
    each.status === 'fulfilled' ? [each.value] : [],
  )
  if (first === undefined) return read(cache, name)
  return first.filter((value) => others.every((values) => values.includes(value)))
}

async function listNameServers(cache: Resolver, name: string): Promise<readonly string[]> {
  for (let zone = name; zone.includes('.'); zone = zone.slice(zone.indexOf('.') + 1)) {
    const hosts = (await cache.resolveNs(zone).catch(asEmpty)).slice(0, ADDRESSES_MAX)
    const lists = await Promise.all(hosts.map((host) => cache.resolve4(host).catch(asEmpty)))
    if (hosts.length > 0) return lists.flatMap((addresses) => addresses.slice(0, 1))
  }
  return []
}

function newResolver(server: string): Resolver {
  const resolver = new Resolver({ timeout: TIMEOUT_MS, tries: 2 })
  if (server !== '') resolver.setServers([server])
  return resolver
}

/** Treats a name without such records as an empty list. A failed query is an error. */
function asEmpty(error: NodeJS.ErrnoException): readonly never[] {
  if (error.code === 'ENOTFOUND' || error.code === 'ENODATA') return []
  throw new Error(`the name server did not answer (${error.message}): check this manager's DNS`)
}
