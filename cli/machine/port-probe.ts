/**
 * Tries the paths between hosts that `port-checks.ts` lists. A small program runs on all hosts at
 * once, with the Node.js of the release. A datagram is reported by its receiver, so each direction
 * is tested on its own.
 */
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { SwarmError } from '../../lib/errors.ts'
import { quote } from '../../lib/shell/quote.ts'
import type { Login } from './login.ts'
import type { Path, Peer } from './port-checks.ts'

/** How long the paths are tried after all hosts listen. */
const SILENCE_MS = 5_000

/** Prints `listening`, and the number of each path that works. It ends with its input. */
const PROGRAM = `
const net = require('net'), dgram = require('dgram')
const { ports, paths } = JSON.parse(process.argv[1])
process.stdin.on('end', () => process.exit()).resume()
const fail = (error) => { console.error(error.message); process.exit(1) }
const listen = (port) => new Promise((done) => port.endsWith('/tcp')
  ? net.createServer((peer) => peer.destroy()).on('error', fail).listen(parseInt(port), '0.0.0.0', done)
  : dgram.createSocket('udp4').on('error', fail).bind(parseInt(port), done)
      .on('message', (data) => /^path \\d+$/.test(data) && console.log(String(data))))
Promise.all(ports.map(listen)).then(() => console.log('listening'))
const sender = dgram.createSocket('udp4')
for (const { id, ip, port } of paths) {
  const timer = setInterval(() => {
    if (port.endsWith('/udp')) return sender.send('path ' + id, parseInt(port), ip, () => {})
    const socket = net.connect(parseInt(port), ip, () => {
      clearInterval(timer)
      console.log('path ' + id)
      socket.destroy()
    })
    socket.on('error', () => {}).setTimeout(2000, () => socket.destroy())
  }, 250)
}`

export type Prober = {
  readonly peer: Peer
  readonly login: Login
  /** Shell code that sets `$node` to the path of Node.js. */
  readonly findNode: string
}

/** Returns the paths that do not work. */
export async function findBlockedPaths(
  probers: readonly Prober[],
  paths: readonly Path[],
): Promise<readonly Path[]> {
  const untried = new Set(paths.keys())
  const over = Promise.withResolvers<void>()
  let starting = probers.length
  let timer: NodeJS.Timeout | undefined
  const running = probers.map(({ peer, login, findNode }) => {
    const job = {
      ports: [
        ...new Set(paths.filter(({ to }) => to === peer && to.isNew).map(({ port }) => port)),
      ],
      paths: paths.flatMap(({ from, to, port }, id) =>
        from === peer ? [{ id, ip: to.ip, port }] : [],
      ),
    }
    const child = login.start(
      `${findNode}\nexec "$node" -e ${quote(PROGRAM)} ${quote(JSON.stringify(job))}`,
    )
    let said = ''
    child.stderr.on('data', (data) => {
      said += data
    })
    createInterface(child.stdout).on('line', (line) => {
      if (line === 'listening' && --starting === 0) timer = setTimeout(over.resolve, SILENCE_MS)
      if (line.startsWith('path ')) untried.delete(Number(line.slice('path '.length)))
      if (untried.size === 0) over.resolve()
    })
    const closed = once(child, 'close').then(() => {
      const message = `${peer.name}: the test of the ports failed: ${said.trim()}`
      over.reject(new SwarmError('unavailable', message))
    })
    return { child, closed }
  })
  try {
    await over.promise
  } finally {
    for (const { child } of running) child.stdin.end()
    // The daemons need the ports next.
    await Promise.all(running.map(({ closed }) => closed))
    clearTimeout(timer)
  }
  return paths.filter((_, id) => untried.has(id))
}
