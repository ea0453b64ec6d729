/**
 * Reporter: the queue of task statuses that no manager has acknowledged yet. It keeps only the
 * newest status of each task, so it never has more entries than there are tasks. Statuses are sent
 * in batches, one batch at a time. A batch is resent if it times out or if the session ends before
 * it is acknowledged, so each task's newest status is delivered at least once. The reports of
 * jobs for volumes travel in the same batches.
 */
import type { StatusBatch } from '../proto/gen/dispatcher.ts'
import type { TaskStatus } from '../proto/gen/objects.ts'
import type { VolumeReport } from '../proto/gen/volumes.ts'

/** The maximum number of statuses in a batch, as in Docker Swarm. */
export const BATCH_UPDATES_MAX = 1_024

export class Reporter {
  /**
   * The newest unacknowledged status of each task. The status that has waited longest comes first.
   */
  #waiting = new Map<string, TaskStatus>()
  /** The newest unacknowledged report about each job, and about each volume's link. */
  readonly #reports = new Map<string, VolumeReport>()
  #sent:
    | {
        readonly sequence: number
        readonly statuses: Map<string, TaskStatus>
        readonly volumeReports: readonly VolumeReport[]
        readonly atMs: number
      }
    | undefined
  #lastSequence = 0

  get waiting(): number {
    return this.#waiting.size
  }

  /**
   * Queues a task's status, replacing any older queued status for that task. The status is sent
   * even if an identical one was sent before, because the managers may have lost it.
   */
  enqueue(taskId: string, status: TaskStatus): void {
    this.#sent?.statuses.delete(taskId)
    this.#waiting.set(taskId, status)
  }

  enqueueReport(report: VolumeReport): void {
    this.#reports.set(keyOf(report), report)
  }

  /** Drops a task's queued status after the managers remove the task from this node. */
  forget(taskId: string): void {
    this.#waiting.delete(taskId)
  }

  /** Starts a new session. Unacknowledged statuses from the previous session are resent. */
  restart(): void {
    this.#sent = undefined
  }

  /**
   * Returns the next batch of statuses to send. Returns undefined if there is nothing to send, or
   * if the managers have not acknowledged the last batch yet.
   */
  take(nowMs: number, timeoutMs: number): StatusBatch | undefined {
    if (this.#sent !== undefined && nowMs - this.#sent.atMs < timeoutMs) return undefined
    this.#sent = undefined
    if (this.#waiting.size + this.#reports.size === 0) return undefined
    const statuses = new Map([...this.#waiting].slice(0, BATCH_UPDATES_MAX))
    const volumeReports = [...this.#reports.values()].slice(0, BATCH_UPDATES_MAX)
    this.#lastSequence += 1
    this.#sent = { sequence: this.#lastSequence, statuses, volumeReports, atMs: nowMs }
    const updates = [...statuses].map(([taskId, status]) => ({ taskId, status }))
    return { sequence: this.#lastSequence, updates, volumeReports }
  }

  /**
   * Records that the managers have stored the batch with this sequence number. Statuses that have
   * changed since the batch was sent stay in the queue.
   */
  acknowledge(sequence: number): void {
    const sent = this.#sent
    if (sent === undefined || sent.sequence !== sequence) return
    this.#sent = undefined
    for (const [taskId, status] of sent.statuses)
      if (this.#waiting.get(taskId) === status) this.#waiting.delete(taskId)
    for (const report of sent.volumeReports)
      if (this.#reports.get(keyOf(report)) === report) this.#reports.delete(keyOf(report))
  }
}

/** A checkpoint's job runs beside the volume's other job, and must not replace that one's result. */
function keyOf({ volumeId, jobId, linkFault, finding }: VolumeReport): string {
  if (finding !== undefined) return `${volumeId} finding ${finding.lostCheckpointIds}`
  return `${volumeId} ${linkFault === undefined ? jobId : 'link'}`
}
