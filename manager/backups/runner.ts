/**
 * BackupRunner is the state machine that makes the swarm's own backups while its manager leads. It
 * compares the stored run with its own job at each tick, so a write that is lost is simply sent
 * again. `requests.ts` refuses the writes that an outdated view causes.
 *
 * A run that another runner began counts as failed, and is repeated after a short pause that doubles.
 * Without a pause, a backup that ends its daemon could end one manager after the other.
 */

import { formatMilliseconds } from '../../lib/amount.ts'
import {
  type BackupRun,
  type BackupRunResult,
  type BackupScheduleChange,
  emptyBackupRunResult,
} from '../../proto/gen/backup-schedule.ts'
import type { BackupRetention, BackupSettings } from '../../proto/gen/specs.ts'
import type { BackupAccess } from '../../proto/gen/volumes.ts'
import { newError } from '../../rules/reasons/codes.ts'
import { expectsSwarmRepository, getBackupSchedule } from '../model/backup-schedule.ts'
import { awaitsTurn } from '../model/backups/queue.ts'
import { getCheckEveryMs, getClaimedAccess, getTimeoutMs } from '../model/volumes/backups.ts'
import type { View } from '../store/view.ts'
import { ChangeWatch } from './changes.ts'
import { canBegin } from './requests.ts'

export type BackupOrder = {
  readonly runId: string
  readonly swarmId: string
  readonly series: string
  readonly access: BackupAccess
  readonly keep: BackupRetention | undefined
  readonly isRequested: boolean
  readonly expectsRepository: boolean
  /** Whether the backup counts only after the repository was checked, and the file was read back. */
  readonly checks: boolean
}

/** The caller reports the end of what `start` began to `ended`, unless it got `abort` first. */
export type RunnerEffect =
  | { readonly kind: 'write'; readonly change: BackupScheduleChange }
  | { readonly kind: 'start'; readonly order: BackupOrder }
  | { readonly kind: 'abort' }

/** The result of a backup that another leader began. */
const INTERRUPTED: BackupRunResult = {
  ...emptyBackupRunResult,
  ...newError('it was interrupted, because the leader changed or restarted', ['interrupted']),
}

export class BackupRunner {
  readonly #nodeId: string
  readonly #runnerId: string
  readonly #changes = new ChangeWatch()
  #job: { readonly runId: string; readonly result?: BackupRunResult } | undefined

  constructor(nodeId: string, runnerId: string) {
    this.#nodeId = nodeId
    this.#runnerId = runnerId
  }

  /** Returns the next thing to do, if there is one. */
  tick(view: View, isLeading: boolean, wallMs: number): RunnerEffect | undefined {
    const { run, series, settings, checkedWallMs } = getBackupSchedule(view)
    const job = this.#job
    if (job !== undefined && job.runId === run?.id) {
      if (job.result !== undefined) return newEnd(run.id, job.result)
      if (isLeading) return findTimeout(run, settings, wallMs)
    }
    this.#job = undefined
    if (job !== undefined && job.result === undefined) return { kind: 'abort' }
    if (!isLeading) return undefined
    const followsChange = this.#changes.isDue(view, wallMs)
    if (canBegin(view, wallMs, followsChange)) {
      const begin = { nodeId: this.#nodeId, runnerId: this.#runnerId, followsChange }
      return { kind: 'write', change: { body: { kind: 'begin', begin } } }
    }
    const [cluster] = view.clusters.list()
    if (!run?.nodeId || cluster === undefined || settings?.destination === undefined)
      return undefined
    if (run.runnerId !== this.#runnerId) return newEnd(run.id, INTERRUPTED)
    if (awaitsTurn(view, run, wallMs)) return undefined
    this.#job = { runId: run.id }
    const access = getClaimedAccess(view, settings.destination)
    const everyMs = getCheckEveryMs(settings)
    const checks = everyMs > 0 && (checkedWallMs === 0 || wallMs >= checkedWallMs + everyMs)
    const order = {
      runId: run.id,
      swarmId: cluster.id,
      series,
      access,
      keep: settings.keep,
      isRequested: run.isRequested,
      expectsRepository: expectsSwarmRepository(getBackupSchedule(view)),
      checks,
    }
    return { kind: 'start', order }
  }

  ended(runId: string, result: BackupRunResult): void {
    if (this.#job?.runId === runId) this.#job = { runId, result }
  }
}

/** The job is aborted at the tick after the run has ended. */
function findTimeout(
  run: BackupRun,
  settings: BackupSettings | undefined,
  wallMs: number,
): RunnerEffect | undefined {
  const limitMs = getTimeoutMs(settings, true)
  if (wallMs < run.startedWallMs + limitMs) return undefined
  const error = `it did not end within ${formatMilliseconds(limitMs)}: check its repository, or raise --timeout`
  return newEnd(run.id, { ...emptyBackupRunResult, error })
}

function newEnd(id: string, result: BackupRunResult): RunnerEffect {
  return { kind: 'write', change: { body: { kind: 'end', end: { id, result } } } }
}
