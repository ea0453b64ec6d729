/**
 * Manages the thread that runs the DNS resolver for tasks. If the thread crashes, it is restarted
 * on the same address and port.
 *
 * The DNS records are stored in a file. So the resolver can reload them after its thread or its
 * process restarts, even while the daemon is down. Only the resolver thread parses the file, so
 * that the process's main thread is not blocked.
 */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { Worker } from 'node:worker_threads'
import { refusal, SwarmError } from '../../../lib/errors.ts'
import { findJsonFile } from '../../../lib/io/json-file.ts'
import { readText } from '../../../lib/io/read-text.ts'
import { replaceFile } from '../../../lib/io/safe-file.ts'
import { startThread } from '../../../lib/io/thread.ts'
import type { Log } from '../../../lib/log.ts'

const RESTART_MS = 1_000
const PLACE_FILE = 'place.json'
const NAMES_FILE = 'names.json'
const NO_NAMES = '{"networks":[],"askers":[]}'

export type Place = { readonly address: string; readonly port: number }

export type ResolverStart = {
  readonly address: string
  /** The DNS resolver's port for both UDP and TCP. If it is 0, the kernel chooses a free port. */
  readonly port: number
  readonly namesPath: string
}

/**
 * Messages from the DNS resolver thread to the main thread. `error` says why the name table could
 * not be loaded, and is undefined on success.
 */
export type FromResolver =
  | { readonly kind: 'listening'; readonly port: number; readonly error: string | undefined }
  | { readonly kind: 'loaded'; readonly error: string | undefined }

export class Resolver {
  readonly #directory: string
  readonly #log: Log
  /** The resolver's listen address and port. Undefined if it is closed. */
  #endpoint: { readonly address: string; readonly port: Promise<number> } | undefined
  /**
   * The running thread. Undefined while the resolver is closed, and briefly after the thread
   * crashes.
   */
  #thread: Worker | undefined
  /** Callbacks waiting for the resolver thread to load a new name table, oldest first. */
  #loads: ((error: string | undefined) => void)[] = []

  constructor(directory: string, log: Log) {
    this.#directory = directory
    this.#log = log
    mkdirSync(directory, { recursive: true, mode: 0o700 })
  }

  /** Reopens the resolver on its previous address and port after a keeper restart. */
  reopen(): void {
    const place = findPlace(this.#directory)
    if (place !== undefined) void this.#start(place.address, place.port)
  }

  /**
   * Opens the DNS resolver on the given address, over UDP and TCP, and returns its port. If the
   * resolver's thread or this whole process restarts, the resolver reuses that port if it is free.
   * Throws SwarmError `failed-precondition` if the node does not have the address.
   */
  open(address: string): Promise<number> {
    if (this.#endpoint?.address === address) return this.#endpoint.port
    this.end()
    return this.#start(address, 0)
  }

  /**
   * Saves the DNS name table (a NameTable as JSON) to a file, and waits for the resolver thread to
   * load it. A restarted thread reloads the file.
   */
  async setNames(names: string): Promise<void> {
    replaceFile(this.#namesPath, names)
    const thread = this.#thread
    if (thread === undefined) return
    const error = await new Promise<string | undefined>((resolve) => {
      this.#loads.push(resolve)
      thread.postMessage('load')
    })
    if (error !== undefined) throw refusal(`the name server could not load its records: ${error}`)
  }

  /**
   * Stops the DNS resolver. Its saved port and name table stay on disk for the next keeper process.
   */
  end(): void {
    const thread = this.#thread
    this.#endpoint = undefined
    this.#forgetThread()
    void thread?.terminate()
  }

  #start(address: string, port: number): Promise<number> {
    if (readText(this.#namesPath) === '') replaceFile(this.#namesPath, NO_NAMES)
    const start: ResolverStart = { address, port, namesPath: this.#namesPath }
    const thread = startThread(new URL('./resolver-thread.ts', import.meta.url), {
      workerData: start,
    })
    const listening = Promise.withResolvers<number>()
    // Prevent an unhandled rejection, which would kill the process. When the resolver thread first
    // starts, `open` awaits this promise. After the thread restarts, nothing does.
    listening.promise.catch(() => undefined)
    const place = { address, port: listening.promise }
    this.#endpoint = place
    this.#thread = thread
    let lastPort = port
    thread.on('message', (message: FromResolver) => {
      if (message.kind === 'loaded') {
        this.#loads.shift()?.(message.error)
        return
      }
      if (message.error !== undefined)
        this.#log.error({ reason: message.error }, 'the name server could not load its records')
      lastPort = message.port
      replaceFile(this.#endpointPath, JSON.stringify({ address, port: lastPort }))
      listening.resolve(lastPort)
    })
    thread.on('error', (error) => this.#log.error({ address, error }, 'name server failed'))
    thread.on('exit', () => {
      listening.reject(newEnded(address))
      if (this.#thread !== thread) return
      this.#forgetThread()
      setTimeout(() => {
        if (this.#endpoint === place) void this.#start(address, lastPort)
      }, RESTART_MS)
    })
    return listening.promise
  }

  /**
   * Cleans up after the resolver's thread has ended. Callers that were waiting for it to load new
   * DNS names stop waiting, because the next thread will load those names at startup.
   */
  #forgetThread(): void {
    const loads = this.#loads
    this.#thread = undefined
    this.#loads = []
    for (const resolve of loads) resolve(undefined)
  }

  get #endpointPath(): string {
    return join(this.#directory, PLACE_FILE)
  }

  get #namesPath(): string {
    return join(this.#directory, NAMES_FILE)
  }
}

/** Returns where the resolver with this directory has listened last. */
export function findPlace(directory: string): Place | undefined {
  return findJsonFile(join(directory, PLACE_FILE), (fields) => ({
    address: fields.text('address'),
    port: fields.integer('port'),
  }))
}

/** Returns the name table that the resolver with this directory has saved. */
export function readNames(directory: string): string {
  return readText(join(directory, NAMES_FILE))
}

function newEnded(address: string): SwarmError {
  return new SwarmError('failed-precondition', `cannot serve DNS on ${address}`, {
    retriable: true,
  })
}
