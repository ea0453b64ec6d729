/**
 * Decides whether a task that replaces another one must wait for its service's dependencies
 * (docs/start-order.md). It waits for a dependency that has no running task through no fault of its
 * own, for example because its host has restarted. `start-order.ts` covers first starts and updates.
 */
import type { Service, Task } from '../../proto/gen/objects.ts'
import type { ServiceDependency } from '../../proto/gen/specs.ts'
import { isWanted } from '../../proto/task-state.ts'
import { nameKey, slotKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { wasFenced } from './disconnect.ts'
import { heartbeatPeriodOf, MISSED_PERIODS_MAX } from './heartbeat.ts'
import { isJob } from './mode.ts'
import { matchesPlacement } from './outdated-task.ts'
import { compareAge, getState, isInfraFailure } from './task.ts'

/** A new leader gives a silent node one more period, and a node needs another to report. */
const SILENT_PERIODS = MISSED_PERIODS_MAX + 2

export type Absence = ServiceDependency & {
  readonly serviceId: string
  /** The cluster time at which the wait ends by itself. Undefined if the dependency must change. */
  readonly untilMs: number | undefined
}

/** Returns the dependencies that the prepared task `held` must wait for at the cluster time `now`. */
export function listAbsences(view: View, held: Task, now: number): readonly Absence[] {
  const service = view.services.get(held.serviceId)
  // An update has waited for the dependencies already, and a rollback does not wait.
  if (service === undefined || held.madeByUpdate) return []
  return listLasting(view, service, new Set()).flatMap(([dependency, target]): Absence[] => {
    const slots = [
      ...Map.groupBy(view.tasks.by('service', target.id), (task) => slotKey(task)).values(),
    ].map((tasks) => tasks.toSorted(compareAge))
    const outageMs = findOutageMs(view, held)
    const certainMs = slots
      .flat()
      .filter((task) => isUp(task, dependency))
      .reduce((first, task) => Math.min(first, getCertainMs(view, task, outageMs)), Infinity)
    if (certainMs <= now) return []
    const absence = { ...dependency, serviceId: target.id }
    if (certainMs < Infinity) return [{ ...absence, untilMs: certainMs }]
    const isAwaited = slots.some(
      (tasks) => isReturning(view, target, tasks) && !(dependency.optional && isStuck(view, tasks)),
    )
    return isAwaited ? [{ ...absence, untilMs: undefined }] : []
  })
}

/** A job does not run again after an outage, so its own dependencies take its place. */
function listLasting(
  view: View,
  { spec }: Service,
  seen: Set<string>,
): readonly (readonly [ServiceDependency, Service])[] {
  return (spec?.dependencies ?? []).flatMap((dependency) => {
    const [target] = view.services.by('name', nameKey(dependency.service))
    if (target === undefined || seen.has(target.id)) return []
    seen.add(target.id)
    if (!isJob(target)) return [[dependency, target] as const]
    return listLasting(view, target, seen).map(
      ([each, next]) =>
        [{ ...each, optional: each.optional || dependency.optional }, next] as const,
    )
  })
}

/**
 * Returns when the managers learned of a restart that other hosts may have shared: the node of `held`
 * has just returned, or the task before it has ended with its host.
 */
function findOutageMs(view: View, held: Task): number | undefined {
  const upMs = view.nodes.get(held.nodeId)?.stateSinceMs ?? 0
  if (upMs > 0 && held.createdClusterMs < upMs + heartbeatPeriodOf(view)) return upMs
  const last = [...view.tasks.by('slot', slotKey(held) ?? '')]
    .filter(({ status }) => status?.container !== undefined)
    .toSorted(compareAge)
    .at(-1)
  return last !== undefined && isInfraFailure(last) ? last.endedClusterMs : undefined
}

/** Returns whether the last report of the task meets the condition. */
function isUp(task: Task, { condition }: ServiceDependency): boolean {
  if (!isWanted(task.desiredState) || task.lostClusterMs > 0) return false
  const state = getState(task)
  const hasStarted = state === 'starting' && task.status?.container !== undefined
  return state === 'running' || (condition === 'started' && hasStarted)
}

/**
 * Returns the time from which a task's last report can be believed. After a power cut, the store
 * says that a task runs until its node reports or is declared down.
 */
function getCertainMs(view: View, task: Task, outageMs: number | undefined): number {
  const node = view.nodes.get(task.nodeId)
  if (node === undefined || node.status?.state === 'down') return Infinity
  const sinceMs = task.runningClusterMs || task.createdClusterMs
  if (outageMs === undefined || sinceMs >= outageMs) return 0
  if (node.status?.state !== 'ready') return Infinity
  const periodMs = heartbeatPeriodOf(view)
  return Math.max(outageMs + SILENT_PERIODS * periodMs, node.stateSinceMs + periodMs)
}

/** Returns whether the slot will run again, and its last run did not end by its own fault. */
function isReturning(view: View, service: Service, tasks: readonly Task[]): boolean {
  const last = tasks.findLast(({ runningClusterMs }) => runningClusterMs > 0)
  if (last === undefined || last.spec?.restart?.condition === 'none') return false
  const hasExited = ['failed', 'complete'].includes(getState(last))
  if (hasExited && !isInfraFailure(last) && !wasFenced(last)) return false
  if (tasks.some(({ desiredState }) => isWanted(desiredState))) return true
  // A global service has no task for a node that is down, and gets one when the node returns.
  const node = last.slot === 0 ? view.nodes.get(last.nodeId) : undefined
  return (
    node?.spec?.availability === 'active' &&
    matchesPlacement(service, node) &&
    !tasks.slice(tasks.indexOf(last) + 1).some(hasFailed)
  )
}

/** Returns whether the slot has no node, or has failed to start again. */
function isStuck(view: View, tasks: readonly Task[]): boolean {
  const newest = tasks.at(-1)
  if (newest === undefined || view.nodes.get(newest.nodeId)?.status?.state === 'down') return true
  if (getState(newest) === 'pending' && newest.status?.error !== '') return true
  return tasks.slice(tasks.findLastIndex((task) => task.runningClusterMs > 0) + 1).some(hasFailed)
}

function hasFailed(task: Task): boolean {
  return ['failed', 'rejected'].includes(getState(task)) && !isInfraFailure(task)
}
