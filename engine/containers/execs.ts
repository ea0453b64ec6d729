/**
 * Runs commands in containers (`docker exec`). By default, a command inherits the user, environment
 * and security settings of the container's main process. The client sends the command's input,
 * reads its output, and ends the session. At startup, the daemon kills commands that a previous
 * daemon left behind.
 */
import { randomUUID } from 'node:crypto'
import { readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { ignoreRefusal, isCode, SwarmError } from '../../lib/errors.ts'
import type { Container as ContainerRecord } from '../../proto/gen/containerd/containers.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { getRecord, specOf } from '../containerd/container-records.ts'
import { newCapabilitySets } from '../containerd/spec/capabilities.ts'
import type { OciProcess } from '../containerd/spec/oci.ts'
import { UNCONFINED } from '../containerd/spec/spec.ts'
import type { Host } from '../runtime/host.ts'
import type { Exec, OutputPiece, Session, TerminalSize } from '../runtime/runtime.ts'
import {
  type ExecNames,
  type ExecProcesses,
  newExecRequest,
  START_TIMEOUT_MS,
} from './exec-processes.ts'
import { type Lifecycle, NO_EXIT_CODE, notRunning } from './lifecycle.ts'
import { findLiveUser } from './running-container-user.ts'
import { openSessionPipes, type SessionPipes } from './session-pipes.ts'

export type ExecsOptions = {
  readonly client: ContainerdClient
  readonly processes: ExecProcesses
  readonly lifecycle: Lifecycle
  readonly host: Host
  /** The parent directory of the per-task folders. */
  readonly taskDirectory: string
  /** The capabilities of a command that runs with `--privileged`. */
  readonly capabilities: readonly string[]
}

/**
 * The name of the folder for the `docker exec` sessions of a task. It contains one folder with
 * named pipes (FIFOs) for each session.
 */
const FOLDER = 'sessions'
const RETRY_MS = 200

export class Execs {
  readonly #options: ExecsOptions

  constructor(options: ExecsOptions) {
    this.#options = options
  }

  async start(taskId: string, exec: Exec): Promise<Session> {
    const { client, processes, lifecycle, host, taskDirectory } = this.#options
    const record = await getRecord(client, taskId)
    const running = await lifecycle.findProcess(taskId)
    if (running?.status !== 'running') throw notRunning(taskId)
    const process = newProcess(await this.#baseOf(record, exec, running.pid), exec)
    const names = { containerId: taskId, execId: `exec-${randomUUID()}` }
    const folder = join(taskDirectory, taskId, FOLDER, names.execId)
    const pipes = await openSessionPipes(
      folder,
      { ...exec, isTerminal: exec.terminal !== undefined },
      host,
    )
    try {
      await processes.make(newExecRequest(names, process, pipes.names))
      const pid = await processes.start(names, START_TIMEOUT_MS)
      pipes.started()
      return new ExecSession({ ...this.#options, names, pid, pipes })
    } catch (error) {
      await processes.forget(names).catch(() => undefined)
      await pipes.close()
      throw translate(error)
    }
  }

  /** Ends all `docker exec` sessions left over from before the daemon restarted. */
  async endLeftovers(): Promise<void> {
    const { taskDirectory, processes } = this.#options
    for (const taskId of await readdir(taskDirectory)) {
      const sessions = await readdir(join(taskDirectory, taskId, FOLDER)).catch(() => [])
      for (const execId of sessions) {
        const names = { containerId: taskId, execId }
        await processes.end(names, await processes.findPid(names))
        await rm(join(taskDirectory, taskId, FOLDER, execId), { recursive: true, force: true })
      }
    }
  }

  /**
   * Returns the spec for a new process in the container, copied from the container's main process.
   * The request can override the user and the capabilities.
   */
  async #baseOf(record: ContainerRecord, exec: Exec, pid: number): Promise<OciProcess> {
    const first = specOf(record).process
    const user =
      exec.user === ''
        ? first.user
        : { ...first.user, ...(await findLiveUser(`/proc/${pid}/root`, exec.user)) }
    if (!exec.isPrivileged) {
      const capabilities = newCapabilitySets(first.capabilities.bounding, user.uid)
      return { ...first, user, capabilities }
    }
    return {
      ...first,
      user,
      capabilities: newCapabilitySets(this.#options.capabilities, user.uid),
      noNewPrivileges: false,
      ...(first.apparmorProfile === undefined ? {} : { apparmorProfile: UNCONFINED }),
    }
  }
}

type SessionOptions = Pick<ExecsOptions, 'client' | 'processes'> & {
  readonly names: ExecNames
  readonly pid: number
  readonly pipes: SessionPipes
}

class ExecSession implements Session {
  readonly pid: number
  readonly #options: SessionOptions
  readonly #closed = new AbortController()
  readonly #exited = new AbortController()
  readonly #exitCode: Promise<number>

  constructor(options: SessionOptions) {
    this.#options = options
    this.pid = options.pid
    this.#exitCode = this.#wait()
  }

  copyOutput(take: (piece: OutputPiece) => Promise<void>): Promise<void> {
    return this.#options.pipes.copyOutput(take, this.#exited.signal)
  }

  write(data: Uint8Array): Promise<void> {
    return this.#options.pipes.write(data)
  }

  async endInput(): Promise<void> {
    const { client, names, pipes } = this.#options
    pipes.closeInput()
    // The containerd shim also holds the command's stdin open. It must close its end too, or the
    // command never sees EOF.
    await client.tasks.closeIO({ ...names, stdin: true }, inNamespace()).catch(ignoreRefusal)
  }

  async resize(size: TerminalSize): Promise<void> {
    const { client, names } = this.#options
    await client.tasks.resizePty({ ...names, ...size }, inNamespace()).catch(ignoreRefusal)
  }

  async signal(number: number): Promise<void> {
    const { client, names } = this.#options
    const request = { ...names, signal: number, all: false }
    await client.tasks.kill(request, inNamespace()).catch(ignoreRefusal)
  }

  waitForExit(): Promise<number> {
    return this.#exitCode
  }

  async kill(): Promise<void> {
    const { processes, names, pid } = this.#options
    await processes.kill(names, pid)
  }

  async close(): Promise<void> {
    this.#closed.abort()
    // Close the pipes to unblock containerd's shim (the process that supervises the container).
    // Otherwise the shim would keep waiting for someone to read the rest of the command's output.
    await this.#options.pipes.close()
    await this.#options.processes.forget(this.#options.names)
  }

  async #wait(): Promise<number> {
    const { processes, names } = this.#options
    const { signal } = this.#closed
    for (;;) {
      try {
        const exitCode = await processes.waitForExit(names, signal)
        this.#exited.abort()
        return exitCode ?? NO_EXIT_CODE
      } catch (error) {
        // Keep waiting if containerd is unavailable, because it may just be restarting. The
        // container's shim holds the exit code until containerd is back.
        if (!isCode(error, 'unavailable')) {
          this.#exited.abort()
          return NO_EXIT_CODE
        }
      }
      await delay(RETRY_MS, undefined, { signal }).catch(() => undefined)
    }
  }
}

function newProcess(base: OciProcess, exec: Exec): OciProcess {
  const variables = new Map(base.env.map((entry) => [entry.split('=', 1)[0] ?? '', entry]))
  if (exec.terminal !== undefined && !variables.has('TERM')) variables.set('TERM', 'TERM=xterm')
  for (const entry of exec.env) {
    const name = entry.split('=', 1)[0] ?? ''
    if (entry.includes('=')) variables.set(name, entry)
    else variables.delete(name)
  }
  return {
    ...base,
    args: exec.args,
    env: [...variables.values()],
    cwd: exec.directory === '' ? base.cwd : exec.directory,
    terminal: exec.terminal !== undefined,
    ...(exec.terminal === undefined ? {} : { consoleSize: exec.terminal }),
  }
}

/**
 * Converts a runc error to a SwarmError, keeping only the part of the message that Docker shows.
 * The SwarmError's code determines the exit code that the client gets.
 */
function translate(error: unknown): unknown {
  if (!(error instanceof SwarmError)) return error
  const at = error.message.indexOf('OCI runtime exec failed')
  if (at < 0) return error
  const message = error.message.slice(at)
  const isMissing = /executable file not found|no such file or directory/i.test(message)
  const code = isMissing ? 'not-found' : 'permission-denied'
  return new SwarmError(code, message, { cause: error })
}
