/**
 * Sends log lines over UDP, so lost lines usually go unnoticed. One failure can be detected: if
 * nothing listens on the port, the server's host answers with ICMP "port unreachable". The whole
 * batch is then resent later.
 */
import { createSocket, type Socket } from 'node:dgram'
import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import type { LogAddress } from '../../../rules/log-target.ts'
import type { Batch, LogSender } from './log-sender.ts'

/**
 * The time to wait for an ICMP "port unreachable" error after a batch has been sent to the log
 * server.
 */
const REFUSAL_MS = 20

export class DatagramSender implements LogSender {
  readonly #address: Extract<LogAddress, { readonly host: string }>
  readonly hasLost = false
  #socket: Socket | undefined
  #refusal: Error | undefined

  constructor(address: Extract<LogAddress, { readonly host: string }>) {
    this.#address = address
  }

  async send({ packets }: Batch): Promise<void> {
    const socket = this.#socket ?? (await this.#open())
    this.#refusal = undefined
    try {
      for (const packet of packets)
        await new Promise<void>((resolve, reject) =>
          socket.send(packet, (error) => (error ? reject(error) : resolve())),
        )
      await delay(REFUSAL_MS)
      if (this.#refusal !== undefined) throw this.#refusal
    } catch (error) {
      this.close()
      throw error
    }
  }

  close(): void {
    this.#socket?.close()
    this.#socket = undefined
  }

  async #open(): Promise<Socket> {
    const { host, port } = this.#address
    const { address, family } = await lookup(host)
    const socket = createSocket(family === 6 ? 'udp6' : 'udp4')
    socket.on('error', (error) => {
      this.#refusal = error
    })
    const connected = once(socket, 'connect')
    socket.connect(port, address)
    try {
      await connected
    } catch (error) {
      socket.close()
      throw error
    }
    this.#socket = socket
    return socket
  }
}
