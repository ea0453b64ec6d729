/** Tests whether a TCP port of another node answers. */

import { once } from 'node:events'
import { connect } from 'node:net'
import { refusal } from '../../../lib/errors.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'
import { MIRROR_PORTS } from '../../../rules/data/mirror.ts'

/** A host that refuses the connection is alive, and only its program is missing. */
export async function knock(
  host: string,
  port: number,
  timeoutMs: number,
): Promise<'open' | 'refused' | 'silent'> {
  const socket = connect({ host, port })
  try {
    await once(socket, 'connect', { signal: AbortSignal.timeout(timeoutMs) })
    return 'open'
  } catch (error) {
    return systemCodeOf(error) === 'ECONNREFUSED' ? 'refused' : 'silent'
  } finally {
    socket.destroy()
  }
}

/** Throws unless this is a port for mirrors, and takes connections. */
export async function requireOpen(host: string, port: number, timeoutMs: number): Promise<void> {
  const { first, last } = MIRROR_PORTS
  if (port >= first && port <= last && (await knock(host, port, timeoutMs)) === 'open') return
  throw refusal(
    `the home cannot reach port ${port} of ${host}: open the TCP ports ${first} to ${last} between the nodes`,
    'failed-precondition',
  )
}
