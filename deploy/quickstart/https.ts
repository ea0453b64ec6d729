/**
 * Reaches the quickstart's service through its route. The routers listen in the network namespaces
 * of the simulated hosts, so ports 80 and 443 of the real machine stay free.
 */
import { writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { get } from 'node:https'
import { resolve } from 'node:path'
import { text } from 'node:stream/consumers'
import { messageOf } from '../../lib/errors.ts'
import { quote } from '../../lib/shell/quote.ts'
import { type Host, type State, tsswarm, waitFor } from './cluster.ts'

/** The swarm's own CA signs the certificates of names under `.test`. */
export const ROUTE_HOST = 'hello.test'
const TIMEOUT_MS = 60_000

/** Waits until the host's router answers with a valid certificate, and returns the answer. */
export async function fetchRoute(state: State, host: Host): Promise<string> {
  const ca = await waitFor('the root certificate', TIMEOUT_MS, async () => {
    const { exitCode, stdout } = await tsswarm(host, ['cert', 'ca'])
    return exitCode === 0 ? stdout : undefined
  })
  writeFileSync(getCaPath(state), ca)
  let reason = ''
  const ask = (): Promise<string | undefined> =>
    fetchOnce(host, ca).catch((error: unknown) => {
      reason = messageOf(error)
      return undefined
    })
  return waitFor(`https://${ROUTE_HOST}/ on ${host.name}`, TIMEOUT_MS, ask).catch(
    async (error: unknown) => {
      const { stderr } = await tsswarm(host, ['route', 'ls'])
      throw new Error(`${messageOf(error)}: ${stderr.trim() || reason}`)
    },
  )
}

/** Returns a command that sends the same request as `fetchRoute`. */
export function formatCurl(state: State, { address }: Host): string {
  const path = getCaPath(state)
  const hasProxy = Object.keys(process.env).some((name) => /^(?:https|all)_proxy$/i.test(name))
  return [
    // Only root can read the cluster's folder.
    ...(process.env['SUDO_USER'] === undefined ? [] : ['sudo']),
    'curl',
    ...(hasProxy ? ['--noproxy', ROUTE_HOST] : []),
    ...['--cacert', /^[\w./-]+$/.test(path) ? path : quote(path)],
    ...['--resolve', `${ROUTE_HOST}:443:${address}`, `https://${ROUTE_HOST}/`],
  ].join(' ')
}

function getCaPath({ place }: State): string {
  return resolve(place.folder, 'ca.pem')
}

async function fetchOnce({ address }: Host, ca: string): Promise<string> {
  const request = get({
    host: address,
    servername: ROUTE_HOST,
    headers: { host: ROUTE_HOST },
    ca,
    agent: false,
    signal: AbortSignal.timeout(2_000),
  })
  const response = await new Promise<IncomingMessage>((done, fail) =>
    request.on('response', done).on('error', fail),
  )
  const body = await text(response)
  if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}`)
  return body.trim()
}
