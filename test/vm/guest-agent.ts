/**
 * Runs programs in a virtual machine through QEMU's guest agent. The agent listens on a virtual
 * serial port, so it works whatever a test does to the machine's network and firewall.
 */
import { connect, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { setTimeout as delay } from 'node:timers/promises'
import { at, flagAt, type Json, type JsonObject, numberAt, textAt } from '../../lib/json/json.ts'
import type { CommandResult } from '../../node/keeper/protocol.ts'

const PING_MS = 1_000
/** The pause between two questions about a running program grows to this limit. */
const POLL_MS_MAX = 1_000

export class GuestAgent {
  readonly #socket: Socket
  readonly #waiting: Map<number, PromiseWithResolvers<Json>> = new Map()
  #nextId = 1
  #lastCall: Promise<unknown> = Promise.resolve()

  /** `path` is the socket at which QEMU serves the serial port. */
  constructor(path: string) {
    this.#socket = connect(path)
    this.#socket.on('close', () => {
      for (const { reject } of this.#waiting.values()) reject(new Error('the machine has stopped'))
    })
    createInterface(this.#socket)
      .on('line', (line) => this.#receive(JSON.parse(line)))
      // The `close` event above reports the error.
      .on('error', () => undefined)
  }

  /** Whether the agent answers now. It does not while the machine boots. */
  answers(): Promise<boolean> {
    return Promise.race([this.#call('guest-ping', {}).then(() => true), delay(PING_MS, false)])
  }

  async run([path = '', ...arg]: readonly string[], input = ''): Promise<CommandResult> {
    const stdin = input === '' ? {} : { 'input-data': Buffer.from(input).toString('base64') }
    const started = await this.#callInTurn('guest-exec', {
      path,
      arg,
      'capture-output': true,
      ...stdin,
    })
    for (let pauseMs = 20; ; pauseMs = Math.min(1.5 * pauseMs, POLL_MS_MAX)) {
      await delay(pauseMs)
      const status = await this.#callInTurn('guest-exec-status', { pid: numberAt(started, 'pid') })
      if (!flagAt(status, 'exited')) continue
      const signal = numberAt(status, 'signal')
      const decode = (name: string): string =>
        Buffer.from(textAt(status, name), 'base64').toString()
      return {
        exitCode: signal === 0 ? numberAt(status, 'exitcode') : 128 + signal,
        stdout: decode('out-data'),
        stderr: decode('err-data'),
      }
    }
  }

  /** The agent can miss a request that arrives right after another one, so calls take turns. */
  #callInTurn(execute: string, args: JsonObject): Promise<Json> {
    const call = this.#lastCall.then(() => this.#call(execute, args))
    this.#lastCall = call.catch(() => undefined)
    return call
  }

  #call(execute: string, args: JsonObject): Promise<Json> {
    if (this.#socket.destroyed) return Promise.reject(new Error('the machine has stopped'))
    const [id, reply] = [this.#nextId++, Promise.withResolvers<Json>()]
    this.#waiting.set(id, reply)
    this.#socket.write(`${JSON.stringify({ execute, arguments: args, id })}\n`)
    return reply.promise
  }

  #receive(message: Json): void {
    const id = numberAt(message, 'id')
    const error = textAt(message, 'error', 'desc')
    if (error === '') this.#waiting.get(id)?.resolve(at(message, 'return'))
    else this.#waiting.get(id)?.reject(new Error(error))
    this.#waiting.delete(id)
  }
}
