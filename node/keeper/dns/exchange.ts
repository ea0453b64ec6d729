/**
 * Sends a DNS query to several name servers in turn until one answers successfully. The next server
 * is tried as soon as the previous one fails or is slow to answer. Each request uses its own local
 * port, which accepts packets only from that server. Messages that do not match the query are
 * ignored (`packet.ts`).
 */
import { createSocket } from 'node:dgram'
import { connect } from 'node:net'
import { isAnswerTo, isFailure, splitMessages, withLength } from './packet.ts'

/**
 * The maximum number of attempts per DNS query. More would exceed the 5 s timeout that DNS clients
 * use.
 */
const ATTEMPTS_MAX = 3
const RETRY_AFTER_MS = 1_500

export type Transport = 'udp' | 'tcp'

export type ExchangeOptions = {
  readonly transport: Transport
  /** The destination port on every name server. */
  readonly port: number
  /** Called with the address of a name server that timed out. */
  readonly onSilence: (server: string) => void
  /** Ends the exchange without an answer. */
  readonly signal: AbortSignal
}

/**
 * Called once when a request to one name server ends, with the server's answer or undefined if
 * there was none.
 */
type OnEnd = (answer: Buffer | undefined) => void
type Close = () => void

/**
 * Returns the first successful answer. Failing that, returns a server's error response, or
 * undefined if no server answered. `servers` are IP addresses.
 */
export function exchange(
  query: Buffer,
  servers: readonly string[],
  options: ExchangeOptions,
): Promise<Buffer | undefined> {
  const ask = options.transport === 'udp' ? askOverUdp : askOverTcp
  return new Promise((resolve) => {
    const asked: Close[] = []
    // The query is sent up to `ATTEMPTS_MAX` times, because packets can be lost. Each attempt goes
    // to the next server. If there are too few servers, the attempts start over with the first one.
    let waiting = [...servers, ...servers, ...servers].slice(0, ATTEMPTS_MAX)
    let failure: Buffer | undefined
    let timer: NodeJS.Timeout | undefined

    const end = (answer: Buffer | undefined): void => {
      clearTimeout(timer)
      for (const close of asked) close()
      resolve(answer)
    }
    const askNext = (): void => {
      clearTimeout(timer)
      const [server, ...others] = waiting
      if (server === undefined) {
        end(failure)
        return
      }
      waiting = others
      timer = setTimeout(() => {
        options.onSilence(server)
        askNext()
      }, RETRY_AFTER_MS)
      asked.push(
        ask(query, { server, port: options.port }, (answer) => {
          if (answer === undefined || isFailure(answer)) {
            failure ??= answer
            waiting = waiting.filter((each) => each !== server)
            askNext()
          } else end(answer)
        }),
      )
    }
    options.signal.addEventListener('abort', () => end(undefined))
    askNext()
  })
}

type Destination = { readonly server: string; readonly port: number }

function askOverUdp(query: Buffer, { server, port }: Destination, onEnd: OnEnd): Close {
  const socket = createSocket(server.includes(':') ? 'udp6' : 'udp4')
  let isOpen = true
  const close = (): void => {
    if (isOpen) socket.close()
    isOpen = false
  }
  const end = (answer: Buffer | undefined): void => {
    if (!isOpen) return
    close()
    onEnd(answer)
  }
  socket.on('error', () => end(undefined))
  socket.on('message', (message) => {
    if (isAnswerTo(query, message)) end(message)
  })
  socket.on('connect', () => {
    if (isOpen) socket.send(query)
  })
  // Wait for the `connect` event instead of passing a callback, because Node.js calls the callback
  // even on failure. If there is no route to the name server, the socket emits `error`.
  socket.connect(port, server)
  return close
}

function askOverTcp(query: Buffer, { server, port }: Destination, onEnd: OnEnd): Close {
  const socket = connect({ host: server, port })
  let received = Buffer.alloc(0)
  let isOpen = true
  const close = (): void => {
    isOpen = false
    socket.destroy()
  }
  const end = (answer: Buffer | undefined): void => {
    if (!isOpen) return
    close()
    onEnd(answer)
  }
  socket.on('error', () => end(undefined))
  socket.on('close', () => end(undefined))
  socket.on('data', (bytes: Buffer) => {
    received = Buffer.concat([received, bytes])
    const [message] = splitMessages(received).messages
    if (message !== undefined) end(isAnswerTo(query, message) ? message : undefined)
  })
  socket.write(withLength(query))
  return close
}
