/**
 * Sends commands to HAProxy through the socket of its master process. That socket reaches every
 * worker, also the old ones that finish their connections after a reload.
 */
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { findProcesses, type Processes } from '../../../engine/router/answers.ts'
import { MASTER_SOCKET, WORKER_SOCKET } from '../../../engine/router/process.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { withTimeout } from '../../../lib/io/timeout.ts'
import { tryConnect } from '../../io/try-connect.ts'

/** The master does not answer while it reads thousands of certificates on a slow host. */
const ANSWER_TIMEOUT_MS = 60_000
const POLL_MS = 25
/** A socket that stays closed for this long belongs to an HAProxy that has ended. */
const CLOSED_MS_MAX = 5_000

export class MasterSocket {
  readonly #directory: string
  /** The last worker that has answered on its own socket. */
  #startedPid: number | undefined

  constructor(directory: string) {
    this.#directory = directory
  }

  /** Returns undefined if HAProxy does not run, or is just starting. */
  async findProcesses(): Promise<Processes | undefined> {
    return this.#findStarted(await this.#ask('show proc'))
  }

  /** Waits until the master answers and has tried `reloads` reloads. Returns undefined if it ends. */
  async awaitProcesses(reloads = 0): Promise<Processes | undefined> {
    let sinceMs = performance.now()
    for (let openMs = sinceMs; performance.now() - openMs < CLOSED_MS_MAX; await delay(POLL_MS)) {
      const answer = await this.#ask('show proc')
      const processes = await this.#findStarted(answer)
      if (processes !== undefined && processes.reloads >= reloads) return processes
      // The master closes its socket while it reads the files. A worker does not outlive it.
      const isReading =
        answer === undefined && (await this.tellDirectly(['show version']))[0] !== ''
      if (answer !== undefined || isReading) openMs = performance.now()
      if (isReading) sinceMs = openMs
      if (openMs - sinceMs > ANSWER_TIMEOUT_MS) throw newSilence()
    }
    return undefined
  }

  /** Returns the answers to the commands. The answer of a worker that has ended is empty or an error. */
  async tell(pid: number, commands: readonly string[]): Promise<readonly string[]> {
    const answers: string[] = []
    for (const command of commands) answers.push((await this.#ask(`@!${pid} ${command}`)) ?? '')
    return answers
  }

  /** Like `tell`, for the worker that takes new connections. It answers while the master reloads. */
  async tellDirectly(commands: readonly string[]): Promise<readonly string[]> {
    const answers: string[] = []
    for (const command of commands) answers.push((await this.#ask(command, WORKER_SOCKET)) ?? '')
    return answers
  }

  /**
   * Replaces the current worker, and calls `onReplaced` before the old one can end. An open
   * connection to its own socket keeps it alive until then.
   */
  async reload(
    { reloads }: Processes,
    onReplaced: (processes: Processes | undefined) => Promise<void>,
  ): Promise<Processes | undefined> {
    const pin = await tryConnect(join(this.#directory, WORKER_SOCKET))
    try {
      if (pin !== undefined) {
        pin.write('prompt\n')
        await withTimeout(once(pin.on('error', ignore), 'readable'), ANSWER_TIMEOUT_MS, newSilence)
      }
      await this.#ask('reload')
      const processes = await this.awaitProcesses(reloads + 1)
      await onReplaced(processes)
      return processes
    } finally {
      pin?.destroy()
    }
  }

  /** From version 3.1, the master lists a worker that still starts, and a command would disturb that. */
  async #findStarted(answer: string | undefined): Promise<Processes | undefined> {
    const processes = findProcesses(answer ?? '')
    const pid = processes?.current
    if (pid === undefined || pid === this.#startedPid) return processes
    const info = await this.#ask('show info', WORKER_SOCKET)
    if (!info?.includes(`\nPid: ${pid}\n`)) return undefined
    this.#startedPid = pid
    return processes
  }

  /** Returns undefined if nothing listens on the socket. */
  async #ask(command: string, name = MASTER_SOCKET): Promise<string | undefined> {
    const socket = await tryConnect(join(this.#directory, name))
    if (socket === undefined) return undefined
    const pieces: Buffer[] = []
    socket.on('error', ignore).on('data', (piece: Buffer) => pieces.push(piece))
    socket.end(`${command}\n`)
    try {
      const closed = new Promise((resolve) => socket.once('close', resolve))
      await withTimeout(closed, ANSWER_TIMEOUT_MS, newSilence)
    } finally {
      socket.destroy()
    }
    return Buffer.concat(pieces).toString()
  }
}

/** The master closes all connections when it reloads, and the caller sees a short answer. */
function ignore(): void {}

function newSilence(): SwarmError {
  return new SwarmError('unavailable', 'HAProxy does not answer: end its processes to restart it')
}
