/**
 * Relays a browser's connections from a loopback port to a manager. Each one is tunnelled through
 * one of the CLI's API connections, so the browser needs no access to the API socket and does not
 * have to trust the cluster's CA. The relay grants no privileges: the manager authenticates every
 * browser request.
 */
import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import type { Client } from '../client.ts'

const CONNECTIONS_MAX = 200

export type Relay = { readonly port: number; readonly close: () => void }

/** Starts the relay on the given local port. With port 0, the system chooses a free one. */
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
      // Errors are ignored, because a browser may close its connection at any moment.
      await Promise.race([pipeline(browser, socket), pipeline(received, browser)]).catch(
        () => undefined,
      )
      socket.destroy()
    } catch (error) {
      const problem = messageOf(error)
      // Print an error only once, although each reconnect of the dashboard repeats it.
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
