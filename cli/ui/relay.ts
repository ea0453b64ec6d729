/**
 * Relays a browser's connections from a loopback port to a manager. Each connection travels inside
 * a connection of this client, so the browser needs neither the API socket nor trust in the
 * cluster's CA. The relay adds no rights: the manager authenticates every request of the browser.
 */
import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { SwarmError } from '../../lib/errors.ts'
import type { Client } from '../client.ts'

const CONNECTIONS_MAX = 200

export type Relay = { readonly port: number; readonly close: () => void }

/** Opens the port. With port 0, the system chooses a free one. */
export async function startRelay(
  client: Client,
  port: number,
  warn: (line: string) => void,
): Promise<Relay> {
  const browsers = new Set<Socket>()
  let lastProblem = ''
  const server = createServer({ noDelay: true }, async (browser) => {
    browsers.add(browser)
    browser.on('error', () => browser.destroy()).once('close', () => browsers.delete(browser))
    try {
      const { socket, received } = await client.takeOver('/tsswarm/v1/ui/connection', {})
      lastProblem = ''
      // A browser may close a connection at any moment, which is no problem to report.
      await Promise.race([pipeline(browser, socket), pipeline(received, browser)]).catch(
        () => undefined,
      )
      socket.destroy()
    } catch (error) {
      const problem = error instanceof Error ? error.message : String(error)
      // The page reconnects again and again, so each problem is reported only once.
      if (problem !== lastProblem) warn(problem)
      lastProblem = problem
    }
    browser.destroySoon()
  })
  server.maxConnections = CONNECTIONS_MAX
  await once(server.listen(port, '127.0.0.1'), 'listening').catch((cause: unknown) => {
    const code = cause instanceof Error && 'code' in cause ? cause.code : cause
    const message = `port ${port} cannot be opened (${code}): choose another one with --port`
    throw new SwarmError('failed-precondition', message, { cause })
  })
  const address = server.address()
  return {
    port: typeof address === 'object' && address !== null ? address.port : port,
    close: () => {
      server.close()
      for (const browser of browsers) browser.destroy()
    },
  }
}
