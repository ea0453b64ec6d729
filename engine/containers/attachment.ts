/**
 * Attaches clients to a container's main process (`docker attach`). Clients read the output from
 * the container's log files, which the keeper (a helper process) writes. This allows any number of
 * clients to attach, and keeps a slow client from blocking the container. Input goes through a
 * named pipe (FIFO). The containerd shim keeps the pipe open, so the container does not see EOF
 * when a client disconnects.
 */
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { isCode } from '../../lib/errors.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { findExit } from '../containerd/labels.ts'
import { followPieces } from '../logs/logs.ts'
import type { Host } from '../runtime/host.ts'
import type { Attach, OutputPiece, Session, TerminalSize } from '../runtime/runtime.ts'
import type { ExecProcesses } from './exec-processes.ts'
import { type Lifecycle, NO_EXIT_CODE } from './lifecycle.ts'
import { makePipes, openInput, writeInput } from './session-pipes.ts'

export type AttachmentOptions = {
  readonly client: ContainerdClient
  readonly processes: ExecProcesses
  readonly lifecycle: Lifecycle
  readonly taskId: string
  readonly pid: number
  readonly logFolder: string
  /**
   * The path of the named pipe (FIFO) for the container's input. Undefined if the client does not
   * send input.
   */
  readonly input: string | undefined
  readonly attach: Attach
}

/** How often an attached client checks that the container still exists, in milliseconds. */
const CHECK_INTERVAL_MS = 5_000

/**
 * Creates the named pipe (FIFO) for the container's input in the task's folder and returns its
 * path.
 */
export async function makeInput(taskFolder: string, host: Host): Promise<string> {
  const path = inputOf(taskFolder)
  await makePipes([path], host)
  return path
}

export function inputOf(taskFolder: string): string {
  return join(taskFolder, 'stdin')
}

export class Attachment implements Session {
  readonly pid: number
  readonly #options: AttachmentOptions
  readonly #input: Socket | undefined
  readonly #detached = new AbortController()
  readonly #exitCode: Promise<number>

  constructor(options: AttachmentOptions) {
    this.#options = options
    this.pid = options.pid
    this.#input = options.input === undefined ? undefined : openInput(options.input)
    this.#exitCode = this.#wait()
  }

  async copyOutput(take: (piece: OutputPiece) => Promise<void>): Promise<void> {
    const { logFolder: folder, lifecycle, taskId, attach } = this.#options
    if (!attach.hasStdout && !attach.hasStderr) return
    const isOver = async (): Promise<boolean> => !lifecycle.isLive(taskId)
    const options = { ...attach, signal: this.#detached.signal }
    for await (const { stream, text } of followPieces({ folder, isOver }, options))
      await take({ kind: stream, data: text })
  }

  async write(data: Uint8Array): Promise<void> {
    if (this.#input !== undefined) await writeInput(this.#input, data)
  }

  /**
   * Closes the container's stdin if it accepts input from only one client (`StdinOnce`). Otherwise
   * stdin stays open for later clients.
   */
  async endInput(): Promise<void> {
    const { client, taskId, attach } = this.#options
    if (attach.isInputOnce !== true) return
    this.#input?.destroy()
    // The containerd shim also has the container's stdin pipe open for writing. Tell the shim to
    // close it, or the container would never see EOF.
    const request = { containerId: taskId, execId: '', stdin: true }
    await client.tasks.closeIO(request, inNamespace()).catch(() => undefined)
  }

  async resize(size: TerminalSize): Promise<void> {
    const { client, taskId } = this.#options
    await client.tasks.resizePty({ containerId: taskId, execId: '', ...size }, inNamespace())
  }

  async signal(number: number): Promise<void> {
    const request = { containerId: this.#options.taskId, execId: '', signal: number, all: false }
    await this.#options.client.tasks.kill(request, inNamespace())
  }

  waitForExit(): Promise<number> {
    return this.#exitCode
  }

  /** Detaches the client from the container. The container's process keeps running. */
  async kill(): Promise<void> {
    this.#detached.abort()
    this.#input?.destroy()
  }

  close(): Promise<void> {
    return this.kill()
  }

  async #wait(): Promise<number> {
    const { lifecycle, processes, taskId } = this.#options
    while (!this.#detached.signal.aborted) {
      // If the container had already exited when the client attached, skip the wait and only look
      // up the recorded exit code.
      const isOver = this.pid === 0 && !lifecycle.isLive(taskId)
      const exit = isOver ? undefined : await lifecycle.waitForExit(taskId, CHECK_INTERVAL_MS)
      if (exit !== undefined) return exit.exitCode
      try {
        const known = findExit(taskId, (await processes.getRecord(taskId)).labels)
        if (known !== undefined) return known.exitCode
        if (isOver) return NO_EXIT_CODE
      } catch (error) {
        // Keep waiting if only the connection to containerd was lost. After any other error, such
        // as a removed container, give up and report the exit code as unknown.
        if (!isCode(error, 'unavailable')) return NO_EXIT_CODE
      }
    }
    return NO_EXIT_CODE
  }
}
