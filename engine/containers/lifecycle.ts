/**
 * Tracks which containers are running and how they exited, using containerd's events. Missed
 * events are not replayed, so after any possible gap this code lists all containers. When a
 * container exits, its exit code and cause are first saved in its labels, so that a crash cannot
 * lose them. Then containerd's process record, the log pipes and the network are removed. If the
 * containerd shim died too, there is no exit code, and the error is `runtime lost`.
 *
 *   created ──start──▶ starting ──▶ running ──exit, or shim lost──▶ winding up ──▶ exited
 */
import { setTimeout as delay } from 'node:timers/promises'
import { TIMER_MS_MAX } from '../../lib/clock.ts'
import { ignoreNotFound, isCode, SwarmError } from '../../lib/errors.ts'
import { raceTimeout } from '../../lib/io/timeout.ts'
import type { Log } from '../../lib/log.ts'
import type { Container as ContainerRecord } from '../../proto/gen/containerd/containers.ts'
import type { Process } from '../../proto/gen/containerd/process.ts'
import { decodeTaskExit, decodeTaskOom } from '../../proto/gen/containerd/task-events.ts'
import type { Timestamp } from '../../proto/gen/google/protobuf/timestamp.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { findRecord, listRecords, setLabels } from '../containerd/container-records.ts'
import { parseImageCheck } from '../containerd/image-check.ts'
import {
  CONTAINER_FILTERS,
  EXIT_LABEL,
  findExit,
  formatExit,
  parseNetworks,
  parsePorts,
  STARTED_LABEL,
} from '../containerd/labels.ts'
import type { LimitedRoots } from '../containerd/size-limited-roots.ts'
import type { LogShipping } from '../logs/log-shipping.ts'
import type { Host } from '../runtime/host.ts'
import type { Container, Exit } from '../runtime/runtime.ts'
import type { ContainerVolumes } from '../volumes/volumes.ts'
import type { ContainerPorts } from './forward/task-ports.ts'
import type { Cgroups } from './host/cgroup.ts'
import { OomKills } from './oom-kills.ts'
import type { SecretFiles } from './secret-files.ts'
import type { SharedMemory } from './shared-memory.ts'

export type LifecycleOptions = {
  readonly ports: Pick<ContainerPorts, 'end'>
  readonly client: ContainerdClient
  readonly host: Host
  readonly cgroups: Cgroups
  readonly log: Log
  readonly contents: SecretFiles
  readonly memory: SharedMemory
  readonly roots: LimitedRoots
  readonly volumes: ContainerVolumes
  readonly logShipping?: LogShipping | undefined
}

/**
 * A placeholder exit code for a process whose exit was not observed. No real program can return
 * this value.
 */
export const NO_EXIT_CODE = -1
export const SIGKILL_EXIT_CODE = 137
const RESUBSCRIBE_MIN_MS = 100
const RESUBSCRIBE_MAX_MS = 2_000
/**
 * How often running containers are polled to catch missed containerd exit events, in milliseconds.
 */
const POLL_INTERVAL_MS = 15_000
const RETRY_ATTEMPTS = 20
const RETRY_DELAY_MS = 100
const EXIT_TOPIC = '/tasks/exit'
const OOM_TOPIC = '/tasks/oom'

export class Lifecycle {
  readonly #options: LifecycleOptions
  readonly #closed = new AbortController()
  /**
   * The containers that this daemon considers running, by task id. Each promise resolves when its
   * container exits.
   */
  readonly #running = new Map<string, PromiseWithResolvers<Exit>>()
  /** Containers that are being started. They have no process yet. */
  readonly #starting = new Map<string, Promise<unknown>>()
  /**
   * The cleanups in progress for exited containers, by task id. Concurrent callers wait for the
   * same cleanup instead of starting another.
   */
  readonly #cleanups = new Map<string, Promise<Exit | undefined>>()
  /** The IDs of exited tasks that hold no resources anymore. A task is never started again. */
  readonly #released = new Set<string>()
  readonly #stoppedByHost = new Map<string, string>()
  readonly #oomKills: OomKills
  #onOomKill: ((taskId: string, atMs: number) => void) | undefined
  #onExit: ((exit: Exit) => void) | undefined
  #onStandaloneExit: ((exit: Exit) => void) | undefined

  constructor(options: LifecycleOptions) {
    this.#options = options
    this.#oomKills = new OomKills({ ...options, onKill: (id, atMs) => this.#onOomKill?.(id, atMs) })
    void this.#follow()
  }

  watch(onExit: (exit: Exit) => void): void {
    this.#onExit = onExit
  }

  watchStandalone(onExit: (exit: Exit) => void): void {
    this.#onStandaloneExit = onExit
  }

  watchOomKills(onKill: (taskId: string, atMs: number) => void): void {
    this.#onOomKill = onKill
  }

  close(): void {
    this.#closed.abort()
  }

  async start<T>(taskId: string, start: () => Promise<T>): Promise<T> {
    this.#oomKills.forget(taskId)
    const started = start()
    this.#starting.set(taskId, started)
    try {
      const result = await started
      this.#markRunning(taskId)
      return result
    } finally {
      this.#starting.delete(taskId)
    }
  }

  /** Whether the container's log can still grow. */
  isLive(taskId: string): boolean {
    return this.#running.has(taskId) || this.#starting.has(taskId) || this.#cleanups.has(taskId)
  }

  /**
   * Waits for the container to exit and returns its exit status. Returns undefined if the container
   * is still running after `timeoutMs`. The container must have been started, but not necessarily
   * by this daemon process. The method therefore also works right after a daemon restart.
   */
  async waitForExit(taskId: string, timeoutMs: number): Promise<Exit | undefined> {
    const running = this.#markRunning(taskId)
    return raceTimeout(running.promise, Math.min(timeoutMs, TIMER_MS_MAX))
  }

  async settle(taskId: string): Promise<void> {
    try {
      await this.#starting.get(taskId)?.catch(() => undefined)
      await this.#cleanUp(taskId)
    } catch (error) {
      // If the cleanup fails, the next periodic poll retries it. If the daemon is shutting down,
      // the cleanup is retried after the restart.
      if (this.#closed.signal.aborted) return
      this.#options.log.warn({ task: taskId, error }, 'exited container could not be cleaned up')
    }
  }

  /** Records the task's coming exit as one that the host's shutdown has caused. */
  blameHost(taskId: string, reason: string): void {
    // A standalone container keeps its exit code, as in Docker.
    if (!isStandaloneId(taskId)) this.#stoppedByHost.set(taskId, reason)
  }

  forget(taskId: string): void {
    this.#running.delete(taskId)
    this.#released.delete(taskId)
    this.#stoppedByHost.delete(taskId)
    this.#oomKills.forget(taskId)
  }

  /** Whether this daemon saw the task exit, and has finished `release` for it. */
  isReleased(taskId: string): boolean {
    return this.#released.has(taskId)
  }

  /**
   * Returns all containers on this node. Containers whose exit event was missed are cleaned up
   * first.
   */
  async list(): Promise<readonly Container[]> {
    const { client } = this.#options
    const containers = await listRecords(client, CONTAINER_FILTERS)
    const { tasks } = await client.tasks.list({ filter: '' }, inNamespace())
    const processes = new Map(tasks.map((process) => [process.id, process]))
    return Promise.all(containers.map((record) => this.#inspect(record, processes.get(record.id))))
  }

  /**
   * Returns the container's process, even if it has exited. Returns undefined if the container has
   * no process.
   */
  async findProcess(taskId: string): Promise<Process | undefined> {
    const request = { containerId: taskId, execId: '' }
    const found = await this.#options.client.tasks.get(request, inNamespace()).catch(ignoreNotFound)
    return found?.process
  }

  /**
   * Removes everything that a container needs only while it runs. This includes its remaining
   * processes, secrets, pipes, ports, network and private mounts. containerd's record of the
   * process is deleted too.
   */
  async release(taskId: string): Promise<void> {
    const { client, host, cgroups, contents, memory, roots, volumes, logShipping } = this.#options
    await cgroups.killAll(taskId)
    await this.#deleteProcess(client, taskId)
    await contents.remove(taskId)
    await memory.remove(taskId)
    await roots.release(taskId)
    await volumes.release(taskId)
    await host.closeLogs(taskId)
    logShipping?.end(taskId)
    await host.closePorts(taskId)
    await this.#options.ports.end(taskId)
    await host.plugins.release(taskId)
    await host.detachNetwork(taskId)
  }

  /**
   * Deletes containerd's record of the process once all of its output has been copied. The
   * containerd shim takes a moment to notice that a process was killed, so the deletion is retried
   * if it comes too early.
   */
  async #deleteProcess(client: ContainerdClient, taskId: string): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        await client.tasks.delete({ containerId: taskId }, inNamespace())
        return
      } catch (error) {
        if (isCode(error, 'not-found')) return
        if (!isCode(error, 'failed-precondition') || attempt === RETRY_ATTEMPTS) throw error
      }
      await delay(RETRY_DELAY_MS)
    }
  }

  async #inspect(record: ContainerRecord, process: Process | undefined): Promise<Container> {
    const { id, labels } = record
    const { imageCheck, exposedPorts, imageVolumes } = parseImageCheck(record)
    const known = {
      taskId: id,
      containerId: id,
      pid: process?.pid ?? 0,
      hostPorts: parsePorts(labels),
      networks: parseNetworks(labels),
      imageCheck,
      exposedPorts,
      imageVolumes,
    }
    if (process !== undefined && isAlive(process)) {
      this.#markRunning(id)
      const oomKilled = await this.#oomKills.checkRunning(record)
      return { ...known, state: 'running', exit: undefined, ...(oomKilled ? { oomKilled } : {}) }
    }
    // A container that is still starting has no process yet. Report it as created, so that it is
    // not mistaken for a container whose process has disappeared.
    if (!labels.has(STARTED_LABEL) || this.#starting.has(id)) {
      return { ...known, state: 'created', exit: undefined }
    }
    const stored = process === undefined ? findExit(id, labels) : undefined
    const exit = stored ?? (await this.#cleanUp(id))
    if (exit === undefined) return { ...known, state: 'running', exit }
    return { ...known, pid: 0, state: 'exited', exit }
  }

  #markRunning(taskId: string): PromiseWithResolvers<Exit> {
    return this.#running.getOrInsertComputed(taskId, () => Promise.withResolvers<Exit>())
  }

  /**
   * Wakes up the callers waiting for a container to exit. Duplicate reports of the same exit are
   * ignored.
   */
  #markExited(exit: Exit): void {
    const running = this.#running.get(exit.taskId)
    if (running === undefined) return
    this.#running.delete(exit.taskId)
    running.resolve(exit)
    if (isStandaloneId(exit.taskId)) this.#onStandaloneExit?.(exit)
    else this.#onExit?.(exit)
  }

  #cleanUp(taskId: string): Promise<Exit | undefined> {
    const known = this.#cleanups.get(taskId)
    if (known !== undefined) return known
    const ending = this.#cleanUpOnce(taskId).finally(() => this.#cleanups.delete(taskId))
    this.#cleanups.set(taskId, ending)
    return ending.then((exit) => {
      if (exit !== undefined) this.#markExited(exit)
      return exit
    })
  }

  /**
   * If the container has exited, cleans it up and returns its exit status. Returns undefined if it
   * is running or was never started.
   */
  async #cleanUpOnce(taskId: string): Promise<Exit | undefined> {
    const record = await findRecord(this.#options.client, taskId)
    if (record === undefined || !record.labels.has(STARTED_LABEL)) return undefined
    const known = findExit(taskId, record.labels)
    const process = await this.#findSettledProcess(taskId)
    // During a restart, a container still shows the exit status of its previous run. Ignore that
    // status until the new process has been created.
    if (this.#starting.has(taskId)) return undefined
    if (known !== undefined) {
      if (process !== undefined) await this.#releaseQuietly(taskId)
      return known
    }
    if (process !== undefined && isAlive(process)) return undefined
    // The exit label is damaged, and no process is left to ask. Keep the label for `tsswarm doctor`.
    if (process === undefined && record.labels.has(EXIT_LABEL))
      return {
        ...lostExit(taskId),
        error: 'its record is damaged',
      }
    const exit =
      process?.status === 'stopped' ? await this.#readExit(record, process) : lostExit(taskId)
    await this.storeExit(exit)
    await this.#releaseQuietly(taskId)
    return exit
  }

  async storeExit(exit: Exit): Promise<void> {
    await setLabels(this.#options.client, exit.taskId, new Map([[EXIT_LABEL, formatExit(exit)]]))
  }

  async #readExit(record: ContainerRecord, process: Process): Promise<Exit> {
    const killedPid = process.exitStatus === SIGKILL_EXIT_CODE ? process.pid : undefined
    const oomKilled = await this.#oomKills.checkExited(record, killedPid)
    const atMs = timestampMs(process.exitedAt)
    const error = this.#stoppedByHost.get(record.id) ?? ''
    return { taskId: record.id, exitCode: process.exitStatus, oomKilled, error, atMs }
  }

  /**
   * Returns the container's process, retrying until containerd reports a definite state for it.
   * Right after a shim dies, containerd still lists the process, but queries about it fail.
   */
  async #findSettledProcess(taskId: string): Promise<Process | undefined> {
    for (let attempt = 1; ; attempt++) {
      try {
        const process = await this.findProcess(taskId)
        if (process?.status !== 'unknown' || attempt === RETRY_ATTEMPTS) return process
      } catch (error) {
        if (attempt === RETRY_ATTEMPTS || this.#closed.signal.aborted) throw error
      }
      await delay(RETRY_DELAY_MS)
    }
  }

  async #releaseQuietly(taskId: string): Promise<void> {
    try {
      await this.release(taskId)
      if (!isStandaloneId(taskId)) this.#released.add(taskId)
    } catch (error) {
      // Log the cleanup error instead of throwing it. Removing the container retries the cleanup,
      // and throws if it fails again.
      this.#options.log.warn({ task: taskId, error }, 'exited container could not be released')
    }
  }

  async #follow(): Promise<void> {
    const { signal } = this.#closed
    let pauseMs = RESUBSCRIBE_MIN_MS
    while (!signal.aborted) {
      const begun = performance.now()
      try {
        await this.#followOnce()
      } catch (error) {
        if (!signal.aborted)
          this.#options.log.debug({ error }, 'the containerd event stream was interrupted')
      }
      const wasLong = performance.now() - begun > RESUBSCRIBE_MAX_MS
      pauseMs = wasLong ? RESUBSCRIBE_MIN_MS : Math.min(pauseMs * 2, RESUBSCRIBE_MAX_MS)
      await delay(pauseMs, undefined, { signal }).catch(() => undefined)
    }
  }

  async #followOnce(): Promise<void> {
    const broken = new AbortController()
    const signal = AbortSignal.any([this.#closed.signal, broken.signal])
    const events = this.#options.client.events.subscribe(
      { filters: [EXIT_TOPIC, OOM_TOPIC].map((topic) => `topic=="${topic}"`) },
      inNamespace({ signal, deadlineMs: Infinity }),
    )
    const looks = this.#pollLoop(signal)
    try {
      for await (const { topic, event, timestamp } of events) {
        if (event === undefined) continue
        if (topic === OOM_TOPIC) {
          void this.#oomKills.record(decodeTaskOom(event.value).containerId, timestampMs(timestamp))
          continue
        }
        const exit = decodeTaskExit(event.value)
        if (exit.id === exit.containerId) void this.settle(exit.containerId)
      }
    } finally {
      broken.abort()
      await looks
    }
  }

  /**
   * Polls the state of the containers periodically. Call this after subscribing to containerd's
   * events, so that an exit during the first poll is not missed.
   */
  async #pollLoop(signal: AbortSignal): Promise<void> {
    await this.#try(() => this.list())
    while (!signal.aborted) {
      await delay(POLL_INTERVAL_MS, undefined, { signal }).catch(() => undefined)
      if (!signal.aborted) await this.#try(() => this.#pollRunning())
    }
  }

  async #pollRunning(): Promise<void> {
    if (this.#running.size === 0) return
    const { tasks } = await this.#options.client.tasks.list({ filter: '' }, inNamespace())
    const alive = new Set(tasks.filter(isAlive).map((process) => process.id))
    const ended = [...this.#running.keys()].filter((taskId) => !alive.has(taskId))
    await Promise.all(ended.map((taskId) => this.settle(taskId)))
  }

  async #try(look: () => Promise<unknown>): Promise<void> {
    try {
      await look()
    } catch (error) {
      // Ignore the failed poll if containerd is down. The containers are polled again when it is
      // back.
      if (isCode(error, 'unavailable') || this.#closed.signal.aborted) return
      this.#options.log.warn({ error }, 'containers could not be listed')
    }
  }
}

/** Whether the process exists. It may be paused. */
export function isAlive(process: Process): boolean {
  return process.status === 'running' || process.status === 'paused' || process.status === 'pausing'
}

function lostExit(taskId: string): Exit {
  const atMs = Date.now()
  return { taskId, exitCode: NO_EXIT_CODE, oomKilled: false, error: 'runtime lost', atMs }
}

function timestampMs(timestamp: Timestamp | undefined): number {
  if (timestamp === undefined) return Date.now()
  return timestamp.seconds * 1_000 + Math.floor(timestamp.nanos / 1_000_000)
}

/**
 * Returns the error for a request that needs a running container. The API maps it to HTTP status
 * 409, as Docker does.
 */
export function notRunning(taskId: string): SwarmError {
  return new SwarmError('already-exists', `container ${taskId} is not running`)
}

/**
 * Returns the exit record of a container whose process could not be created. The record contains
 * the error.
 */
export function failedExit(taskId: string, cause: unknown): Exit {
  const error = cause instanceof SwarmError ? cause.message : String(cause)
  return { taskId, exitCode: NO_EXIT_CODE, oomKilled: false, error, atMs: Date.now() }
}
