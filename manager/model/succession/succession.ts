/**
 * Tells a new task what it must match before it takes over from an earlier one (`Succession`). Its
 * agent does the waiting (`agent/settling.ts`). `shared-volumes.ts` says when both may run at once.
 */
import { MINUTE_MS } from '../../../lib/clock.ts'
import { isEqual } from '../../../lib/equal.ts'
import { emptySuccession, type Service, type Task } from '../../../proto/gen/objects.ts'
import { listDeclaredPorts } from '../../../rules/routes/declared-ports.ts'
import { listWrittenMounts } from '../../../rules/volume-mounts.ts'
import type { View } from '../../store/view.ts'
import { isSameProgram } from '../outdated-task.ts'
import { isJobTask } from '../task.ts'
import { findCurrentStatus, isRollback } from '../update-status.ts'
import { mayShareVolumes } from './shared-volumes.ts'

export const LISTEN_WITHIN_MS: number = 5 * MINUTE_MS
/** A version that has the data to itself may be migrating it, and must not be stopped lightly. */
export const MIGRATE_WITHIN_MS: number = 15 * MINUTE_MS

/** `before` is the task that the new one replaces, or another one of the service. */
export function withSuccession(
  view: View,
  service: Service,
  task: Task,
  before: Task | undefined,
): Task {
  if (before === undefined || isJobTask(task)) return task
  const hasRun = before.runningClusterMs > 0
  const { listeningPorts = [] } = (hasRun ? before.status?.activity : before.succession) ?? {}
  const declaredPorts = hasRun
    ? listDeclaredPorts(before)
    : (before.succession?.declaredPorts ?? [])
  const succession = {
    ...emptySuccession,
    listeningPorts,
    declaredPorts: listeningPorts.length > 0 ? declaredPorts : [],
    listenWithinMs: mustListen(service, task, before) ? getLimitMs(view, service, before) : 0,
  }
  return isEqual(succession, emptySuccession) ? task : { ...task, succession }
}

/** A restart or a rollback has no better version to fall back on, so it never fails for this. */
function mustListen(service: Service, task: Task, before: Task): boolean {
  if (isRollback(findCurrentStatus(service))) return false
  if (before.runningClusterMs > 0) return !isSameProgram(before, service)
  return task.madeByUpdate || (before.succession?.listenWithinMs ?? 0) > 0
}

function getLimitMs(view: View, service: Service, before: Task): number {
  const isBeside = (): boolean =>
    service.spec?.update?.order === 'start-first' || mayShareVolumes(view, service, before)
  const writes = listWrittenMounts(service.spec).length > 0
  return writes && !isBeside() ? MIGRATE_WITHIN_MS : LISTEN_WITHIN_MS
}
