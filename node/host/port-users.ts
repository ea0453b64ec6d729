/**
 * Finds out which program on this host is using a port that a service needs, so that the user can
 * stop it or pick another port. It runs `ss` from iproute2, which lists the process behind each
 * socket.
 */

import { once } from 'node:events'
import { readlink } from 'node:fs/promises'
import { createServer } from 'node:net'
import type { PublishedPort } from '../../engine/network/published.ts'
import { SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import type { ClosedPort } from '../../proto/gen/objects.ts'
import { newFacts } from '../../rules/reasons/codes.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'

type Port = Pick<PublishedPort, 'protocol' | 'publishedPort'>

type Socket = {
  /** Such as `tcp 8080`. */
  readonly port: string
  readonly user: string
  readonly pid: number | undefined
  readonly isBound: boolean
}

export type FailedPort = { readonly port: Port; readonly error: SwarmError }

/**
 * The states that `ss` shows for listening TCP sockets and unconnected UDP sockets. Sockets in
 * other states belong to individual connections.
 */
const BOUND = ['LISTEN', 'UNCONN']

/**
 * Returns the ports that could not be opened, each with a reason. If another program is using a
 * port, the reason names that program when possible.
 */
export async function describeClosedPorts(
  keeper: Pick<KeeperClient, 'run'>,
  failed: readonly FailedPort[],
): Promise<readonly ClosedPort[]> {
  const taken = failed.filter(({ error }) => error.code === 'already-exists')
  const users = await findUsers(
    keeper,
    taken.map(({ port }) => port),
  )
  return failed.map(({ port: { protocol, publishedPort }, error }) => {
    const user = users.get(`${protocol} ${publishedPort}`) ?? 'another program'
    const reason = error.code === 'already-exists' ? `${user} uses it` : error.message
    return { protocol, publishedPort, reason }
  })
}

/**
 * Adds a reason code to the error about a task's port, and the name of the program that uses the
 * port. Other errors are returned unchanged.
 */
export async function withPortUser(
  keeper: Pick<KeeperClient, 'run'>,
  error: unknown,
  ports: readonly Port[],
): Promise<unknown> {
  if (!(error instanceof SwarmError)) return error
  const port = ports.find(({ protocol, publishedPort }) =>
    error.message.startsWith(`port ${publishedPort}/${protocol} `),
  )
  if (port === undefined) return error
  const { code, retriable } = error
  const [user] = code === 'already-exists' ? (await findUsers(keeper, [port])).values() : []
  const message = user === undefined ? error.message : `${error.message}: ${user} uses it`
  const facts = newFacts('closed-port', `${port.publishedPort}/${port.protocol}`)
  return new SwarmError(code, message, { cause: error, retriable, facts })
}

/**
 * Throws if a program of the host listens on one of the ports. The keeper and containers do not count,
 * because they may hold the port for a task that is about to stop.
 */
export async function checkUnused(
  keeper: Pick<KeeperClient, 'run' | 'pid'>,
  ports: readonly Port[],
): Promise<void> {
  const fixed = ports.filter(({ publishedPort }) => publishedPort > 0)
  for (const { port, pid, isBound } of await listSockets(keeper, fixed)) {
    const taken = fixed.find((each) => `${each.protocol} ${each.publishedPort}` === port)
    if (taken === undefined || !isBound || pid === (await keeper.pid())) continue
    if (pid === undefined || (await readPidNamespace(pid)) === (await readPidNamespace('self')))
      throw new SwarmError(
        'already-exists',
        `port ${taken.publishedPort}/${taken.protocol} is in use on this node`,
      )
  }
}

/** Returns undefined if the process has ended. */
function readPidNamespace(pid: number | 'self'): Promise<string | undefined> {
  return readlink(`/proc/${pid}/ns/pid`).catch(() => undefined)
}

/** Returns the program that listens on a TCP port, or undefined if the port is free. */
export async function findListener(
  keeper: Pick<KeeperClient, 'run'>,
  publishedPort: number,
): Promise<string | undefined> {
  const server = createServer().listen(publishedPort)
  try {
    await once(server, 'listening')
    server.close()
    return undefined
  } catch (error) {
    if (systemCodeOf(error) !== 'EADDRINUSE') throw error
    const [user] = (await findUsers(keeper, [{ protocol: 'tcp', publishedPort }])).values()
    return user ?? 'another program'
  }
}

/**
 * Returns the program using each port, keyed by protocol and port number, such as `tcp 8080`. Ports
 * whose program is unknown are omitted.
 */
async function findUsers(
  keeper: Pick<KeeperClient, 'run'>,
  ports: readonly Port[],
): Promise<ReadonlyMap<string, string>> {
  const sockets = await listSockets(keeper, ports)
  const bound = sockets.filter(({ isBound }) => isBound)
  const others = sockets.filter(({ isBound }) => !isBound)
  // If several sockets use the same port, report the program with the listening socket. A Map keeps
  // the last value for each key, so the listening sockets must come last.
  return new Map([...bound, ...others].toReversed().map(({ port, user }) => [port, user]))
}

async function listSockets(
  keeper: Pick<KeeperClient, 'run'>,
  ports: readonly Port[],
): Promise<readonly Socket[]> {
  if (ports.length === 0) return []
  const filter = ports.map(({ publishedPort }) => `sport = :${publishedPort}`).join(' or ')
  const { stdout } = await keeper.run(['ss', '-Hantup', `( ${filter} )`]).catch((error) => {
    // If `ss` is not installed or the helper process that runs it is unreachable, report the port
    // without naming the program.
    if (!(error instanceof SwarmError)) throw error
    return { stdout: '' }
  })
  return stdout.split('\n').flatMap((line) => parseSocket(line) ?? [])
}

/** Parses a line such as `tcp LISTEN 0 9 *:80 *:* users:(("nginx",pid=7,fd=3))`. */
function parseSocket(line: string): Socket | undefined {
  const [protocol = '', state = '', , , local = ''] = line.split(/\s+/)
  const isBound = BOUND.includes(state)
  const [, name = '', pid] = /users:\(\("(.*?)",pid=(\d+)/.exec(line) ?? []
  // Skip closed connections, such as those in TIME-WAIT. They have no process and do not occupy the
  // port.
  if (pid === undefined && !isBound) return undefined
  const program = `${name.replace(/[^\x20-\x7e]/g, '?')} (pid ${pid})`
  return {
    port: `${protocol} ${local.slice(local.lastIndexOf(':') + 1)}`,
    user: pid === undefined ? 'the kernel itself, such as WireGuard or NFS,' : program,
    pid: pid === undefined ? undefined : Number(pid),
    isBound,
  }
}
