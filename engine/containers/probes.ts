/**
 * Runs health checks in containers. Each check is an exec process that inherits the user,
 * environment and security settings of the container's main process. When a check ends or times
 * out, its processes are killed, except those that called `setsid`. A check left running by a
 * previous daemon is killed too. The agent decides when checks run and how their results affect the
 * task.
 */
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { isCode, SwarmError } from '../../lib/errors.ts'
import type { Container as ContainerRecord } from '../../proto/gen/containerd/containers.ts'
import type { ExecProcessRequest } from '../../proto/gen/containerd/tasks.ts'
import { specOf } from '../containerd/container-records.ts'
import { parseImageCheck } from '../containerd/image-check.ts'
import type { Host } from '../runtime/host.ts'
import type { Probe, ProbeOutcome } from '../runtime/runtime.ts'
import { type ExecProcesses, newExecRequest, START_TIMEOUT_MS } from './exec-processes.ts'
import { type Lifecycle, SIGKILL_EXIT_CODE } from './lifecycle.ts'
import { openProbeOutput } from './probe-output.ts'
import { ProbePace } from './probe-pace.ts'

export type ProbesOptions = {
  readonly processes: ExecProcesses
  readonly host: Host
  readonly lifecycle: Lifecycle
  readonly taskDirectory: string
}

/**
 * The containerd exec ID that all health checks use. One ID is enough, because a container runs
 * only one check at a time. A fixed ID also lets a restarted daemon find a check that is still
 * running.
 */
const EXEC_ID = 'health'
const FIFO = 'health'
const EXIT_POLL_ATTEMPTS = 10
const EXIT_POLL_MS = 100

export class Probes {
  readonly #options: ProbesOptions
  readonly #pace = new ProbePace()

  constructor(options: ProbesOptions) {
    this.#options = options
  }

  /**
   * Runs a health check in the container and returns its result. If the container ends during the
   * check, a retriable SwarmError is thrown instead.
   */
  async run(taskId: string, probe: Probe, signal: AbortSignal): Promise<ProbeOutcome> {
    const outcome = await this.#run(taskId, probe, signal).catch(async (error: unknown) => {
      await this.#throwIfExited(taskId, undefined)
      throw error
    })
    const exitCode = outcome.kind === 'exited' ? outcome.exitCode : undefined
    if (exitCode !== 0) await this.#throwIfExited(taskId, exitCode)
    return outcome
  }

  /**
   * Throws if the container has exited, so that a health check that was killed along with its
   * container does not count as failed. The kernel kills the check slightly before the container's
   * exit becomes visible. So if the check died of SIGKILL, this method polls the container's state
   * several times.
   */
  async #throwIfExited(taskId: string, exitCode: number | undefined): Promise<void> {
    const attempts = exitCode === SIGKILL_EXIT_CODE ? EXIT_POLL_ATTEMPTS : 1
    for (let attempt = 1; ; attempt++) {
      const process = await this.#options.lifecycle.findProcess(taskId)
      if (process === undefined || process.status === 'stopped') {
        const message = `task ${taskId} has exited, so its health is no longer checked`
        throw new SwarmError('unavailable', message, { retriable: true })
      }
      if (attempt >= attempts) return
      await delay(EXIT_POLL_MS)
    }
  }

  async #run(taskId: string, probe: Probe, signal: AbortSignal): Promise<ProbeOutcome> {
    const { host, taskDirectory, processes } = this.#options
    const waitMs = this.#pace.getWaitMs(taskId, performance.now())
    // An abort ends the wait, and is noticed below.
    if (waitMs > 0) await delay(waitMs, undefined, { signal }).catch(() => undefined)
    const record = await processes.getRecord(taskId)
    const output = await openProbeOutput(join(taskDirectory, taskId, FIFO), host)
    try {
      if (signal.aborted) return { kind: 'late', output: '' }
      await this.#make(newRequest(record, probe, join(taskDirectory, taskId, FIFO)))
      const exitCode = await this.#startAndWait(taskId, probe.timeoutMs, signal)
      const said = output.finish()
      return exitCode === undefined
        ? { kind: 'late', output: said }
        : { kind: 'exited', exitCode, output: said }
    } finally {
      output.close()
    }
  }

  /**
   * Creates a health check process, first removing any that a previous daemon left behind in this
   * container.
   */
  async #make(request: ExecProcessRequest): Promise<void> {
    const { processes } = this.#options
    try {
      await processes.make(request)
    } catch (error) {
      if (!isCode(error, 'already-exists')) throw error
      const names = { containerId: request.containerId, execId: EXEC_ID }
      await processes.end(names, await processes.findPid(names))
      await processes.make(request)
    }
  }

  /**
   * Starts a health check process that has already been created, and returns its exit code. Returns
   * undefined if the check times out or is aborted. In every case, any remaining processes of the
   * check are killed afterward.
   */
  async #startAndWait(
    taskId: string,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<number | undefined> {
    const { processes } = this.#options
    const names = { containerId: taskId, execId: EXEC_ID }
    let pid = 0
    try {
      pid = await this.#start(taskId)
      const late = AbortSignal.timeout(timeoutMs)
      return await processes.waitForExit(names, AbortSignal.any([signal, late]))
    } finally {
      await processes.end(names, pid)
    }
  }

  /**
   * Starts the check and returns its process ID. If the process cannot be started in time, the
   * check counts as failed.
   */
  async #start(taskId: string): Promise<number> {
    try {
      return await this.#options.processes.start(
        { containerId: taskId, execId: EXEC_ID },
        START_TIMEOUT_MS,
      )
    } catch (cause) {
      if (!isCode(cause, 'deadline-exceeded')) throw cause
      const message = `timed out starting health check for container ${taskId}`
      throw new SwarmError('internal', message, { cause })
    }
  }
}

function newRequest(record: ContainerRecord, { test }: Probe, fifo: string): ExecProcessRequest {
  const [kind, ...words] = test
  const args = kind === 'CMD-SHELL' ? [...parseImageCheck(record).shell, ...words] : words
  const process = { ...specOf(record).process, args }
  const names = { containerId: record.id, execId: EXEC_ID }
  return newExecRequest(names, process, { stdout: fifo, stderr: fifo })
}
