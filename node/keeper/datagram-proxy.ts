/**
 * A userland proxy that forwards UDP datagrams from a published port to a task. It handles only
 * what the kernel's NAT rules do not redirect: IPv6 traffic and traffic to 127.0.0.1. It opens one
 * socket to the task per client, so that replies reach the right client. Idle clients expire after
 * the same timeout as in the kernel's connection tracking.
 */
import { createSocket, type Socket } from 'node:dgram'

/**
 * The maximum number of concurrent clients per published UDP port. Datagrams from additional
 * clients are dropped.
 */
const CLIENTS_MAX = 1_024
/** How long the proxy remembers an idle UDP client. Matches nf_conntrack_udp_timeout_stream. */
const IDLE_MS = 120_000

type Target = { readonly host: string; readonly port: number }
type Client = { readonly socket: Socket; readonly timer: NodeJS.Timeout; target: Target }

/**
 * Forwards each UDP datagram that arrives on the socket to the task that the callback `choose`
 * returns. `choose` receives the address of the task chosen last time, and that of the sender.
 * Returns a function that stops forwarding.
 */
export function proxyDatagrams(
  outside: Socket,
  choose: (known: string | undefined, sender: string) => Target | undefined,
): () => void {
  const callers = new Map<string, Client>()

  const forget = (key: string): void => {
    const caller = callers.get(key)
    callers.delete(key)
    clearTimeout(caller?.timer)
    caller?.socket.close()
  }
  const remember = (key: string, target: Target, answer: (message: Buffer) => void): Client => {
    const socket = createSocket('udp4')
    const caller = { socket, target, timer: setTimeout(() => forget(key), IDLE_MS) }
    // Socket errors are ignored, because UDP clients must cope with lost datagrams anyway.
    socket.on('error', ignore)
    socket.on('message', (message, from) => {
      if (from.port !== caller.target.port || from.address !== caller.target.host) return
      caller.timer.refresh()
      answer(message)
    })
    callers.set(key, caller)
    return caller
  }
  outside.on('message', (message, from) => {
    const key = `${from.address} ${from.port}`
    const known = callers.get(key)
    const target = choose(known?.target.host, from.address)
    if (target === undefined || (known === undefined && callers.size >= CLIENTS_MAX)) return
    const caller =
      known ??
      remember(key, target, (answer) => outside.send(answer, from.port, from.address, ignore))
    caller.target = target
    caller.timer.refresh()
    caller.socket.send(message, target.port, target.host, ignore)
  })
  return () => {
    for (const key of [...callers.keys()]) forget(key)
  }
}

function ignore(): void {}
