/**
 * The daemon's connection to its helper process, the keeper. A broken connection is re-established
 * within a second. If no keeper responds, the daemon starts a new one. The daemon also replaces a
 * keeper that has a different protocol version. Containers, processes and ports survive the
 * replacement.
 *
 * Requests wait until there is a connection. They wait without a limit for a keeper that is still
 * starting. They fail with `unavailable` if no keeper stays alive, or if the connection breaks
 * while they are in flight. They can be retried, because all requests are idempotent.
 */
import type { Socket } from 'node:net'
import type { ProcessStatus } from '../../../engine/process/process.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { Fields } from '../../../lib/json/json-fields.ts'
import type { Log } from '../../../lib/log.ts'
import { tryConnect } from '../../io/try-connect.ts'
import type { HostPaths } from '../host-paths.ts'
import { findKeeperPid, launchKeeper } from '../launch.ts'
import {
  decodeError,
  encodeFrame,
  FrameReader,
  type KeeperRequest,
  PROTOCOL_VERSION,
  readProcessStatus,
} from '../protocol.ts'
import { pauseSince } from '../waiting.ts'

/**
 * How long the daemon waits for the keeper (its helper process) to respond before starting a new
 * one. A supervisor normally restarts a crashed keeper within this time. If there is still no
 * response, the supervisor must have died too.
 */
const LAUNCH_AFTER_MS = 500
/** How often the daemon checks whether a keeper that does not respond is alive. */
const CHECK_INTERVAL_MS = 5_000
/**
 * A waiting request fails after this many checks that found no keeper, or found another keeper than
 * the check before.
 */
const MISSES_MAX = 4
const REQUESTS_MAX = 20_000

export type ConnectionOptions = {
  readonly paths: HostPaths
  readonly log: Log
  /**
   * Starts the keeper, the daemon's helper process. The default is `launchKeeper`. Tests pass their
   * own function.
   */
  readonly launch?: (paths: HostPaths) => void
}

type Pending = {
  readonly resolve: (result: Fields) => void
  readonly reject: (error: SwarmError) => void
  /** The encoded request, or undefined once it has been sent. */
  frame: Uint8Array | undefined
  misses: number
}

export class KeeperConnection {
  readonly #options: ConnectionOptions
  readonly #pending: Map<number, Pending> = new Map()
  readonly #exitListeners: Set<(process: ProcessStatus) => void> = new Set()
  readonly #connectListeners: Set<() => void> = new Set()
  /**
   * The connection to the daemon's helper process (the keeper). Undefined until the keeper has
   * confirmed that it uses the same protocol version.
   */
  #socket: Socket | undefined
  #nextId = 1
  #isClosed = false

  constructor(options: ConnectionOptions) {
    this.#options = options
    void this.#stayConnected()
  }

  /**
   * Sends a request to the daemon's helper process (the keeper) and returns the answer. If the
   * answer is a SwarmError, throws that error. Throws `unavailable` if the keeper cannot be
   * reached.
   */
  call(request: KeeperRequest): Promise<Fields> {
    if (this.#isClosed) return Promise.reject(newUnavailable('the connection to it was closed'))
    if (this.#pending.size >= REQUESTS_MAX) {
      return Promise.reject(newUnavailable(`${REQUESTS_MAX} requests are already waiting`))
    }
    const id = this.#nextId++
    const frame = encodeFrame({ id, request })
    return new Promise((resolve, reject) => {
      const unsent = this.#socket === undefined ? frame : undefined
      this.#pending.set(id, { resolve, reject, frame: unsent, misses: 0 })
      this.#socket?.write(frame)
    })
  }

  /**
   * Calls the listener for each process that exits while the daemon is connected to its helper
   * process (the keeper). Exits during a disconnection are not reported, so the caller must query
   * for them after every reconnect.
   */
  onProcessExit(listener: (process: ProcessStatus) => void): void {
    this.#exitListeners.add(listener)
  }

  /**
   * Calls the listener each time the daemon connects to its helper process (the keeper), including
   * the first time.
   */
  onConnect(listener: () => void): void {
    this.#connectListeners.add(listener)
  }

  /**
   * Closes the connection without reconnecting. The daemon's helper process (the keeper) continues
   * to run.
   */
  close(): void {
    this.#isClosed = true
    this.#socket?.destroy()
    this.#fail([...this.#pending.keys()], 'the connection to it was closed')
  }

  async #stayConnected(): Promise<void> {
    const { paths, log, launch = launchKeeper } = this.#options
    let sinceMs = performance.now()
    let checkAtMs = sinceMs
    let lastPid: number | undefined
    while (!this.#isClosed) {
      const socket = await tryConnect(paths.keeperSocket)
      if (socket !== undefined) {
        await this.#use(socket)
        sinceMs = performance.now()
        checkAtMs = sinceMs + LAUNCH_AFTER_MS
      } else if (performance.now() >= checkAtMs) {
        const pid = findKeeperPid(paths)
        if (pid === undefined || pid !== lastPid) this.#countMiss()
        if (pid === undefined) {
          log.info({ hash: paths.hash }, 'keeper started')
          launch(paths)
        }
        lastPid = pid
        checkAtMs = performance.now() + CHECK_INTERVAL_MS
      }
      await pauseSince(sinceMs)
    }
  }

  #countMiss(): void {
    for (const [id, pending] of this.#pending) {
      pending.misses++
      if (pending.misses >= MISSES_MAX)
        this.#fail([id], `it does not answer; see ${this.#options.paths.keeperLog}`)
    }
  }

  /**
   * Makes `socket` the daemon's connection to its helper process, the keeper. Resolves when the
   * connection closes.
   */
  #use(socket: Socket): Promise<void> {
    const reader = new FrameReader()
    const helloId = this.#nextId++
    socket.write(
      encodeFrame({ id: helloId, request: { kind: 'hello', protocol: PROTOCOL_VERSION } }),
    )
    socket.on('data', (bytes: Buffer) => {
      try {
        for (const fields of reader.push(bytes)) {
          if (fields.has('event')) this.#receiveEvent(fields)
          else if (fields.integer('id') === helloId) this.#receiveHello(socket, fields)
          else this.#receiveAnswer(fields)
        }
      } catch (error) {
        this.#options.log.error({ error }, 'invalid answer from the keeper')
        socket.destroy()
      }
    })
    socket.on('error', () => undefined)
    return new Promise((resolve) => {
      socket.on('close', () => {
        this.#socket = undefined
        const sent = [...this.#pending].filter(([, pending]) => pending.frame === undefined)
        this.#fail(
          sent.map(([id]) => id),
          'it disconnected before it answered',
        )
        resolve()
      })
    })
  }

  #receiveHello(socket: Socket, fields: Fields): void {
    const protocol = fields.object('result', (result) => result.integer('protocol'))
    if (protocol !== PROTOCOL_VERSION) {
      this.#options.log.info({ protocol }, 'replacing a keeper that runs another version')
      socket.write(encodeFrame({ id: this.#nextId++, request: { kind: 'end', forget: false } }))
      return
    }
    this.#socket = socket
    for (const pending of this.#pending.values()) {
      if (pending.frame !== undefined) socket.write(pending.frame)
      pending.frame = undefined
    }
    for (const listener of this.#connectListeners) listener()
  }

  #receiveEvent(fields: Fields): void {
    const process = fields.object('event', (event) => event.object('process', readProcessStatus))
    for (const listener of this.#exitListeners) listener(process)
  }

  #receiveAnswer(fields: Fields): void {
    const id = fields.integer('id')
    const pending = this.#pending.get(id)
    this.#pending.delete(id)
    if (fields.has('error')) pending?.reject(fields.object('error', decodeError))
    else fields.object('result', (result) => pending?.resolve(result))
  }

  #fail(ids: readonly number[], reason: string): void {
    for (const id of ids) {
      this.#pending.get(id)?.reject(newUnavailable(reason))
      this.#pending.delete(id)
    }
  }
}

function newUnavailable(reason: string): SwarmError {
  return new SwarmError('unavailable', `the request to the keeper failed: ${reason}`, {
    retriable: true,
  })
}
