/**
 * Remembers the containers in which the kernel killed a process for lack of memory (an OOM kill).
 * There are three sources, because none is complete:
 * - containerd's events are lost while the daemon is not connected, and if the cgroup goes too soon.
 * - The cgroup counts the kills, but systemd removes it when the last process ends.
 * - The kernel's log leaves out kills that come in quick succession.
 * `lifecycle.ts` receives the events, and adds the result to the container's exit status.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { isCode } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import type { Container as ContainerRecord } from '../../proto/gen/containerd/containers.ts'
import { isStandaloneId } from '../../rules/standalone-id.ts'
import type { ContainerdClient } from '../containerd/client.ts'
import { setLabels } from '../containerd/container-records.ts'
import { OOM_LABEL, STARTED_LABEL } from '../containerd/labels.ts'
import type { Cgroups } from './host/cgroup.ts'
import { listLoggedOomKills } from './host/kernel-log.ts'

export type OomKillsOptions = {
  readonly client: ContainerdClient
  readonly cgroups: Pick<Cgroups, 'findOomKills'>
  readonly log: Log
  readonly onKill: (taskId: string, atMs: number) => void
}

/** How long an OOM event can lag behind the exit event. The shim sends them independently. */
const LATE_EVENT_MS = 200

export class OomKills {
  readonly #options: OomKillsOptions
  /** The time of each container's last kill. The label is written later, and the write can fail. */
  readonly #lastMs = new Map<string, number>()

  constructor(options: OomKillsOptions) {
    this.#options = options
  }

  /** Stores a kill in the container's label, so that a restarted daemon knows about it. */
  async record(taskId: string, atMs: number): Promise<void> {
    const { client, log, onKill } = this.#options
    this.#lastMs.set(taskId, atMs)
    onKill(taskId, atMs)
    try {
      await setLabels(client, taskId, new Map([[OOM_LABEL, new Date(atMs).toISOString()]]))
    } catch (error) {
      if (isCode(error, 'not-found')) this.forget(taskId)
      else log.warn({ task: taskId, error }, 'could not store that a container ran out of memory')
    }
  }

  forget(taskId: string): void {
    this.#lastMs.delete(taskId)
  }

  /** Whether a running container had a kill. A kill whose event was missed is recorded now. */
  async checkRunning(record: ContainerRecord): Promise<boolean> {
    if (this.#isKnown(record)) return true
    if (!this.#options.cgroups.findOomKills(record.id)) return false
    await this.record(record.id, Date.now())
    return true
  }

  /** Whether an exited container had a kill. `killedPid` is its main process, if SIGKILL ended it. */
  async checkExited(record: ContainerRecord, killedPid: number | undefined): Promise<boolean> {
    if (this.#isKnown(record)) return true
    const count = this.#options.cgroups.findOomKills(record.id)
    if (count !== undefined || killedPid === undefined) return (count ?? 0) > 0
    const pids = listLoggedOomKills(record.id)
    // A standalone container keeps its ID when it restarts, so only the PID identifies this run.
    if (isStandaloneId(record.id) ? pids.includes(killedPid) : pids.length > 0) return true
    await delay(LATE_EVENT_MS)
    return this.#isKnown(record)
  }

  /** Whether a kill is known for the container's current run. Earlier runs do not count. */
  #isKnown({ id, labels }: ContainerRecord): boolean {
    const lastMs = this.#lastMs.get(id) ?? Date.parse(labels.get(OOM_LABEL) ?? '')
    return lastMs >= Date.parse(labels.get(STARTED_LABEL) ?? '')
  }
}
