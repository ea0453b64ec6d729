/**
 * Protects the last good tasks in an update that follows a failed one. The update begins in the
 * slots that have lost their good task. The others wait until a new task has run for the `monitor`
 * period. Once the update has counted a failure, `update-failures.ts` decides alone.
 */
import type { Task } from '../../proto/gen/objects.ts'
import { isOwnFailure } from '../model/history/result.ts'
import { isSameProgram } from '../model/outdated-task.ts'
import { getState } from '../model/task.ts'
import { isRollback } from '../model/update-status.ts'
import type { SlotWork } from './slot-work.ts'
import { isUnplaced } from './slots.ts'
import { earlier } from './timers.ts'
import { getMonitorMs, type Update } from './update-failures.ts'

export type Caution = {
  /** The slots in which the update must not begin yet. */
  readonly spared: ReadonlySet<SlotWork>
  /** The cluster time at which a new task will have run for long enough. */
  readonly untilMs?: number | undefined
  /** A new task that has failed. The update did not count it, because a restart created it. */
  readonly culprit?: Task | undefined
}

const NO_CAUTION: Caution = { spared: new Set() }

export function assessCaution(now: number, { service, status, config, works }: Update): Caution {
  if (service.trial?.followsFailure !== true || isRollback(status)) return NO_CAUTION
  if (config.failureAction === 'continue' || status.failedTaskIds.length > 0) return NO_CAUTION
  const good = { ...service, spec: service.previousSpec, specVersion: service.previousSpecVersion }
  const isGood = ({ isServing, old }: SlotWork): boolean =>
    isServing && old.some((task) => isSameProgram(task, good))
  const spared = new Set(works.filter((work) => work.kind === 'due' && isGood(work)))
  const first = works.filter((work) => !isGood(work) && canTry(work))
  if (spared.size === 0 || first.length === 0) return NO_CAUTION
  const untilMs = first
    .flatMap(({ keep }) => (keep !== undefined && getState(keep) === 'running' ? [keep] : []))
    .map(({ runningClusterMs }) => runningClusterMs + getMonitorMs(config))
    .reduce<number | undefined>(earlier, undefined)
  if (untilMs !== undefined && untilMs <= now) return NO_CAUTION
  const culprit = first
    .flatMap(({ slot }) => slot.tasks)
    .filter((task) => isOwnFailure(task) || getState(task) === 'complete')
    .find((task) => task.endedClusterMs > status.startedClusterMs && isSameProgram(task, service))
  return { spared, untilMs, culprit }
}

/** Returns whether the new version can run in this slot. Otherwise the wait would never end. */
function canTry({ kind, keep }: SlotWork): boolean {
  return keep === undefined ? kind === 'due' : kind !== 'postponed' && !isUnplaced(keep)
}
