/** Tests whether a TCP port of another node answers. */

import { once } from 'node:events'
import { connect } from 'node:net'
import { systemCodeOf } from '../../../lib/system-error.ts'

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
