/**
 * The named pipes (FIFOs) that carry input and output between a client and its process in a
 * container. Opening a FIFO normally blocks until the other end is open. To avoid that wait, the
 * daemon opens the pipes before the process starts. If the client reads slowly, the pipe fills up
 * and applies backpressure to the process. The output ends when all writers have closed the pipe.
 */
import { closeSync, constants as fileConstants, openSync } from 'node:fs'
import { mkdir, rm } from 'node:fs/promises'
import { Socket } from 'node:net'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { SwarmError } from '../../lib/errors.ts'
import type { Host } from '../runtime/host.ts'
import type { OutputPiece } from '../runtime/runtime.ts'

/**
 * How long to wait for more output after a command exits, in milliseconds. The command's background
 * processes may still be writing. As in Docker, the output stream ends once nothing has been
 * written for this long.
 */
const LINGER_MS = 2_000

export type PipeNames = {
  readonly stdin?: string
  readonly stdout?: string
  readonly stderr?: string
}

export type WantedPipes = {
  readonly hasInput: boolean
  readonly hasOutput: boolean
  readonly isTerminal: boolean
}

export class SessionPipes {
  readonly names: PipeNames
  readonly #folder: string
  readonly #input: Socket | undefined
  readonly #outputs: readonly Output[]

  /**
   * Do not call this constructor directly. Use `openSessionPipes`, which creates the named pipes
   * first.
   */
  constructor(folder: string, names: PipeNames) {
    this.#folder = folder
    this.names = names
    this.#input = names.stdin === undefined ? undefined : openInput(names.stdin)
    this.#outputs = (['stdout', 'stderr'] as const).flatMap((kind) => {
      const path = names[kind]
      return path === undefined ? [] : [new Output(path, kind)]
    })
  }

  /**
   * Closes the daemon's own write ends of the output pipes. Otherwise the reader would not see EOF
   * when the process closes its ends. Call this once the process has opened the pipes.
   */
  started(): void {
    for (const output of this.#outputs) output.release()
  }

  /**
   * Copies the process's output to the client until EOF. Background processes can keep the output
   * open forever. So once the process has exited, copying also ends after `LINGER_MS` without
   * output. The caller reports the exit through the AbortSignal `exited`.
   */
  async copyOutput(
    take: (piece: OutputPiece) => Promise<void>,
    exited: AbortSignal,
  ): Promise<void> {
    await Promise.all(this.#outputs.map((output) => output.copy(take, exited)))
  }

  /**
   * Writes to the process's stdin. Resolves when the pipe has accepted the data or has no readers
   * left.
   */
  async write(data: Uint8Array): Promise<void> {
    if (this.#input !== undefined) await writeInput(this.#input, data)
  }

  /**
   * Closes the daemon's end of the input pipe. The process sees EOF only after all other writers
   * have closed the pipe too.
   */
  closeInput(): void {
    this.#input?.destroy()
  }

  async close(): Promise<void> {
    this.#input?.destroy()
    for (const output of this.#outputs) output.close()
    await rm(this.#folder, { recursive: true, force: true })
  }
}

/** Creates named pipes in a dedicated folder and opens them. */
export async function openSessionPipes(
  folder: string,
  wanted: WantedPipes,
  host: Host,
): Promise<SessionPipes> {
  const names = {
    ...(wanted.hasInput ? { stdin: join(folder, 'stdin') } : {}),
    ...(wanted.hasOutput ? { stdout: join(folder, 'stdout') } : {}),
    ...(wanted.hasOutput && !wanted.isTerminal ? { stderr: join(folder, 'stderr') } : {}),
  }
  const paths = Object.values(names)
  if (paths.length > 0) {
    await mkdir(folder, { recursive: true, mode: 0o700 })
    try {
      await makePipes(paths, host)
    } catch (error) {
      await rm(folder, { recursive: true, force: true })
      throw error
    }
  }
  return new SessionPipes(folder, names)
}

export async function makePipes(paths: readonly string[], host: Host): Promise<void> {
  const { exitCode, stderr } = await host.run(['mkfifo', '-m', '0600', ...paths])
  if (exitCode === 0) return
  throw new SwarmError('internal', `pipes cannot be created: ${stderr.trim()}`)
}

export async function writeInput(input: Socket, data: Uint8Array): Promise<void> {
  if (input.destroyed || data.length === 0) return
  await new Promise<void>((resolve) => input.write(data, () => resolve()))
}

class Output {
  readonly #kind: OutputPiece['kind']
  /**
   * A placeholder writer on the output FIFO. It keeps the reader from seeing EOF before the
   * container's process has opened the FIFO.
   */
  #holder: number | undefined
  readonly #socket: Socket
  /** The number of output chunks read so far. */
  #count = 0
  #isWaiting = false

  constructor(path: string, kind: OutputPiece['kind']) {
    this.#kind = kind
    this.#holder = openSync(path, fileConstants.O_RDWR | fileConstants.O_NONBLOCK)
    const file = openSync(path, fileConstants.O_RDONLY | fileConstants.O_NONBLOCK)
    this.#socket = new Socket({ fd: file, readable: true, writable: false })
    this.#socket.on('error', () => undefined)
  }

  release(): void {
    if (this.#holder !== undefined) closeSync(this.#holder)
    this.#holder = undefined
  }

  async copy(take: (piece: OutputPiece) => Promise<void>, exited: AbortSignal): Promise<void> {
    const ended = new AbortController()
    const onExit = (): void => void this.#closeWhenIdle(ended.signal)
    if (exited.aborted) onExit()
    else exited.addEventListener('abort', onExit, { once: true })
    try {
      for (;;) {
        const data = await this.#read()
        if (data === undefined) return
        await take({ kind: this.#kind, data })
      }
    } finally {
      ended.abort()
      exited.removeEventListener('abort', onExit)
    }
  }

  close(): void {
    this.release()
    this.#socket.destroy()
  }

  /** Returns the next chunk of output, or undefined at EOF. */
  async #read(): Promise<Uint8Array | undefined> {
    this.#isWaiting = true
    try {
      for (;;) {
        const data: unknown = this.#socket.read()
        if (data instanceof Uint8Array) return data
        if (this.#socket.readableEnded || this.#socket.destroyed) return undefined
        await readable(this.#socket)
      }
    } finally {
      this.#count += 1
      this.#isWaiting = false
    }
  }

  async #closeWhenIdle(ended: AbortSignal): Promise<void> {
    while (!ended.aborted) {
      const seen = this.#count
      await delay(LINGER_MS, undefined, { signal: ended }).catch(() => undefined)
      if (this.#isWaiting && this.#count === seen) this.#socket.destroy()
    }
  }
}

function readable(socket: Socket): Promise<void> {
  return new Promise((resolve) => {
    const events = ['readable', 'end', 'close'] as const
    const done = (): void => {
      for (const event of events) socket.off(event, done)
      resolve()
    }
    for (const event of events) socket.on(event, done)
  })
}

/**
 * Opens a named pipe for writing. Other processes can write to it at the same time. If the pipe is
 * full, a write waits until the reader has made room.
 */
export function openInput(path: string): Socket {
  const file = openSync(path, fileConstants.O_RDWR | fileConstants.O_NONBLOCK)
  const socket = new Socket({ fd: file, readable: false, writable: true })
  socket.on('error', () => undefined)
  return socket
}
