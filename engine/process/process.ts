/**
 * The `process` runtime runs a task's command as a plain process under the daemon's user, with no
 * image and no isolation. It is meant for laptops and for hosts without root access. The keeper, a
 * helper process, starts the processes, so they outlive the daemon. The image name is ignored, and
 * all other container-only settings (mounts, limits, a different user, …) are rejected. The
 * processes use the host's network, so a task binds its published ports itself.
 */
import { accessSync, constants as fileConstants, rmSync, statSync } from 'node:fs'
import { availableParallelism, constants, hostname, machine, totalmem, userInfo } from 'node:os'
import { join } from 'node:path'
import { NANO_CPUS_PER_CPU } from '../../lib/amount.ts'
import { DEFAULT_PATH, DEFAULT_SHELL, STOP_GRACE_MS } from '../../lib/docker/defaults.ts'
import { isLinkless } from '../../lib/docker/network-options.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import {
  decodeTaskStatus,
  emptyTaskStatus,
  encodeTaskStatus,
  type Task,
} from '../../proto/gen/objects.ts'
import type { ContainerSpec } from '../../proto/gen/specs.ts'
import { emptyResources, type PortConfig } from '../../proto/gen/types.ts'
import type { LogOrigin } from '../../rules/log-attributes.ts'
import { type LogLimits, parseLogDriver } from '../../rules/log-driver.ts'
import { parseSignal } from '../../rules/signal.ts'
import type { LogPiece } from '../logs/log-file.ts'
import type { LogOptions } from '../logs/log-files.ts'
import type { LogShipping } from '../logs/log-shipping.ts'
import { readLogs } from '../logs/logs.ts'
import type {
  Container,
  Exit,
  Probe,
  ProbeOutcome,
  Runtime,
  RuntimeDescription,
  Session,
  Started,
} from '../runtime/runtime.ts'
import { containerOf } from '../runtime/task-container.ts'

const HOST = {
  hostname: hostname(),
  platform: { os: process.platform, architecture: machine() },
}

/**
 * The keeper methods that this runtime uses. The keeper is the helper process that starts and
 * monitors task processes. `node/keeper/client/keeper-client.ts` implements this interface.
 */
export interface ProcessKeeper {
  /** Starts a task's process. Does nothing if it was already started. */
  startProcess(command: ProcessCommand): Promise<ProcessStatus>
  /** Sends a signal to all of the task's processes. Does nothing if they have exited. */
  signalProcess(taskId: string, signal: number): Promise<void>
  /** Removes the record of an exited process. Idempotent. */
  removeProcess(taskId: string): Promise<void>
  /**
   * Runs a health check and resolves when all of its processes have exited. A task can run only one
   * check at a time.
   */
  probeProcess(probe: ProcessProbe): Promise<ProbeOutcome>
  /** Aborts the task's running health check. */
  endProbe(taskId: string): Promise<void>
  /**
   * Returns the status of every task process. An exited process is listed until it is removed with
   * `removeProcess`.
   */
  listProcesses(): Promise<readonly ProcessStatus[]>
  /**
   * Calls the listener when a process exits. Exits are reported only while the daemon is connected
   * to the keeper (the helper process that runs the tasks).
   */
  onProcessExit(listener: (process: ProcessStatus) => void): void
  /**
   * Calls the listener each time the daemon connects to the keeper (the helper process that runs
   * the tasks).
   */
  onConnect(listener: () => void): void
}

export type ProcessCommand = {
  readonly taskId: string
  readonly argv: readonly string[]
  /** The process's complete environment, as `K=V` strings. Nothing is inherited. */
  readonly env: readonly string[]
  readonly directory: string
  /**
   * Opaque data that the daemon needs again after a restart. The keeper, the helper process that
   * runs this command, stores it and returns it with the status of the process.
   */
  readonly label: string
  readonly logs: LogLimits
}

export type ProcessProbe = {
  readonly taskId: string
  readonly argv: readonly string[]
  /** The health check's environment, as `K=V` strings. No other variables are set. */
  readonly env: readonly string[]
  readonly directory: string
  readonly timeoutMs: number
}

export type ProcessStatus = {
  readonly taskId: string
  readonly label: string
  readonly pid: number
  readonly state: 'running' | 'exited'
  readonly exitCode: number
  /** Why the process's exit code is unknown, or empty if it is known. */
  readonly error: string
  /** When the process exited, in wall-clock milliseconds. 0 while it is running. */
  readonly exitedAtMs: number
}

export type ProcessRuntimeOptions = {
  readonly keeper: ProcessKeeper
  /**
   * `logDirectory` has one subfolder per task, which holds that task's log files. The keeper, a
   * helper process, writes these files.
   */
  readonly paths: { readonly logDirectory: string }
  readonly log: Log
  readonly logShipping?: LogShipping
}

/**
 * Creates the runtime that runs tasks as plain processes. A helper process, the keeper, keeps them
 * running across daemon restarts. Resolves once the keeper has listed the existing processes.
 */
export async function openProcessRuntime(options: ProcessRuntimeOptions): Promise<Runtime> {
  const runtime = new ProcessRuntime(options)
  await runtime.list()
  return runtime
}

class ProcessRuntime implements Runtime {
  readonly name = 'process'
  readonly #options: ProcessRuntimeOptions
  readonly #prepared: Set<string> = new Set()
  /**
   * Ids of the tasks whose process is running. A task stays in this set until its exit has been
   * reported to the agent.
   */
  readonly #running: Set<string> = new Set()
  readonly #waiters: Set<() => void> = new Set()
  #onExit: (exit: Exit) => void = () => undefined

  constructor(options: ProcessRuntimeOptions) {
    this.#options = options
    options.keeper.onProcessExit((process) => this.#noteExit(process))
    // Reread the state of all processes after each new connection to the keeper (the helper
    // process). The keeper reports each exit only once, so the daemon misses exits that happen
    // while it is disconnected.
    options.keeper.onConnect(() => void this.#noteMissedExits())
  }

  describe(): Promise<RuntimeDescription> {
    return Promise.resolve({
      platform: HOST.platform,
      resources: {
        ...emptyResources,
        nanoCpus: availableParallelism() * NANO_CPUS_PER_CPU,
        memoryBytes: totalmem(),
      },
      engineVersion: '',
      plugins: [],
      warnings: [
        `tasks are plain processes of user ${userInfo().username}, without images or isolation; ` +
          'start the daemon as root with --runtime containerd for containers',
        ...(this.#options.logShipping?.warnings ?? []),
      ],
    })
  }

  async list(): Promise<readonly Container[]> {
    const processes = await this.#options.keeper.listProcesses()
    for (const process of processes) {
      if (process.state === 'running') this.#running.add(process.taskId)
    }
    const known = new Set(processes.map((process) => process.taskId))
    const waiting = [...this.#prepared].filter((taskId) => !known.has(taskId))
    return [...processes.map(toContainer), ...waiting.map(newCreated)]
  }

  async prepare(task: Task): Promise<void> {
    const spec = containerOf(task, HOST)
    refuseUnsupported(task, spec)
    listHostPorts(task)
    parseSignal(spec.stopSignal)
    refuseMissing(argvOf(spec)[0] ?? '', spec.dir, this.#environment(spec))
    this.#prepared.add(task.id)
  }

  async start(task: Task): Promise<Started> {
    const spec = containerOf(task, HOST)
    const hostPorts = listHostPorts(task)
    this.#running.add(task.id)
    this.#options.logShipping?.begin(task, this.#describeOrigin(task, spec))
    const status = await this.#options.keeper.startProcess({
      taskId: task.id,
      argv: argvOf(spec),
      env: this.#environment(spec),
      directory: spec.dir === '' ? '/' : spec.dir,
      label: formatLabel(hostPorts),
      logs: parseLogDriver(task.spec?.logDriver ?? task.logDriver),
    })
    if (status.state === 'exited') this.#noteExit(status)
    return { containerId: task.id, pid: status.pid, hostPorts }
  }

  async probe(task: Task, probe: Probe, signal: AbortSignal): Promise<ProbeOutcome> {
    const { keeper } = this.#options
    const spec = containerOf(task, HOST)
    const [kind, ...words] = probe.test
    const giveUp = (): void => {
      // Ask the keeper (the daemon's helper process) to cancel the running health check. This
      // request fails only if the connection to the keeper is lost. Ignore that error, because the
      // keeper still kills the check when its timeout expires.
      keeper.endProbe(task.id).catch(() => undefined)
    }
    if (signal.aborted) return { kind: 'late', output: '' }
    signal.addEventListener('abort', giveUp, { once: true })
    try {
      const outcome = await keeper.probeProcess({
        taskId: task.id,
        argv: kind === 'CMD-SHELL' ? [...DEFAULT_SHELL, ...words] : words,
        env: this.#environment(spec),
        directory: spec.dir === '' ? '/' : spec.dir,
        timeoutMs: probe.timeoutMs,
      })
      const isGood = outcome.kind === 'exited' && outcome.exitCode === 0
      if (isGood || (await this.#isRunning(task.id))) return outcome
      // The task's process exited during the health check, so the result is meaningless.
      throw new SwarmError('unavailable', `task ${task.id} has exited`, { retriable: true })
    } finally {
      signal.removeEventListener('abort', giveUp)
    }
  }

  exec(taskId: string): Promise<Session> {
    const message = `task ${taskId} is a plain process: commands run in containers only (runtime containerd)`
    return Promise.reject(new SwarmError('unimplemented', message))
  }

  async stop(task: Task): Promise<void> {
    const spec = containerOf(task, HOST)
    const graceMs = spec.stopGraceMs ?? STOP_GRACE_MS
    await this.#options.keeper.signalProcess(task.id, parseSignal(spec.stopSignal))
    if (await this.#hasEndedWithin(task.id, graceMs)) return
    await this.#options.keeper.signalProcess(task.id, constants.signals.SIGKILL)
    while (!(await this.#hasEndedWithin(task.id, STOP_GRACE_MS))) {
      // Wait without a timeout. A process that is blocked on a disk or device may survive even
      // SIGKILL, and it must not be reported as ended while it still exists.
    }
  }

  async remove(taskId: string): Promise<void> {
    this.#prepared.delete(taskId)
    await this.#options.keeper.removeProcess(taskId)
    rmSync(join(this.#options.paths.logDirectory, taskId), { recursive: true, force: true })
  }

  watch(onExit: (exit: Exit) => void): void {
    this.#onExit = onExit
  }

  logs(taskId: string, options: LogOptions): AsyncIterable<LogPiece> {
    const folder = join(this.#options.paths.logDirectory, taskId)
    const isOver = async (): Promise<boolean> => !(await this.#isRunning(taskId))
    return readLogs({ folder, isOver }, options)
  }

  close(): Promise<void> {
    this.#onExit = () => undefined
    return Promise.resolve()
  }

  #noteExit(process: ProcessStatus): void {
    this.#options.logShipping?.end(process.taskId)
    if (this.#running.delete(process.taskId)) this.#onExit(toExit(process))
    for (const waiter of this.#waiters) waiter()
  }

  async #noteMissedExits(): Promise<void> {
    try {
      for (const process of await this.#options.keeper.listProcesses()) {
        if (process.state === 'exited') this.#noteExit(process)
      }
    } catch (error) {
      // The task processes could not be listed. No retry is needed here: if the connection to the
      // keeper (the daemon's helper process) was lost, this method runs again on reconnection.
      this.#options.log.warn({ error }, 'processes could not be looked up')
    }
  }

  async #isRunning(taskId: string): Promise<boolean> {
    const processes = await this.#options.keeper.listProcesses()
    return processes.some((each) => each.taskId === taskId && each.state === 'running')
  }

  /**
   * Waits up to `timeoutMs` for the process to exit, and returns whether it did. It also polls the
   * process state, because the exit notification can be lost.
   */
  async #hasEndedWithin(taskId: string, timeoutMs: number): Promise<boolean> {
    const deadline = performance.now() + timeoutMs
    while (await this.#isRunning(taskId)) {
      const leftMs = deadline - performance.now()
      if (leftMs <= 0) return false
      await new Promise<void>((resolve) => {
        const done = (): void => {
          clearTimeout(timer)
          this.#waiters.delete(done)
          resolve()
        }
        const timer = setTimeout(done, Math.min(leftMs, 1_000))
        this.#waiters.add(done)
      })
    }
    return true
  }

  #describeOrigin({ id, slot, nodeId, serviceAnnotations }: Task, spec: ContainerSpec): LogOrigin {
    return {
      containerId: id,
      containerName: `${serviceAnnotations?.name ?? ''}.${slot === 0 ? nodeId : slot}.${id}`,
      imageId: '',
      imageName: spec.image,
      command: argvOf(spec).join(' '),
      createdMs: Date.now(),
      hostname: HOST.hostname,
      env: this.#environment(spec),
      labels: spec.labels,
    }
  }

  #environment(spec: ContainerSpec): readonly string[] {
    const { PATH = DEFAULT_PATH, HOME = '/' } = process.env
    const variables = new Map([
      ['PATH', PATH],
      ['HOME', HOME],
    ])
    for (const each of spec.env) {
      const at = each.indexOf('=')
      if (at < 0) variables.delete(each)
      else variables.set(each.slice(0, at), each.slice(at + 1))
    }
    return [...variables].map(([name, value]) => `${name}=${value}`)
  }
}

function argvOf(spec: ContainerSpec): readonly string[] {
  return [...spec.command, ...spec.args]
}

function refuseUnsupported(task: Task, spec: ContainerSpec): void {
  const limits = task.spec?.resources
  const asked: readonly (readonly [boolean, string])[] = [
    [spec.mounts.length > 0, 'mounts'],
    [spec.secrets.length > 0, 'secrets'],
    [spec.configs.length > 0, 'configs'],
    [spec.hosts.length > 0, 'extra hosts'],
    [spec.dns !== undefined, 'DNS settings'],
    [
      isLinkless(task.spec?.networks[0]?.target ?? ''),
      'the network "none", or that of another service',
    ],
    [spec.groups.length > 0, 'other groups'],
    [spec.sysctls.size > 0, 'sysctls'],
    [spec.ulimits.length > 0, 'ulimits'],
    [spec.oomScoreAdj !== 0, 'an OOM score'],
    [spec.noNewPrivileges, 'no_new_privs'],
    [spec.init === true, 'an init'],
    [spec.tty, 'a terminal'],
    [spec.openStdin, 'an open standard input'],
    [spec.seccompProfile !== '', 'a seccomp profile'],
    [spec.privileged, 'privileges'],
    [spec.devices.length > 0, 'devices'],
    [spec.shmSizeBytes > 0, 'a /dev/shm of their own'],
    [spec.rootSizeBytes > 0, 'a size limit on the root file system'],
    [spec.user !== '', 'another user'],
    [spec.hostname !== '', 'a host name of their own'],
    [spec.readOnly, 'a read-only root'],
    [spec.capabilityAdd.length > 0, 'added capabilities'],
    [spec.capabilityDrop.length > 0, 'dropped capabilities'],
    [(limits?.limits?.memoryBytes ?? 0) > 0, 'a memory limit'],
    [(limits?.cpusetCpus ?? '') !== '', 'a CPU set'],
    [limits?.memorySwappiness !== undefined, 'a swappiness setting'],
    [(limits?.limits?.nanoCpus ?? 0) > 0, 'a CPU limit'],
    [(limits?.pidsLimit ?? 0) > 0, 'a process limit'],
  ]
  const found = asked.find(([isAsked]) => isAsked)
  if (found !== undefined) {
    throw refusal(
      `this node runs tasks as plain processes, which cannot have ${found[1]}; ` +
        'place the service on nodes with runtime containerd',
    )
  }
  if (argvOf(spec).length === 0) {
    throw refusal(
      `this node runs tasks as plain processes and does not read image "${spec.image}": ` +
        'the service must specify a command',
    )
  }
}

/**
 * Returns the task's published ports. A task that runs as a plain process must bind each port
 * itself. So this function throws a SwarmError if a port is published under a different number, or
 * only on one address or interface.
 */
function listHostPorts(task: Task): readonly PortConfig[] {
  const ports = (task.endpoint?.ports ?? []).filter((port) => port.publishMode === 'host')
  return ports.map((port) => {
    if (port.address !== '' || port.interface !== '') {
      throw refusal(
        `this node runs tasks as plain processes: port ${port.targetPort} is open where the process ` +
          'listens; publish it without an address or interface',
      )
    }
    if (port.publishedPort !== 0 && port.publishedPort !== port.targetPort) {
      throw refusal(
        `this node runs tasks as plain processes: port ${port.targetPort} cannot be published ` +
          `as ${port.publishedPort}; use the same number for the published and target ports`,
      )
    }
    return { ...port, publishedPort: port.targetPort }
  })
}

/**
 * Throws a SwarmError if the task's working directory or program does not exist, so that the user
 * gets a clear error before anything starts.
 */
function refuseMissing(program: string, directory: string, environment: readonly string[]): void {
  if (directory !== '' && !statSync(directory, { throwIfNoEntry: false })?.isDirectory()) {
    throw new SwarmError('failed-precondition', `working directory "${directory}" does not exist`)
  }
  const path = environment.find((each) => each.startsWith('PATH='))?.slice('PATH='.length) ?? ''
  const candidates = program.includes('/')
    ? [join(program.startsWith('/') ? '' : directory || '/', program)]
    : path.split(':').map((folder) => join(folder, program))
  if (!candidates.some(isExecutable)) {
    throw new SwarmError('failed-precondition', `program "${program}" was not found on this node`)
  }
}

function isExecutable(path: string): boolean {
  try {
    accessSync(path, fileConstants.X_OK)
    return statSync(path).isFile()
  } catch {
    return false
  }
}

function toContainer(process: ProcessStatus): Container {
  return {
    taskId: process.taskId,
    containerId: process.taskId,
    state: process.state,
    pid: process.pid,
    exit: process.state === 'exited' ? toExit(process) : undefined,
    hostPorts: parseLabel(process.label),
  }
}

/**
 * Encodes a process's published ports as a label. The keeper (the helper process that runs the
 * tasks) stores the label, so that a restarted daemon can recover the ports.
 */
function formatLabel(hostPorts: readonly PortConfig[]): string {
  return Buffer.from(encodeTaskStatus({ ...emptyTaskStatus, hostPorts })).toString('base64')
}

function parseLabel(label: string): readonly PortConfig[] {
  return decodeTaskStatus(Buffer.from(label, 'base64')).hostPorts
}

function newCreated(taskId: string): Container {
  return { taskId, containerId: taskId, state: 'created', pid: 0, exit: undefined, hostPorts: [] }
}

function toExit(process: ProcessStatus): Exit {
  return {
    taskId: process.taskId,
    exitCode: process.exitCode,
    oomKilled: false,
    error: process.error,
    atMs: process.exitedAtMs,
  }
}
