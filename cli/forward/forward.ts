/**
 * Listens on a loopback port, and carries each connection to a task of a service (docs/forward.md).
 * Each has its own request to the daemon, so the failure of one does not touch the others.
 */
import { once } from 'node:events'
import { createServer, type Server, type Socket } from 'node:net'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { isCode, messageOf, SwarmError } from '../../lib/errors.ts'
import { carrySocket, resetSocket } from '../../lib/io/carried-socket.ts'
import { PORT_MAX } from '../../lib/port.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { type Client, toRequest } from '../client.ts'
import type { Invocation } from '../command.ts'
import { usageError } from '../usage-error.ts'

const KEY = 'POST /services/:id/forward'
const LOOPBACK = '127.0.0.1'
/** This is above the node's limit, whose refusal has a message. */
const CONNECTIONS_MAX = 200
const PATIENCE_MS = 1_000
const SILENCE_MS = 5_000
const NO_ANSWER =
  'a connection waits for the manager or the node: if a host has failed, start this command again'

type Target = { readonly id: string; readonly port: number }
type Carrying = {
  readonly target: Target
  readonly signal: AbortSignal
  readonly onSlow: () => void
}

/** Forwards connections until a signal arrives, or until the daemon refuses the credentials. */
export async function forward({ args, flags, world, client }: Invocation): Promise<void> {
  const [id = '', ports = ''] = args
  const { local, port } = parsePorts(ports)
  const target = { id, port }
  const slow = setTimeout(() => world.warn(`Waiting for a task of ${id}...`), PATIENCE_MS)
  const found = await client.ask(KEY, target).finally(() => clearTimeout(slow))
  exposeCollector()
  const stopped = Promise.withResolvers<void>()
  const leaving = new AbortController()
  const sockets = new Set<Socket>()
  let lastProblem = ''
  const warn = (problem: string): void => {
    // A client that keeps trying would repeat the same line.
    if (problem !== lastProblem) world.warn(`WARNING: ${problem}`)
    lastProblem = problem
  }
  const server = createServer({ allowHalfOpen: true, noDelay: true }, async (socket) => {
    sockets.add(socket.on('error', () => undefined).once('close', () => sockets.delete(socket)))
    try {
      await carry(socket, client, { target, signal: leaving.signal, onSlow: () => warn(NO_ANSWER) })
      lastProblem = ''
    } catch (error) {
      resetSocket(socket)
      if (leaving.signal.aborted) return
      if (isCode(error, 'unauthenticated')) return stopped.reject(error)
      warn(messageOf(error))
    }
  })
  const LocalPort = await listen(server, local, target)
  const release = world.onSignal((name) => {
    if (['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT'].includes(name)) stopped.resolve()
  })
  if (flags.has('json'))
    world.print(JSON.stringify({ LocalAddress: LOOPBACK, LocalPort, Port: port, ...found }))
  else {
    world.print(`${LOOPBACK}:${LocalPort} leads to port ${port} of ${found.Task} on ${found.Node}`)
    world.warn(
      'Every user of this computer can connect, as if from inside the task. Ctrl-C ends it.',
    )
  }
  await stopped.promise.finally(() => {
    release()
    leaving.abort()
    server.close()
    for (const socket of sockets) resetSocket(socket)
  })
}

async function carry(
  socket: Socket,
  client: Client,
  { target, signal, onSlow }: Carrying,
): Promise<void> {
  const { path, query } = toRequest(KEY, target)
  const slow = setTimeout(onSlow, SILENCE_MS)
  // A signal of its own keeps the listeners of many connections off the command's signal.
  const link = await client
    .takeOver(path, { query, signal: AbortSignal.any([signal]) })
    .finally(() => clearTimeout(slow))
  const ending = await carrySocket(socket, link.socket, link.received)
  // After a clean end, the daemon closes the link when the task has got the last bytes.
  if (ending !== 'closed') link.socket.destroy()
  if (ending === 'lost')
    throw new Error(
      'a connection was cut, because its task has ended, a node is out of reach, or the token has changed: connect again',
    )
}

function parsePorts(text: string): { readonly local: number; readonly port: number } {
  const [, first, second = '0'] = /^(?:(\d{1,5}):)?(\d{1,5})$/.exec(text) ?? []
  const [local, port] = [Number(first ?? second), Number(second)]
  if (port > 0 && Math.max(local, port) <= PORT_MAX) return { local, port }
  throw usageError(
    `invalid port "${text}": use a TCP port from 1 to ${PORT_MAX} such as 5432, or LOCAL:PORT such as 15432:5432`,
  )
}

async function listen(server: Server, local: number, { id, port }: Target): Promise<number> {
  server.maxConnections = CONNECTIONS_MAX
  await once(server.listen(local, LOOPBACK), 'listening').catch((cause: unknown) => {
    const code = systemCodeOf(cause)
    const reason = code === 'EADDRINUSE' ? 'is in use' : `cannot be opened by this user (${code})`
    const message = `local port ${local} ${reason}: name another one as LOCAL:${port}, or take a free one with "tsswarm service forward ${id} 0:${port}"`
    throw new SwarmError('failed-precondition', message, { cause })
  })
  const address = server.address()
  return typeof address === 'object' && address !== null ? address.port : local
}

/** Lets `lib/io/buffer-garbage.ts` free the buffers of a large transfer. */
function exposeCollector(): void {
  setFlagsFromString('--expose-gc')
  globalThis.gc ??= runInNewContext('gc')
}
