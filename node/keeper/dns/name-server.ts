/**
 * The DNS resolver for this node's tasks. It serves UDP and TCP on one address and port, and
 * identifies a task by the query's source address. Names in the task's networks are answered from a
 * table (`engine/network/dns/name-answer.ts`). Other names are forwarded to external name servers
 * if the task is allowed external access. Queries from unknown addresses are dropped.
 */
import { createSocket, type Socket as UdpSocket } from 'node:dgram'
import { once } from 'node:events'
import { createServer, type Server, type Socket } from 'node:net'
import { answerName, type Names } from '../../../engine/network/dns/name-answer.ts'
import type { DnsClient } from '../../../engine/network/dns/name-table.ts'
import type { Random } from '../../../lib/random.ts'
import type { Transport } from './exchange.ts'
import type { Forwarder } from './forwarder.ts'
import {
  encodeAnswer,
  QUERY_BYTES_MAX,
  type Query,
  RCODES,
  type Rcode,
  readQuery,
  splitMessages,
  TCP_BYTES_MAX,
  withLength,
} from './packet.ts'

const CONNECTIONS_MAX = 512
const CONNECTIONS_PER_CLIENT_MAX = 32
const IDLE_MS = 10_000
/**
 * The maximum number of outstanding queries per TCP connection. A client that sends more without
 * reading the answers is disconnected.
 */
const UNANSWERED_MAX = 32
const UNREAD_BYTES_MAX = 4 * TCP_BYTES_MAX
/** The maximum number of attempts to find a port that is free for both UDP and TCP. */
const BIND_ATTEMPTS = 20

export type NameServerOptions = {
  readonly random: Random
  readonly forwarder: Forwarder
  /**
   * Returns the IP addresses of the name servers that the node itself uses. They resolve external
   * names.
   */
  readonly nodeServers: () => readonly string[]
}

export class NameServer {
  readonly #options: NameServerOptions
  readonly #connections: Map<string, number> = new Map()
  #names: Names

  constructor(names: Names, options: NameServerOptions) {
    this.#names = names
    this.#options = options
  }

  setNames(names: Names): void {
    this.#names = names
  }

  /**
   * Listens for UDP and TCP on one port, and returns it. Uses `port` if it is nonzero and free.
   * Otherwise the kernel picks a port.
   */
  async listen(address: string, port: number): Promise<number> {
    for (let attempt = 0; ; attempt++) {
      try {
        return await this.#listenOn(address, attempt === 0 ? port : 0)
      } catch (error) {
        if (attempt === BIND_ATTEMPTS) throw error
      }
    }
  }

  async #listenOn(address: string, port: number): Promise<number> {
    const udp = await this.#bindUdp(address, port)
    try {
      await this.#listenTcp(address, udp.address().port)
      return udp.address().port
    } catch (error) {
      udp.close()
      throw error
    }
  }

  async #bindUdp(address: string, port: number): Promise<UdpSocket> {
    const socket = createSocket('udp4')
    socket.on('message', (message, from) => {
      void this.#answer(message, { address: from.address, transport: 'udp' }).then((answer) => {
        if (answer === undefined || socket.getSendQueueSize() > UNREAD_BYTES_MAX) return
        socket.send(answer, from.port, from.address, ignore)
      })
    })
    await once(socket.bind({ address, port, exclusive: true }), 'listening')
    return socket.on('error', ignore)
  }

  async #listenTcp(address: string, port: number): Promise<Server> {
    const server = createServer((socket) => this.#accept(socket))
    server.maxConnections = CONNECTIONS_MAX
    await once(server.listen({ host: address, port, exclusive: true }), 'listening')
    return server.on('error', ignore)
  }

  #accept(socket: Socket): void {
    const address = socket.remoteAddress ?? ''
    const count = this.#connections.get(address) ?? 0
    socket.on('error', ignore)
    if (count >= CONNECTIONS_PER_CLIENT_MAX || !this.#names.askers.has(address)) {
      socket.destroy()
      return
    }
    this.#connections.set(address, count + 1)
    socket.on('close', () => this.#forget(address))
    socket.setTimeout(IDLE_MS, () => socket.destroy())
    let received: Buffer = Buffer.alloc(0)
    let unanswered = 0
    socket.on('data', (bytes: Buffer) => {
      const { messages, rest } = splitMessages(Buffer.concat([received, bytes]))
      received = rest
      unanswered += messages.length
      if (
        unanswered > UNANSWERED_MAX ||
        rest.length > QUERY_BYTES_MAX ||
        socket.writableLength > UNREAD_BYTES_MAX
      ) {
        socket.destroy()
        return
      }
      for (const message of messages) {
        void this.#answer(message, { address, transport: 'tcp' }).then((answer) => {
          unanswered--
          if (answer === undefined) socket.destroy()
          else if (socket.writable) socket.write(withLength(answer))
        })
      }
    })
  }

  #forget(address: string): void {
    const count = (this.#connections.get(address) ?? 1) - 1
    if (count > 0) this.#connections.set(address, count)
    else this.#connections.delete(address)
  }

  /**
   * Returns the answer to a query. Returns undefined if the client is unknown or the query is
   * invalid.
   */
  async #answer(
    message: Buffer,
    from: { readonly address: string; readonly transport: Transport },
  ): Promise<Buffer | undefined> {
    const asker = this.#names.askers.get(from.address)
    const query = asker === undefined ? undefined : readQuery(message)
    if (asker === undefined || query === undefined) return undefined
    const sizeBytesMax = from.transport === 'udp' ? query.udpBytes : TCP_BYTES_MAX
    const refuse = (rcode: Rcode): Buffer =>
      encodeAnswer(query, rcode, { records: [], sizeBytesMax })
    const answer = answerName(this.#names, asker, query.question, this.#options.random)
    switch (answer.kind) {
      case 'records':
        return encodeAnswer(query, RCODES.ok, { records: answer.records, sizeBytesMax })
      case 'nxdomain':
        return refuse(RCODES.nxdomain)
      case 'refused':
        return refuse(RCODES.refused)
      case 'forward':
        return (await this.#forward(query, asker, from.transport)) ?? refuse(RCODES.failed)
      default:
        return answer satisfies never
    }
  }

  #forward(query: Query, asker: DnsClient, transport: Transport): Promise<Buffer | undefined> {
    const { forwarder, nodeServers } = this.#options
    const isOfHost = asker.nameServers.length === 0
    const servers = isOfHost ? nodeServers() : asker.nameServers
    return forwarder.forward(query.bytes, { asker: asker.address, servers, isOfHost, transport })
  }
}

/** Ignores an error on a single packet or connection, because the client will retry its query. */
function ignore(): void {}
