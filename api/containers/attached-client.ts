/**
 * AttachedClient represents a client that is connected to a process in a container, for example
 * through `docker exec` or `docker attach`. The process's output is sent to the client with
 * backpressure. The client's input goes to the process until the input ends or the user types the
 * detach key sequence.
 */
import { once } from 'node:events'
import type { Duplex } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import type { DetachKeys } from '../../lib/docker/detach-keys.ts'
import { STREAMS } from '../../lib/docker/frames.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { ContainerStream } from '../backend.ts'
import { newRefusal } from './container-messages.ts'
import { frame } from './frame.ts'

/**
 * How often the server checks that a client with a half-closed connection is still connected, in
 * milliseconds.
 */
const CHECK_INTERVAL_MS = 5_000
const NOTHING = new Uint8Array()

export type AttachedClientOptions = {
  readonly isFramed: boolean
  /**
   * Detects the key sequence for detaching from the process. Undefined if the client cannot detach.
   */
  readonly keys: DetachKeys | undefined
}

export class AttachedClient {
  /** This signal is aborted when either side closes the connection. */
  readonly gone: AbortSignal
  /**
   * Resolves when the client has detached or disconnected. The client gets no more output after
   * this.
   */
  readonly left: Promise<void>
  readonly #connection: Duplex
  readonly #options: AttachedClientOptions
  #isDetached = false
  readonly #leave: () => void

  constructor(connection: Duplex, options: AttachedClientOptions) {
    this.#connection = connection
    this.#options = options
    const gone = new AbortController()
    this.gone = gone.signal
    const left = Promise.withResolvers<void>()
    this.left = left.promise
    this.#leave = left.resolve
    gone.signal.addEventListener('abort', () => left.resolve(), { once: true })
    if (connection.destroyed) gone.abort()
    else connection.once('close', () => gone.abort())
  }

  get isDetached(): boolean {
    return this.#isDetached
  }

  /**
   * Closes the stream to the container when the client disconnects without having detached. Closing
   * the stream ends the process that the client is connected to. After a detach, that process keeps
   * running.
   */
  closeOnDisconnect(stream: ContainerStream): void {
    const onGone = (): void => {
      if (!this.#isDetached) stream.close()
    }
    if (this.gone.aborted) onGone()
    else this.gone.addEventListener('abort', onGone, { once: true })
  }

  /**
   * Sends output of the process to the client. Waits until the client can accept more output or has
   * disconnected.
   */
  async writeOutput(kind: 'stdout' | 'stderr', data: Uint8Array): Promise<void> {
    await this.showFormatted(this.#options.isFramed ? frame(STREAMS[kind], data) : data)
  }

  /** Like `writeOutput`, but sends the bytes as they are, without adding a stream header. */
  async showFormatted(bytes: Uint8Array): Promise<void> {
    if (this.gone.aborted || this.#isDetached) return
    if (this.#connection.write(bytes)) return
    await once(this.#connection, 'drain', { signal: this.gone }).catch(() => undefined)
  }

  /**
   * Forwards the client's input to the process. Returns when the client detaches or disconnects.
   */
  async forwardInput(stream: ContainerStream): Promise<void> {
    try {
      for await (const piece of this.#connection.iterator({ destroyOnReturn: false })) {
        const { data, isDetached } = this.#options.keys?.pass(piece) ?? {
          data: piece,
          isDetached: false,
        }
        if (data.length > 0)
          await stream.send({ body: { kind: 'input', input: { data, end: false } } })
        if (!isDetached) continue
        await stream.send({ body: { kind: 'detach', detach: {} } })
        this.#isDetached = true
        this.#leave()
        return
      }
      // The client's input has ended. If the client is still connected, it half-closed the
      // connection on purpose, so close the process's stdin. If the connection was lost, leave
      // stdin open.
      if (await this.#isConnected())
        await stream.send({ body: { kind: 'input', input: { data: NOTHING, end: true } } })
    } catch {
      // The connection to the client or the container was lost. Ignore the error, because the code
      // that reads the container's output detects the loss too.
    }
    while (await this.#isConnected())
      await delay(CHECK_INTERVAL_MS, undefined, { ref: false, signal: this.gone }).catch(
        () => undefined,
      )
  }

  /**
   * Returns true if a client that has stopped sending is still connected. An empty write finds this
   * out. On a Unix socket, the write fails as soon as the client is gone. On TCP, it fails only
   * after keepalive (enabled in `server/takeover.ts`) has detected the dead client.
   */
  async #isConnected(): Promise<boolean> {
    if (this.gone.aborted || this.#connection.writableEnded) return false
    return new Promise((resolve) => {
      this.#connection.write(NOTHING, (error) => resolve(error === null || error === undefined))
    })
  }
}

/**
 * Relays messages between the client and the process until the process exits, and returns the exit
 * code. If there is no exit code, throws an error that explains why.
 */
export async function follow(
  stream: ContainerStream,
  {
    client,
    onStarted,
  }: {
    readonly client: AttachedClient | undefined
    readonly onStarted: (pid: number) => void
  },
): Promise<number> {
  for await (const { body } of stream) {
    if (body?.kind === 'exit') return body.exit.exitCode
    if (body?.kind === 'refusal') throw newRefusal(body.refusal)
    if (body?.kind === 'output') await client?.writeOutput(body.output.kind, body.output.data)
    if (body?.kind === 'started') {
      onStarted(body.started.pid)
      void client?.forwardInput(stream)
    }
  }
  throw new SwarmError('unavailable', 'the connection to the node was lost')
}
