/**
 * A typed client for the keeper, the daemon's helper process. Each method sends one request
 * (`protocol.ts`). It throws the SwarmError from the keeper's reply, or a retriable `unavailable`
 * if the keeper is unreachable (`keeper-connection.ts`).
 */

import type { NameTable } from '../../../engine/network/dns/name-table.ts'
import { OUTCOMES, type Outcome, type PluginCall } from '../../../engine/plugins/client.ts'
import type { ProcessProbe, ProcessStatus } from '../../../engine/process/process.ts'
import type { FloatingPlace } from '../../../engine/router/floating.ts'
import type { ProbeOutcome } from '../../../engine/runtime/runtime.ts'
import type { LogLimits } from '../../../rules/log-driver.ts'
import type { LogStream } from '../log-journal.ts'
import {
  type CommandResult,
  type FloatingStatus,
  type HostPort,
  PROTOCOL_VERSION,
  type RouterPlace,
  readHostPort,
  readProbeOutcome,
  readProcessStatus,
  readTaskPorts,
  type StartProcessRequest,
  type StartProgramRequest,
  type TaskPorts,
} from '../protocol.ts'
import { reportWait } from '../waiting.ts'
import { HeldPipes } from './held-pipes.ts'
import { type ConnectionOptions, KeeperConnection } from './keeper-connection.ts'

/** This limit ends a command that hangs. A command that works must meet it on a slow host too. */
const COMMAND_TIMEOUT_MS = 120_000

export type ProbeReport = {
  readonly snapshotter: 'overlayfs' | 'native'
  readonly cgroupDriver: 'cgroupfs' | 'systemd'
  readonly hasWireGuard: boolean
  readonly warnings: readonly string[]
  /** The one of the warnings that says why tasks can have no network, or empty. */
  readonly networkWarning: string
  /** How long the test took. */
  readonly durationMs: number
}

export type CommandOptions = {
  /**
   * Commands with the same key run one after another, in order. A command without a key starts
   * immediately.
   */
  readonly key?: string
  readonly input?: string
  readonly timeoutMs?: number
}

/** The two requests with which the daemon reads and changes the host's network. */
export type HostCommands = Pick<KeeperClient, 'run' | 'writeSysctl'>

export class KeeperClient {
  readonly #options: ConnectionOptions
  readonly #connection: KeeperConnection
  readonly #pipes = new HeldPipes()
  #nextKey = 1

  /**
   * Connects to the keeper, the helper process that outlives the daemon, and starts one if none is
   * running. Methods may be called before the connection is up.
   */
  constructor(options: ConnectionOptions) {
    this.#options = options
    this.#connection = new KeeperConnection(options)
  }

  async pid(): Promise<number> {
    const result = await this.#connection.call({ kind: 'hello', protocol: PROTOCOL_VERSION })
    return result.integer('pid')
  }

  /**
   * Returns the features that the host supports. The result is cached. If `isNew` is true, the host
   * is probed again for a new result.
   */
  async probe(isNew = false): Promise<ProbeReport> {
    const result = await this.#connection.call({ kind: 'probe', isNew })
    return {
      snapshotter: result.choice('snapshotter', ['overlayfs', 'native']),
      cgroupDriver: result.choice('cgroupDriver', ['cgroupfs', 'systemd']),
      hasWireGuard: result.flag('hasWireGuard'),
      warnings: result.texts('warnings'),
      networkWarning: result.has('networkWarning') ? result.text('networkWarning') : '',
      durationMs: result.integer('durationMs'),
    }
  }

  /**
   * Asks the keeper (the daemon's helper process) to start containerd and keep it running. Resolves
   * when containerd responds on `paths.containerdSocket`, after a restart if it was updated. Returns why
   * an updated containerd cannot start, or an empty text.
   */
  async ensureContainerd(): Promise<string> {
    const { log, paths } = this.#options
    const awaited = { program: 'containerd', socket: paths.containerdSocket }
    const result = await reportWait(log, awaited, this.#connection.call({ kind: 'containerd' }))
    return result.text('fault')
  }

  /** Runs a command without a shell. Returns the result even if the exit code is not 0. */
  async run(argv: readonly string[], options: CommandOptions = {}): Promise<CommandResult> {
    const result = await this.#connection.call({
      kind: 'run',
      key: options.key ?? `own-${this.#nextKey++}`,
      argv,
      input: options.input ?? '',
      timeoutMs: options.timeoutMs ?? COMMAND_TIMEOUT_MS,
    })
    return {
      exitCode: result.integer('exitCode'),
      stdout: result.text('stdout'),
      stderr: result.text('stderr'),
    }
  }

  /** Starts a program that talks to the daemon directly. Only `node/programs.ts` calls this. */
  async startProgram(request: Omit<StartProgramRequest, 'kind'>): Promise<void> {
    await this.#connection.call({ kind: 'start-program', ...request })
  }

  /** Sets a kernel setting below /proc/sys, e.g. `net/ipv4/ip_forward`. */
  async writeSysctl(path: string, value: string): Promise<void> {
    await this.#connection.call({ kind: 'sysctl', path, value })
  }

  /**
   * Creates the named pipes (FIFOs) for the task's output. The keeper copies their contents into
   * the task's log files. Returns the paths of the pipes.
   */
  async openLogs(taskId: string, logs: LogLimits): Promise<Readonly<Record<LogStream, string>>> {
    const result = await this.#connection.call({ kind: 'open-logs', taskId, logs })
    const pipes = { stdout: result.text('stdout'), stderr: result.text('stderr') }
    this.#pipes.hold(taskId, Object.values(pipes))
    return pipes
  }

  /**
   * Opens the output pipes of the tasks that survived a daemon restart. The daemon only holds the
   * pipes open, and the keeper (a helper process) reads them. If the keeper crashes, the daemon's
   * open descriptors preserve the unread output.
   */
  adoptLogs(pipeDirectory: string): void {
    this.#pipes.holdAll(pipeDirectory)
  }

  /** Writes the remaining contents of the task's pipes to the log files and removes the pipes. */
  async closeLogs(taskId: string): Promise<void> {
    await this.#connection.call({ kind: 'close-logs', taskId })
    this.#pipes.release(taskId)
  }

  /**
   * Reserves the published ports of a task on this host, and forwards their connections to the
   * addresses in `request.backends`. Throws `already-exists` with the port number if another
   * program uses one of the ports.
   */
  async openPorts(request: TaskPorts): Promise<readonly HostPort[]> {
    const result = await this.#connection.call({ kind: 'open-ports', ...request })
    return result.objects('ports', readHostPort)
  }

  async closePorts(taskId: string): Promise<void> {
    await this.#connection.call({ kind: 'close-ports', taskId })
  }

  async listPorts(): Promise<readonly TaskPorts[]> {
    const result = await this.#connection.call({ kind: 'list-ports' })
    return result.objects('tasks', readTaskPorts)
  }

  /** Calls a plugin once for each key. Without `call`, it asks how that key's call has ended. */
  async callPlugin(key: string, call?: PluginCall): Promise<Outcome> {
    const result = await this.#connection.call({ kind: 'call-plugin', key, call })
    return { kind: result.choice('kind', OUTCOMES), text: result.text('text') }
  }

  /**
   * Relays connections from containers that mount the Docker socket to the daemon's API at
   * `target`. The relay runs in the daemon's helper process, so the mount keeps working across
   * daemon restarts.
   */
  async relayApi(target: string): Promise<void> {
    await this.#connection.call({ kind: 'relay-api', target })
  }

  /**
   * Starts the tasks' DNS resolver on the given node address, over UDP and TCP, and returns its
   * port. After a daemon or keeper restart, it reuses the same port if possible. The resolver uses
   * memory, so start it only when tasks need it.
   */
  async openResolver(address: string): Promise<number> {
    return (await this.#connection.call({ kind: 'open-resolver', address })).integer('port')
  }

  /**
   * Replaces the DNS resolver's name table. The resolver keeps answering from this table while the
   * daemon is down. A newly started daemon must not call this until it has received all its
   * networks. Otherwise it would replace a complete table with a partial one.
   */
  async setNames(table: NameTable): Promise<void> {
    await this.#connection.call({ kind: 'set-names', names: JSON.stringify(table) })
  }

  /** Starts the router's HAProxy, unless it runs in this place. The keeper keeps it running. */
  async startRouter(place: RouterPlace): Promise<void> {
    await this.#connection.call({ kind: 'start-router', ...place })
  }

  /** Ends the router's HAProxy, and removes the router's directory. */
  async stopRouter(): Promise<void> {
    await this.#connection.call({ kind: 'stop-router' })
  }

  /** Makes the host take part in holding the floating address. Without a place, that ends. */
  async float(place: FloatingPlace | undefined): Promise<FloatingStatus> {
    const result = await this.#connection.call({ kind: 'float', place })
    return {
      isHeld: result.flag('isHeld'),
      error: result.text('error'),
      pid: result.integer('pid'),
      lacksVrrp: result.flag('lacksVrrp'),
    }
  }

  async listRouterPorts(): Promise<readonly number[]> {
    const result = await this.#connection.call({ kind: 'list-router-ports' })
    return result.objects('ports', (fields) => fields.integer('port'))
  }

  /** Starts the task's process, unless it has already been started. */
  async startProcess(request: Omit<StartProcessRequest, 'kind'>): Promise<ProcessStatus> {
    return readProcessStatus(await this.#connection.call({ kind: 'start-process', ...request }))
  }

  /**
   * Sends a signal, given by number, to all of the task's processes. Does nothing if the task has
   * exited.
   */
  async signalProcess(taskId: string, signal: number): Promise<void> {
    await this.#connection.call({ kind: 'signal-process', taskId, signal })
  }

  /** Removes the record of an exited process. */
  async removeProcess(taskId: string): Promise<void> {
    await this.#connection.call({ kind: 'remove-process', taskId })
  }

  /**
   * Runs a task's health check command. Resolves when the command and all its child processes have
   * exited.
   */
  async probeProcess(probe: ProcessProbe): Promise<ProbeOutcome> {
    return readProbeOutcome(await this.#connection.call({ kind: 'probe-process', ...probe }))
  }

  /** Makes the keeper watch the leases of fenced tasks, which the daemon has just written. */
  async watchLeases(): Promise<void> {
    await this.#connection.call({ kind: 'watch-leases' })
  }

  async endProbe(taskId: string): Promise<void> {
    await this.#connection.call({ kind: 'end-probe', taskId })
  }

  /**
   * Returns the processes of all tasks, including exited ones whose records have not been removed.
   */
  async listProcesses(): Promise<readonly ProcessStatus[]> {
    const result = await this.#connection.call({ kind: 'list-processes' })
    return result.objects('processes', readProcessStatus)
  }

  /**
   * Calls the listener for each process that exits while the daemon is connected to its helper
   * process (the keeper). To catch missed exits, the caller must call `listProcesses` after every
   * reconnect.
   */
  onProcessExit(listener: (process: ProcessStatus) => void): void {
    this.#connection.onProcessExit(listener)
  }

  /**
   * Calls the listener each time the daemon connects to its helper process (the keeper), including
   * the first time.
   */
  onConnect(listener: () => void): void {
    this.#connection.onConnect(listener)
  }

  /**
   * Shuts down the keeper (the daemon's helper process) and closes this client. If `forget` is
   * true, the keeper also stops its containerd and all task processes.
   */
  async end(forget: boolean): Promise<void> {
    await this.#connection.call({ kind: 'end', forget })
    this.close()
  }

  /** Closes the connection. The daemon's helper process (the keeper) continues to run. */
  close(): void {
    this.#connection.close()
    this.#pipes.releaseAll()
  }
}
