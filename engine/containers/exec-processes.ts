/**
 * Manages exec processes in containers through containerd: creates, starts, waits for and kills
 * them. Each process has an ID that is unique within its container. `probes.ts` uses exec processes
 * for health checks, and `execs.ts` uses them for `docker exec`.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { isCode, SwarmError } from '../../lib/errors.ts'
import type { Container as ContainerRecord } from '../../proto/gen/containerd/containers.ts'
import {
  type ExecProcessRequest,
  emptyExecProcessRequest,
} from '../../proto/gen/containerd/tasks.ts'
import { emptyAny } from '../../proto/gen/google/protobuf/any.ts'
import { SIGKILL } from '../../rules/signal.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { encodeSpec, type OciProcess } from '../containerd/spec/oci.ts'
import type { Cgroups } from './host/cgroup.ts'

export type ExecNames = { readonly containerId: string; readonly execId: string }

const PROCESS_TYPE = 'types.containerd.io/opencontainers/runtime-spec/1/Process'
/**
 * How long containerd may take to start a process in a running container. This time does not count
 * toward the timeout of a health check.
 */
export const START_TIMEOUT_MS = 30_000
export const KILL_TIMEOUT_MS = 5_000
const DELETE_ATTEMPTS = 50
const DELETE_RETRY_MS = 100

export class ExecProcesses {
  readonly #client: ContainerdClient
  readonly #cgroups: Cgroups

  constructor(client: ContainerdClient, cgroups: Cgroups) {
    this.#client = client
    this.#cgroups = cgroups
  }

  async getRecord(taskId: string): Promise<ContainerRecord> {
    const { container } = await this.#client.containers.get({ id: taskId }, inNamespace())
    if (container !== undefined) return container
    throw new SwarmError('not-found', `task ${taskId} has no container`)
  }

  async make(request: ExecProcessRequest): Promise<void> {
    await this.#client.tasks.exec(request, inNamespace())
  }

  async start(names: ExecNames, deadlineMs: number): Promise<number> {
    return (await this.#client.tasks.start(names, inNamespace({ deadlineMs }))).pid
  }

  async waitForExit(names: ExecNames, signal: AbortSignal): Promise<number | undefined> {
    const call = inNamespace({ signal, deadlineMs: Infinity })
    try {
      return (await this.#client.tasks.wait(names, call)).exitStatus
    } catch (error) {
      if (signal.aborted) return undefined
      throw error
    }
  }

  /**
   * Kills an exec process and all other processes in its session. Then waits until their output has
   * been copied, and deletes containerd's record of the process.
   */
  async end(names: ExecNames, pid: number): Promise<void> {
    await this.kill(names, pid)
    await this.forget(names)
  }

  async kill(names: ExecNames, pid: number): Promise<void> {
    await this.#client.tasks
      .kill({ ...names, signal: SIGKILL, all: false }, inNamespace())
      .catch(() => undefined)
    if (pid > 0) await this.#cgroups.killSession(names.containerId, pid, KILL_TIMEOUT_MS)
  }

  /** Removes containerd's record of an exited process. */
  async forget(names: ExecNames): Promise<void> {
    for (let attempt = 1; ; attempt++) {
      try {
        await this.#client.tasks.deleteProcess(names, inNamespace())
        return
      } catch (error) {
        // Ignore `not-found`: containerd has already dropped its record of the exec process if the
        // container was removed.
        if (isCode(error, 'not-found')) return
        if (attempt === DELETE_ATTEMPTS) throw error
      }
      await delay(DELETE_RETRY_MS)
    }
  }

  /**
   * Returns the process ID of a command in a container. Returns 0 if the process cannot be found.
   */
  async findPid(names: ExecNames): Promise<number> {
    const found = await this.#client.tasks.get(names, inNamespace()).catch(() => undefined)
    return found?.process?.pid ?? 0
  }
}

/**
 * Builds the request that creates an exec process. Its stdio streams are given as paths to named
 * pipes (FIFOs). The process gets /dev/null for any stream that is omitted.
 */
export function newExecRequest(
  names: ExecNames,
  process: OciProcess,
  streams: Partial<Pick<ExecProcessRequest, 'stdin' | 'stdout' | 'stderr'>>,
): ExecProcessRequest {
  return {
    ...emptyExecProcessRequest,
    ...names,
    // containerd refuses a terminal whose output has no destination.
    stdout: process.terminal ? '/dev/null' : '',
    ...streams,
    terminal: process.terminal,
    spec: { ...emptyAny, typeUrl: PROCESS_TYPE, value: encodeSpec(process) },
  }
}
