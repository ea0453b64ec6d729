/**
 * The canary reconciler runs the tasks of a service's canary (`model/routes/canary.ts`), and tells
 * the routers their share once they all run. It rolls the service back if one of them fails, or if
 * the leader has found too many errors (`canary-judge.ts`). `restart.ts` and `drain.ts`
 * replace a canary's task that loses its node, as they do in any slot.
 *
 * When the canary is over, its tasks join the stable slots. After a promotion, each of them takes
 * the place of an old task in the same change, and `update.ts` replaces the rest. Otherwise they end.
 */

import { defined } from '../../lib/assert.ts'
import { isEqual } from '../../lib/equal.ts'
import type { Canary, Service, Task } from '../../proto/gen/objects.ts'
import { isWanted } from '../../proto/task-state.ts'
import { newMessage } from '../../rules/reasons/codes.ts'
import { isOwnFailure } from '../model/history/result.ts'
import { withRevision } from '../model/history/service-history.ts'
import { limitNotes, withNotes } from '../model/history/undo.ts'
import { newDirtyTest } from '../model/outdated-task.ts'
import { countCanaryTasks } from '../model/routes/canary.ts'
import { findRouteObstacle } from '../model/routes/claims.ts'
import { keepServiceGuards } from '../model/routes/kept-guards.ts'
import { isWaiting } from '../model/start-order.ts'
import { withSuccession } from '../model/succession/succession.ts'
import { getState, newTask, withDesired } from '../model/task.ts'
import { findCurrentStatus, isPaused, rollBack } from '../model/update-status.ts'
import type { Change } from '../store/change.ts'
import type { Reconcile, Round } from '../store/round.ts'
import type { View } from '../store/view.ts'
import { isServing } from './disruption.ts'
import { CHANGES_PER_ROUND, type KeyOutcome, NOTHING, newServiceReconciler } from './reconciler.ts'
import {
  createTask,
  desiredInSlot,
  endTasks,
  getPlaceDeadlineMs,
  isUnplaced,
  isUp,
  listSlots,
  listWanted,
  type Slot,
  updateTask,
} from './slots.ts'
import { earlier } from './timers.ts'
import { STALL_MS } from './update-stall.ts'

const REASON_LENGTH_MAX = 500

export function newCanaryReconciler(): Reconcile {
  return newServiceReconciler((_, task) => task.canary, reconcileKey)
}

function reconcileKey(round: Round, serviceId: string): KeyOutcome {
  const { view } = round
  const service = view.services.get(serviceId)
  if (service === undefined) return NOTHING
  const { canary } = service
  const slots = listSlots(view, service, 'canary')
  const tasks = slots.flatMap((slot) => slot.tasks)
  if (canary === undefined)
    return tasks.length === 0 ? NOTHING : { changes: joinStable(round, service, slots) }
  const earlierTasks = tasks.filter((task) => task.specVersion < canary.specVersion)
  if (earlierTasks.length > 0) return { changes: earlierTasks.map((task) => retire(round, task)) }
  if (isWaiting(service) || isPaused(findCurrentStatus(service))) return NOTHING
  const failure =
    canary.failure || slots.map((slot) => findFailure(round, service, slot)).find(Boolean)
  if (failure !== undefined) return revert(round, service, failure)
  return reconcileRunning(round, { service, canary }, slots)
}

/** Keeps as many slots filled as the canary's share needs, and stores whether they all serve. */
function reconcileRunning(
  round: Round,
  { service, canary }: { readonly service: Service; readonly canary: Canary },
  slots: readonly Slot[],
): KeyOutcome {
  const { view, now } = round
  const count = countCanaryTasks(service)
  const filled = slots.filter(({ tasks }) => listWanted(tasks).length > 0)
  const up = filled.filter(({ tasks }) => listWanted(tasks).some(isUp))
  const kept = [...new Set([...up, ...filled])].slice(0, count)
  const surplus = slots.filter((slot) => filled.includes(slot) && !kept.includes(slot))
  const created = chooseNumbers(view, service, { kept, count })
    .slice(0, CHANGES_PER_ROUND)
    .map((slot) => {
      // A canary that has shrunk a moment ago may still have a task that stops in this slot.
      const others = slots.find(({ number }) => number === slot)?.tasks ?? []
      const desired = desiredInSlot(round, service, others)
      const origin = { slot, nodeId: '', desired, after: others.at(-1), madeByUpdate: true }
      const made = { ...newTask(service, origin, round), canary: true }
      const stable = [...view.tasks.by('slot', `${service.id}/${slot}`)].find(isUp)
      return createTask(withSuccession(view, service, made, stable))
    })
  const isReady = up.length >= (mayLag(service) ? 1 : count)
  const servingPercent = isReady ? (canary.settings?.percent ?? 0) : canary.servingPercent
  const object = { ...service, canary: { ...canary, isReady, servingPercent } }
  return {
    changes: [
      ...(isEqual(object.canary, canary)
        ? []
        : [{ kind: 'update', table: 'services', object } as const]),
      ...surplus.flatMap(({ tasks }) => endTasks(tasks, 'remove', now)),
      ...created,
    ],
    nextMs: kept
      .flatMap(({ tasks }) => tasks.map((task) => findDeadlineMs(service, task, tasks)))
      .reduce<number | undefined>(earlier, undefined),
  }
}

/** Returns the numbers of the missing slots. They are those of stable slots, where possible. */
function chooseNumbers(
  view: View,
  service: Service,
  { kept, count }: { readonly kept: readonly Slot[]; readonly count: number },
): readonly number[] {
  if (kept.length >= count) return []
  const stable = listSlots(view, service).filter(({ tasks }) => listWanted(tasks).length > 0)
  const numbers = new Set([...kept, ...stable].map(({ number }) => number))
  for (let number = 1; numbers.size < count; number++) numbers.add(number)
  return [...numbers].slice(kept.length, count)
}

/** Returns the cluster time by which the task must run, or undefined if nothing waits for it. */
function findDeadlineMs(service: Service, task: Task, slot: readonly Task[]): number | undefined {
  if (!isWanted(task.desiredState) || task.runningClusterMs > 0) return undefined
  // A task that moves off a drained node serves for as long as its successor has to wait.
  if (listWanted(slot).some(isUp)) return undefined
  if (!isUnplaced(task)) return task.createdClusterMs + STALL_MS
  return mayLag(service) ? undefined : getPlaceDeadlineMs(task)
}

/**
 * Returns whether the canary may have fewer tasks than its share needs. Autoscaling adds tasks to a
 * canary that serves, and neither their start nor a lack of room for them is the version's fault.
 */
function mayLag({ autoscaling, canary }: Service): boolean {
  return autoscaling !== undefined && canary?.isReady === true
}

function findFailure({ now }: Round, service: Service, { tasks }: Slot): string {
  for (const task of tasks) {
    const state = getState(task)
    const error = task.status?.error ?? ''
    const name = `canary task ${task.id.slice(0, 12)}`
    if (isOwnFailure(task)) return `${name} failed: ${error}`
    if (isWanted(task.desiredState) && state === 'complete') return `${name} exited`
    if (now >= (findDeadlineMs(service, task, tasks) ?? Infinity))
      return `${name} did not start: ${error || `it is ${state}`}`
  }
  return ''
}

function revert({ view, now, wallMs }: Round, service: Service, failure: string): KeyOutcome {
  const cause = failure.slice(0, REASON_LENGTH_MAX)
  const code = service.canary?.failure ? 'canary-failed-requests' : 'canary-failed-task'
  const { spec: old, notes } = keepServiceGuards(view, service.spec, service.previousSpec)
  const message = [`update rolled back because ${cause}`, ...limitNotes(notes)].join('; ')
  const said = newMessage(message, ['rolled-back', code], cause)
  // A bad canary must end even if the old routes cannot return. The service then keeps its labels.
  const isBlocked = findRouteObstacle(view, { ...service, previousSpec: old }) !== undefined
  const previousSpec = old && isBlocked ? { ...old, annotations: service.spec?.annotations } : old
  const rolledBack = defined(
    rollBack({ ...withNotes(service, notes), previousSpec }, { now, wallMs, ...said }),
    'a canary has a stable spec',
  )
  const object = withRevision({ view, now, wallMs, author: '' }, rolledBack, 'failed')
  return { changes: [{ kind: 'update', table: 'services', object }] }
}

/**
 * Moves the tasks of a canary that is over into the stable slots. Those that serve the service's
 * current spec stay, and as many old slots stop serving. So blue/green switches at once.
 */
function joinStable(round: Round, service: Service, slots: readonly Slot[]): readonly Change[] {
  const { view, now } = round
  const isDirty = newDirtyTest(service, (id) => view.nodes.get(id))
  const promoted = new Map(
    slots.flatMap(({ number, tasks }) => {
      const task = listWanted(tasks).findLast(
        (each) => isUp(each) && isServing(view, each) && !isDirty(each),
      )
      return task === undefined ? [] : [[number, task] as const]
    }),
  )
  const stable = listSlots(view, service).filter(({ tasks }) => listWanted(tasks).length > 0)
  const twins = stable.filter(({ number }) => promoted.has(number))
  const others = stable.filter(({ number }) => !promoted.has(number))
  return [
    ...slots.flatMap(({ number, tasks }) =>
      tasks.map((task) =>
        promoted.get(number) === task
          ? updateTask({ ...task, canary: false })
          : retire(round, task),
      ),
    ),
    ...twins.flatMap(({ tasks }) => endTasks(tasks, 'shutdown', now)),
    ...others
      .slice(0, promoted.size - twins.length)
      .flatMap(({ tasks }) => endTasks(tasks, 'remove', now)),
  ]
}

/** Stops a canary's task, and adds it to the history of the stable slot with its number. */
function retire({ now }: Round, task: Task): Change {
  const ended = isWanted(task.desiredState) ? withDesired(task, 'shutdown', now) : task
  return updateTask({ ...ended, canary: false, madeByUpdate: false })
}
