/**
 * Starts, stops and removes the processes of prepared containers. A task's container is started
 * only once. Stopping a container sends its stop signal, then kills all of its processes if it is
 * still running after the grace period. `lifecycle.ts` monitors the container while it runs.
 */

import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { STOP_GRACE_MS } from '../../lib/docker/defaults.ts'
import { ignoreNotFound, SwarmError } from '../../lib/errors.ts'
import type { Container as ContainerRecord } from '../../proto/gen/containerd/containers.ts'
import { emptyCreateTaskRequest } from '../../proto/gen/containerd/tasks.ts'
import type { Mount } from '../../proto/gen/containerd/types.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { LogDriver } from '../../proto/gen/specs.ts'
import { emptyContainerSpec } from '../../proto/gen/specs.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { isShipped, type LogLimits, parseLogDriver } from '../../rules/log-driver.ts'
import { SIGKILL } from '../../rules/signal.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import { type ContainerdClient, inNamespace } from '../containerd/client.ts'
import { findRecord, setLabels } from '../containerd/container-records.ts'
import { parseImageCheck } from '../containerd/image-check.ts'
import {
  ADDRESS_LABEL,
  formatPorts,
  parseNetworks,
  parseStopSignal,
  STARTED_LABEL,
} from '../containerd/labels.ts'
import type { LimitedRoots } from '../containerd/size-limited-roots.ts'
import type { LogShipping } from '../logs/log-shipping.ts'
import { listFiles } from '../runtime/container-files.ts'
import type { Host } from '../runtime/host.ts'
import type { Contents, Started, Stop } from '../runtime/runtime.ts'
import { type ContainerHost, containerOf } from '../runtime/task-container.ts'
import type { ContainerVolumes } from '../volumes/volumes.ts'
import { makeInput } from './attachment.ts'
import { KILL_TIMEOUT_MS } from './exec-processes.ts'
import type { Cgroups } from './host/cgroup.ts'
import { failedExit, type Lifecycle } from './lifecycle.ts'
import { readLogOrigin } from './log-origin.ts'
import type { Preparation } from './preparation.ts'
import type { SecretFiles } from './secret-files.ts'
import { explainStartError } from './start-error.ts'

export type ProcessesOptions = {
  readonly client: ContainerdClient
  readonly host: Host
  readonly cgroups: Cgroups
  readonly lifecycle: Lifecycle
  readonly preparation: Pick<Preparation, 'take' | 'lease'>
  readonly volumes: ContainerVolumes
  readonly taskDirectory: string
  readonly contents: SecretFiles
  readonly roots: LimitedRoots
  readonly templateHost: ContainerHost
  readonly logShipping?: LogShipping | undefined
  /**
   * Returns the ID of the image (`sha256:…`) with this name. Returns an empty string if the image
   * no longer exists.
   */
  readonly findImageId: (reference: string) => Promise<string>
}

const SHORT_LOGS: LogLimits = { fileBytes: 1_000_000, fileCount: 1 }
const CREATE_TIMEOUT_MS = 120_000

export class Processes {
  readonly #options: ProcessesOptions

  constructor(options: ProcessesOptions) {
    this.#options = options
  }

  /**
   * Starts the container's process. The process might have exited by the time the promise resolves.
   *
   * The parameter `lastPorts` is for standalone containers with host port ranges, as in `-p
   * 8000-8010:80`. It holds the upper end of each range (see `PortOptions`).
   */
  async start(
    task: Task,
    contents?: Contents,
    lastPorts: readonly number[] = [],
  ): Promise<Started> {
    const { client, host, lifecycle, preparation } = this.#options
    const prepared = preparation.take(task.id)
    const found = prepared?.record ?? (await findRecord(client, task.id))
    if (found === undefined) {
      throw new SwarmError('failed-precondition', `task ${task.id} is not prepared`)
    }
    if (found.labels.has(STARTED_LABEL)) {
      throw new SwarmError('failed-precondition', `task ${task.id} has already been started`)
    }
    const giveBack = async (error: unknown): Promise<never> => {
      await host.plugins.release(task.id)
      throw error
    }
    return lifecycle.start(task.id, async () => {
      const record = await preparation.lease(task, found).catch(giveBack)
      const hostPorts = await this.#openPorts(task, record, lastPorts).catch(giveBack)
      await this.#markStarted(task.id, hostPorts).catch(giveBack)
      try {
        await host.plugins.join(task.id)
        const { templateHost, volumes } = this.#options
        const container = containerOf(task, templateHost)
        const files = listFiles(task, container, templateHost, contents)
        await this.#options.contents.write(task.id, files)
        await volumes.open(task.id, container.mounts)
        await this.#create(task, record, prepared?.root ?? (await this.#readRoot(record)))
        await volumes.close(task.id)
        const { pid } = await client.tasks.start(
          { containerId: task.id, execId: '' },
          inNamespace({ deadlineMs: CREATE_TIMEOUT_MS }),
        )
        const { imageCheck, exposedPorts, imageVolumes } = parseImageCheck(record)
        const networks = parseNetworks(record.labels)
        return {
          containerId: task.id,
          pid,
          hostPorts,
          networks,
          imageCheck,
          exposedPorts,
          imageVolumes,
        }
      } catch (cause) {
        const error = explainStartError(cause, task)
        await this.#failStart(task.id, error)
        throw error
      }
    })
  }

  /** Stops the container. Resolves when all of its processes have exited. */
  async stop(id: string, stop: Stop): Promise<void> {
    const record = await findRecord(this.#options.client, id)
    if (record === undefined || !(await this.#isRunning(id))) return
    const signal = stop.signal ?? parseStopSignal(record.labels)
    await this.#kill(id, { signal, all: false })
    if (await this.#endsWithin(id, stop.graceMs ?? STOP_GRACE_MS)) return
    await this.#kill(id, { signal: SIGKILL, all: true })
    if (await this.#endsWithin(id, KILL_TIMEOUT_MS)) return
    await this.#options.cgroups.killAll(id)
    if (await this.#endsWithin(id, KILL_TIMEOUT_MS)) return
    throw new SwarmError('unavailable', `task ${id} did not exit after SIGKILL`, {
      retriable: true,
    })
  }

  async readStopSignal(id: string): Promise<number> {
    return parseStopSignal((await findRecord(this.#options.client, id))?.labels ?? new Map())
  }

  /** Removes the container with its record, files, pipes, logs, network and anonymous volumes. */
  async remove(taskId: string): Promise<void> {
    const { client, host, lifecycle, preparation, volumes, taskDirectory, roots } = this.#options
    preparation.take(taskId)
    if (!lifecycle.isReleased(taskId)) await this.#killAndRelease(taskId)
    await client.containers.delete({ id: taskId }, inNamespace()).catch(ignoreNotFound)
    lifecycle.forget(taskId)
    const snapshot = { snapshotter: host.facts.snapshotter, key: taskId }
    await client.snapshots.remove(snapshot, inNamespace()).catch(ignoreNotFound)
    await roots.remove(taskId)
    await rm(join(host.facts.logDirectory, taskId), { recursive: true, force: true })
    await rm(join(taskDirectory, taskId), { recursive: true, force: true })
    await volumes.remove(taskId)
  }

  async #killAndRelease(taskId: string): Promise<void> {
    if (await this.#isRunning(taskId)) {
      await this.#kill(taskId, { signal: SIGKILL, all: true })
      await this.#endsWithin(taskId, KILL_TIMEOUT_MS)
    }
    await this.#options.lifecycle.release(taskId)
  }

  async #openPorts(
    task: Task,
    record: ContainerRecord,
    lastPorts: readonly number[],
  ): Promise<readonly PortConfig[]> {
    const ports = (task.endpoint?.ports ?? []).filter((port) => port.publishMode === 'host')
    const address = record.labels.get(ADDRESS_LABEL) ?? ''
    // Skip port forwarding if the container has no address of its own. Such a container has no
    // network or uses the host's. In the latter case, the container binds the ports itself, as in
    // Docker.
    if (ports.length === 0 || address === '') return []
    return this.#options.host.openPorts(task.id, { address, ports, lastPorts })
  }

  async #markStarted(taskId: string, hostPorts: readonly PortConfig[]): Promise<void> {
    const labels = new Map([[STARTED_LABEL, new Date().toISOString()], ...formatPorts(hostPorts)])
    await setLabels(this.#options.client, taskId, labels)
  }

  async #readRoot({ snapshotter, snapshotKey: key }: ContainerRecord): Promise<readonly Mount[]> {
    return (await this.#options.client.snapshots.mounts({ snapshotter, key }, inNamespace())).mounts
  }

  async #create(task: Task, record: ContainerRecord, root: readonly Mount[]): Promise<void> {
    const { client, host, taskDirectory, logShipping, findImageId } = this.#options
    const { id: taskId, spec } = task
    const driver = spec?.logDriver ?? task.logDriver
    const { stdoutFifo: stdout, stderrFifo } = await host.openLogs(
      taskId,
      newLimits(taskId, driver),
    )
    if (logShipping !== undefined && isShipped(driver)) {
      const imageId = await findImageId(record.image)
      logShipping.begin(task, readLogOrigin(task, record, imageId))
    }
    const rootfs = await this.#options.roots.apply(taskId, root)
    const { tty: terminal, openStdin } = spec?.container ?? emptyContainerSpec
    const stdin = openStdin ? await makeInput(join(taskDirectory, taskId), host) : ''
    // With a terminal, stdout and stderr are a single stream, so no stderr pipe is needed.
    const streams = { terminal, stdin, stdout, stderr: terminal ? '' : stderrFifo }
    await client.tasks.create(
      { ...emptyCreateTaskRequest, containerId: taskId, rootfs, ...streams },
      inNamespace({ deadlineMs: CREATE_TIMEOUT_MS }),
    )
    await this.#options.cgroups.limitShare(task.share)
  }

  /**
   * Stores a start error as the container's exit status. `start` also throws that error to its
   * caller.
   */
  async #failStart(taskId: string, error: unknown): Promise<void> {
    const { lifecycle } = this.#options
    await lifecycle.storeExit(failedExit(taskId, error)).catch(() => undefined)
    await lifecycle.release(taskId).catch(() => undefined)
  }

  async #isRunning(taskId: string): Promise<boolean> {
    const { lifecycle } = this.#options
    const process = await lifecycle.findProcess(taskId)
    if (process === undefined || process.status === 'stopped') {
      await lifecycle.settle(taskId)
      return false
    }
    return true
  }

  async #endsWithin(taskId: string, timeoutMs: number): Promise<boolean> {
    const { lifecycle } = this.#options
    if ((await lifecycle.waitForExit(taskId, timeoutMs)) !== undefined) return true
    // Also query the process state directly, because containerd's exit event can be late or lost.
    return !(await this.#isRunning(taskId))
  }

  async #kill(
    taskId: string,
    { signal, all }: { readonly signal: number; readonly all: boolean },
  ): Promise<void> {
    const request = { containerId: taskId, execId: '', signal, all }
    // Ignore `not-found`: the container had already exited when the signal was sent.
    await this.#options.client.tasks.kill(request, inNamespace()).catch(ignoreNotFound)
  }
}

/**
 * Returns the size limits for the container's log files. Normally the log driver determines the
 * limits. If the driver stores nothing, a standalone container gets small log files anyway, because
 * `docker attach` reads the output from these files.
 */
function newLimits(taskId: string, driver: LogDriver | undefined): LogLimits {
  const limits = parseLogDriver(driver)
  return limits.fileBytes === 0 && isStandaloneId(taskId) ? SHORT_LOGS : limits
}
