/**
 * Carries connections to a host's API socket over the input and output of one `ssh`. The Node.js of
 * the host's tsswarm runs the other end, so every release can serve it. Each connection is a stream
 * of HTTP/2, which has flow control and can be closed in one direction.
 */
import type { ChildProcessWithoutNullStreams } from 'node:child_process'
import { connect } from 'node:http2'
import { type Duplex, PassThrough } from 'node:stream'
import { joinStreams } from '../../lib/io/duplex.ts'
import { quote } from '../../lib/shell/quote.ts'
import { encodeScript, FIND_INSTALLED_NODE } from './script.ts'

/** Opens a connection. */
export type Relay = () => Duplex

/** The start-up files of a login shell may print anything before this. */
const READY = 'tsswarm-relay\n'
const WINDOW_BYTES = 2 ** 21
const PROGRAM = `
const server = require('http2').createServer({ settings: { initialWindowSize: ${WINDOW_BYTES} } })
server.on('session', (session) => session.setLocalWindowSize(${WINDOW_BYTES}))
server.on('stream', (stream) => {
  const socket = require('net').connect(process.argv[1])
  stream.respond()
  stream.on('error', () => {}).on('close', () => socket.destroy()).pipe(socket).pipe(stream)
  socket.on('error', () => {}).on('close', () => stream.end().resume())
})
process.stdin.on('end', process.exit).once('readable', () =>
  server.emit('connection', require('stream').Duplex.from({ readable: process.stdin, writable: process.stdout })))
process.stdout.write(${JSON.stringify(READY)})`

/** `ssh` must run `READER`. If the host cannot start the relay, `ssh` exits instead. */
export function openRelay(
  { stdin, stdout }: ChildProcessWithoutNullStreams,
  socketPath: string,
  onOpen: (relay: Relay) => void,
): void {
  // The exit of `ssh` reports each failure.
  const ignore = (): void => undefined
  const script = `${FIND_INSTALLED_NODE}\nexec "$node" -e ${quote(PROGRAM)} ${quote(socketPath)}`
  stdin.on('error', ignore).write(encodeScript(script))
  let last = ''
  stdout.on('data', function greet(data: Buffer) {
    last = (last + data.toString('latin1')).slice(-READY.length)
    if (last !== READY) return
    // Node.js fails an assertion if such a connection ends during a write, so it is destroyed instead.
    const readable = stdout.off('data', greet).pipe(new PassThrough(), { end: false })
    const link = joinStreams(readable, stdin)
    stdout.on('close', () => link.destroy())
    const session = connect('http://relay', {
      createConnection: () => link,
      settings: { initialWindowSize: WINDOW_BYTES },
    })
    session.on('error', ignore).once('connect', () => session.setLocalWindowSize(WINDOW_BYTES))
    onOpen(() => session.request({ ':method': 'POST' }).on('error', ignore))
  })
}
