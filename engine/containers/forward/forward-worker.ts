/**
 * Opens TCP connections in a task's network namespace, which the daemon cannot enter (`task-ports.ts`).
 *
 * Usage: `node forward-worker.ts SOCKET`. The worker prints a line when it listens on the unix socket.
 * On each connection, the daemon writes `PORT ADDRESS…`. The worker answers `+` and carries the first
 * address that accepts, or it answers with the error's code and closes.
 */
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { carrySocket } from '../../../lib/io/carried-socket.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'

const CONNECT_MS = 4_000
const CHECK_INTERVAL_MS = 1_000

async function serve(link: Socket): Promise<void> {
  const received = link.iterator({ destroyOnReturn: false })
  const [port, ...addresses] = String((await received.next()).value ?? '').split(' ')
  const socket = await connectAny(addresses, Number(port))
  if (typeof socket === 'string') return void link.end(socket).destroySoon()
  link.write('+')
  // While the task reads nothing, only a write shows that the daemon has closed the link.
  const timer = setInterval(() => link.write(''), CHECK_INTERVAL_MS)
  await carrySocket(socket, link, received)
  clearInterval(timer)
  link.end()
}

async function connectAny(addresses: readonly string[], port: number): Promise<Socket | string> {
  let code = ''
  for (const host of addresses) {
    // A task can listen on an address of another machine. Only its own can be a local address.
    const socket = connect({ host, port, localAddress: host, allowHalfOpen: true, noDelay: true })
    try {
      await once(socket, 'connect', { signal: AbortSignal.timeout(CONNECT_MS) })
      return socket
    } catch (error) {
      socket.destroy()
      code ||= systemCodeOf(error).replace('ABORT_ERR', 'ETIMEDOUT')
    }
  }
  return code
}

createServer({ allowHalfOpen: true }, (link) => {
  const close = (): void => void link.destroy()
  serve(link.on('error', close)).catch(close)
}).listen(process.argv[2], () => process.stdout.write('\n'))
