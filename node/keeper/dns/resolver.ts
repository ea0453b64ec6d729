/**
 * Manages the thread of the DNS resolver for tasks. If the thread crashes, it is started again with
 * the same address and port. The table of names is stored in a file. A new thread or a new keeper
 * therefore gives the same answers, even while no daemon runs. The table is not parsed here,
 * because that would block the keeper's main thread.
 */
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import { SwarmError } from '../../../lib/errors.ts'
import { Fields } from '../../../lib/json-fields.ts'
import type { Log } from '../../../lib/log.ts'

const RESTART_MS = 1_000
const NO_NAMES = '{"networks":[],"askers":[]}'

export type ResolverStart = {
  readonly address: string
  /**
   * The port on which the DNS resolver listens, the same for UDP and TCP. If it is 0, the kernel
   * chooses a free port.
   */
  readonly port: number
  readonly namesPath: string
}

/**
 * The messages that the DNS resolver's thread sends to the main thread. `error` says why loading
 * the file of DNS names failed, and is undefined on success.
 */
export type FromResolver =
  | { readonly kind: 'listening'; readonly port: number; readonly error: string | undefined }
  | { readonly kind: 'loaded'; readonly error: string | undefined }

export class Resolver {
  readonly #directory: string
  readonly #log: Log
  /** The address and port on which the resolver should listen. Undefined if it is closed. */
  #place: { readonly address: string; readonly port: Promise<number> } | undefined
  /**
   * The running thread. Undefined if the resolver is closed, or for a moment after a crash of the
   * thread.
   */
  #thread: Worker | undefined
  /**
   * The callbacks of callers that wait for the resolver's thread to load a new table of DNS names,
   * oldest first.
   */
  #loads: ((error: string | undefined) => void)[] = []

  constructor(directory: string, log: Log) {
    this.#directory = directory
    this.#log = log
    mkdirSync(directory, { recursive: true, mode: 0o700 })
  }

  /** After a restart of the keeper, opens the resolver on the same address and port as before. */
  reopen(): void {
    const text = readText(this.#placePath)
    if (text === '') return
    const place = new Fields(JSON.parse(text))
    void this.#start(place.text('address'), place.integer('port'))
  }

  /**
   * Opens the resolver on this address, over UDP and TCP, and returns its port. If the resolver's
   * thread or the keeper restarts, the resolver uses the same port again if it is free. Throws a
   * SwarmError `failed-precondition` if the node does not have the address.
   */
  open(address: string): Promise<number> {
    if (this.#place?.address === address) return this.#place.port
    this.end()
    return this.#start(address, 0)
  }

  /**
   * Saves the table of DNS names (a NameTable as JSON) in a file, and waits until the resolver's
   * thread has read it. If the thread is restarted later, it reads the file again.
   */
  async setNames(names: string): Promise<void> {
    this.#save(this.#namesPath, names)
    const thread = this.#thread
    if (thread === undefined) return
    const error = await new Promise<string | undefined>((resolve) => {
      this.#loads.push(resolve)
      thread.postMessage('load')
    })
    if (error !== undefined) throw new SwarmError('invalid-argument', `no names: ${error}`)
  }

  /**
   * Stops the DNS resolver. The files that contain its port and its table of names are kept, so
   * that the next keeper process can continue with them.
   */
  end(): void {
    const thread = this.#thread
    this.#place = undefined
    this.#forgetThread()
    void thread?.terminate()
  }

  #start(address: string, port: number): Promise<number> {
    if (readText(this.#namesPath) === '') this.#save(this.#namesPath, NO_NAMES)
    const start: ResolverStart = { address, port, namesPath: this.#namesPath }
    const thread = new Worker(new URL('./resolver-thread.ts', import.meta.url), {
      workerData: start,
    })
    const listening = Promise.withResolvers<number>()
    // Prevents an unhandled rejection, which would end the process. `open` awaits this promise at
    // the first start of the resolver's thread, but nobody awaits it after a restart.
    listening.promise.catch(() => undefined)
    const place = { address, port: listening.promise }
    this.#place = place
    this.#thread = thread
    let lastPort = port
    thread.on('message', (message: FromResolver) => {
      if (message.kind === 'loaded') {
        this.#loads.shift()?.(message.error)
        return
      }
      if (message.error !== undefined) this.#log.error({ reason: message.error }, 'names were lost')
      lastPort = message.port
      this.#save(this.#placePath, JSON.stringify({ address, port: lastPort }))
      listening.resolve(lastPort)
    })
    thread.on('error', (error) => this.#log.error({ address, error }, 'name server failed'))
    thread.on('exit', () => {
      listening.reject(newEnded(address))
      if (this.#thread !== thread) return
      this.#forgetThread()
      setTimeout(() => {
        if (this.#place === place) void this.#start(address, lastPort)
      }, RESTART_MS)
    })
    return listening.promise
  }

  /**
   * Marks the resolver's thread as ended, and releases the callers that wait for it to load new DNS
   * names. The next thread loads these names at startup.
   */
  #forgetThread(): void {
    const loads = this.#loads
    this.#thread = undefined
    this.#loads = []
    for (const resolve of loads) resolve(undefined)
  }

  get #placePath(): string {
    return join(this.#directory, 'place.json')
  }

  get #namesPath(): string {
    return join(this.#directory, 'names.json')
  }

  #save(path: string, text: string): void {
    writeFileSync(`${path}.new`, text, { mode: 0o600 })
    renameSync(`${path}.new`, path)
  }
}

function newEnded(address: string): SwarmError {
  return new SwarmError('failed-precondition', `names cannot be answered on ${address}`, {
    retriable: true,
  })
}

function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}
