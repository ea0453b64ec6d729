/**
 * Checks updates and rollbacks. `slots.ts` has further checks of `--update-parallelism`.
 * - U1: an update completes only after each new task has run for the `--update-monitor` period.
 * - U2: a new task that ends within that period counts as a failure. Too many failures stop the
 *   update.
 * - U3: an update waits for `--update-delay` after each replica that it replaces.
 * - U4: the update's status makes only allowed transitions. The managers roll back only a
 *   change that has failed, unless its failure action keeps it. They restore exactly an earlier spec,
 *   except that a port which the failed change has closed stays closed. A failed rollback is paused, never rolled back.
 * - U5: a spec that worked becomes the target of a rollback, and one that failed does not. The
 *   history keeps each replaced spec unchanged.
 */
import { FOLLOW_LABEL } from '../../../lib/docker/follow-label.ts'
import { isEqual } from '../../../lib/equal.ts'
import { isSameSpec } from '../../../manager/model/stacks.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Service, Task, UpdateStatus } from '../../../proto/gen/objects.ts'
import {
  emptyTaskSpec,
  emptyUpdateConfig,
  type ServiceSpec,
  type UpdateConfig,
} from '../../../proto/gen/specs.ts'
import { TaskStateNumber } from '../../../proto/gen/types.ts'
import { withKeptFence, withoutLogin, withoutVersions } from './asked.ts'
import { isReady, satisfiesAll } from './places.ts'
import { isUnplaced, isWaiting, slotOf } from './slots.ts'
import type { Step, StepChecker, TaskStep } from './step.ts'
import { hasEnded, isUpToDate, isWanted, stateOf } from './task-facts.ts'
import { isSpecKept } from './upgrade.ts'

/** How long an update monitors its new tasks if the service has no update config. */
const MONITOR_MS = 5_000
/**
 * If an update's `monitor` setting does not exceed its `delay` setting, the effective monitor
 * period is `delay` plus this margin.
 */
const MARGIN_MS = 1_000

type State = UpdateStatus['state'] | 'none'

/**
 * Maps each state of an update to the states that may directly precede it. The table applies only
 * while the service's spec stays the same, because a new spec starts a new update.
 */
const FROM: Readonly<Record<State, readonly State[]>> = {
  none: [],
  // A completed update starts again if it finds tasks with an old spec later, for example on a node
  // that was paused at first.
  updating: ['none', 'completed', 'rollback-completed'],
  paused: ['none', 'updating', 'completed', 'rollback-completed'],
  completed: ['updating'],
  'rollback-started': [],
  'rollback-paused': ['rollback-started'],
  'rollback-completed': ['rollback-started'],
}

export class UpdateChecker implements StepChecker {
  *check(step: Step): Iterable<string> {
    for (const id of step.services) {
      const [before, after] = [step.before.services.get(id), step.after.services.get(id)]
      if (before === undefined || after === undefined) continue
      yield* checkStatus(step.before, before, after)
      yield* checkTarget(step, before, after)
      yield* checkFormerSpecs(step.before, before, after)
      yield* checkEnd(step, before, after)
      yield* checkTooMany(step, before, after)
    }
    const begun = new Set<string>()
    for (const task of step.tasks) {
      yield* checkCounted(step, task)
      if (isBegun(step, task)) begun.add(task.after?.serviceId ?? '')
    }
    for (const id of begun) yield* checkDelay(step, id)
  }
}

/**
 * Checks that the update status makes only allowed transitions, and that every change to the spec
 * also changes the spec version (rule U4).
 */
function* checkStatus(view: View, before: Service, after: Service): Iterable<string> {
  const { id } = after
  const [was, is] = [stateAt(before), stateAt(after)]
  if (after.specVersion === before.specVersion) {
    if (was !== is && !FROM[is].includes(was) && !isByCompletion(before, is))
      yield `U4: the update of service ${id} was ${was} and is ${is}`
    if (
      !isSpecKept(view, before.spec, after.spec) ||
      !isSpecKept(view, before.previousSpec, after.previousSpec)
    )
      yield `U4: the specs of service ${id} changed without a new version`
    return
  }
  const { targetSpecVersion, message = '' } = after.updateStatus ?? {}
  if (targetSpecVersion !== before.specVersion + 1 || !message.startsWith('update rolled back'))
    return
  if (was.startsWith('rollback') && was !== 'rollback-completed')
    yield `U4: a rollback of service ${id} was rolled back`
  if (message.startsWith('update rolled back because')) {
    // A canary that fails is rolled back whatever the failure action says.
    if (before.canary === undefined) yield* checkVerdict(before)
    yield* checkRestored(view, before, after)
    return
  }
  if (before.spec?.update?.failureAction !== 'rollback')
    yield `U4: the update of service ${id} was rolled back without a request`
  const wanted = before.previousSpec && withClosedPorts(view, before.previousSpec, before, after)
  if (!isSpecKept(view, wanted, after.spec) || after.previousSpec !== undefined)
    yield `U4: service ${id} was rolled back, but not to the previous spec`
}

/** Checks that a verdict may roll the service back (rule U4). */
function* checkVerdict(before: Service): Iterable<string> {
  const { id, spec, verification } = before
  if (verification?.change !== 'deployment' || !['open', 'failed'].includes(verification.state))
    yield `U4: service ${id} was rolled back, but no change of it has failed`
  const label = spec?.annotations?.labels.get(FOLLOW_LABEL) ?? ''
  const isAsked = spec?.update?.failureAction === 'rollback'
  if (!mayRollBack(spec) || (label.includes('rollback=false') && !isAsked && isFollowed(before)))
    yield `U4: service ${id} was rolled back, although it asks to keep a failed change`
}

/**
 * A verdict may undo several unproven changes, but it keeps a scaling that came after them. A spec
 * from the history gets the present secrets and login.
 */
function* checkRestored(view: View, before: Service, after: Service): Iterable<string> {
  const { id, spec, previousSpec, history } = before
  const given = after.spec?.task ?? emptyTaskSpec
  const isRestored = (former: ServiceSpec | undefined, isOlder: boolean): boolean => {
    if (former?.task === undefined || after.spec === undefined) return false
    const [task, got] = [withKeptFence(former.task, given), given].map((each) =>
      isOlder ? withoutVersions(withoutLogin(each)) : each,
    )
    const restored = { ...after.spec, task: got }
    return [former.mode, spec?.mode].some((mode) =>
      isSpecKept(view, withClosedPorts(view, { ...former, task, mode }, before, after), restored),
    )
  }
  if (!isRestored(previousSpec, false) && !history.some((entry) => isRestored(entry.spec, true)))
    yield `U4: service ${id} was rolled back, but not to an earlier spec`
}

/**
 * If the failed spec lacks a port of the former one, the rollback may mix the ports of both. It must
 * then publish no number that was closed. One in host mode is open while a task runs with it.
 */
function withClosedPorts(
  view: View,
  former: ServiceSpec,
  before: Service,
  after: Service,
): ServiceSpec {
  const [old = [], failed = [], given = []] = [former, before.spec, after.spec].map(
    (spec) => spec?.endpoint?.ports ?? [],
  )
  const isIn = (ports: typeof old, port: (typeof old)[number]): boolean =>
    ports.some((each) => isEqual(each, port))
  const held = [...view.tasks.by('service', before.id)]
    .filter((task) => !hasEnded(task))
    .flatMap(({ endpoint }) => endpoint?.ports.filter((port) => port.publishMode === 'host') ?? [])
  const wasOpen = ({ publishedPort }: (typeof old)[number]): boolean =>
    [...failed, ...held].some((each) => each.publishedPort === publishedPort)
  if (old.every((port) => isIn(failed, port))) return former
  const isRight =
    given.every((port) => isIn(failed, port) || (isIn(old, port) && wasOpen(port))) &&
    old.every((port) => !isIn(failed, port) || isIn(given, port))
  return isRight
    ? { ...former, endpoint: after.spec?.endpoint }
    : { ...former, endpoint: before.spec?.endpoint }
}

/** Whether the spec names no failure action, or asks for a rollback. */
export function mayRollBack(spec: ServiceSpec | undefined): boolean {
  const { omitsAction = true, failureAction } = spec?.update ?? {}
  return omitsAction || failureAction === 'rollback'
}

function isFollowed({ spec, previousSpec, following }: Service): boolean {
  const [image, old] = [spec, previousSpec].map((each) => each?.task?.container?.image)
  return image === following?.deployed && image !== old
}

/** Checks that a history keeps, for each revision, the spec that the service had then (rule U5). */
function* checkFormerSpecs(view: View, before: Service, after: Service): Iterable<string> {
  if (after.specVersion === before.specVersion) return
  const known = [{ number: before.specVersion, spec: before.spec }, ...before.history]
  for (const { number, spec } of after.history) {
    const was = known.find((each) => each.number === number)
    if (
      spec !== undefined &&
      was !== undefined &&
      !isSameSpec(spec, was.spec) &&
      !isSpecKept(view, was.spec, spec)
    )
      yield `U5: revision ${number} of service ${after.id} has another spec than it had`
  }
}

/** Checks the rollback target after a change whose replaced spec has a clear result (rule U5). */
function* checkTarget(step: Step, before: Service, after: Service): Iterable<string> {
  if (after.specVersion !== before.specVersion + 1) return
  if (before.previousSpec === undefined || after.previousSpec === undefined) return
  if (isEqual(before.previousSpec.task, before.spec?.task)) return
  // The log entry may hold reports of tasks from just before the change.
  const tasks = [step.before, step.after].flatMap((view) => [...view.tasks.by('service', after.id)])
  const has = (states: readonly string[], among: readonly Task[]): boolean =>
    among.some((task) => states.includes(stateOf(task)))
  const own = tasks.filter((task) => isEqual(task.spec?.container, before.spec?.task?.container))
  const hasFailures = (before.updateStatus?.failedTaskIds.length ?? 0) > 0
  const stored = before.trial?.result ?? 'unknown'
  if (after.previousSpecVersion === before.specVersion) {
    if (hasFailures && stored !== 'succeeded' && !has(['running', 'complete'], own))
      yield `U5: the failed spec of service ${after.id} became the target of a rollback`
  } else if (stateAt(before) === 'completed' && !hasFailures && stored !== 'failed') {
    // Without restarts, a task that was given up before its end has proved nothing.
    const isCutShort =
      before.spec?.task?.restart?.condition === 'none' &&
      own.some(
        (task) =>
          !isWanted(task) &&
          (stateOf(task) !== 'complete' || task.desiredClusterMs < task.endedClusterMs) &&
          !own.some((each) => each.replaces === task.id && each.specVersion <= before.specVersion),
      )
    // One entry can report a crash, delete the task for the history's limit, and roll back.
    const hasVanished = own.some(
      (task) => isWanted(task) && task.nodeId !== '' && !step.after.tasks.get(task.id),
    )
    if (
      !isCutShort &&
      !hasVanished &&
      tasks.every((task) => !isWanted(task) || task.specVersion >= before.specVersion) &&
      !has(['failed', 'rejected'], tasks)
    )
      yield `U5: the spec of service ${after.id} worked, but a rollback would skip it`
  }
}

/**
 * Whether the checker could have missed the state `rollback-completed`. One log entry can batch two
 * state changes, and the checker sees only the result.
 */
function isByCompletion(before: Service, is: State): boolean {
  const hasConverged = (before.updateStatus?.convergedClusterMs ?? 0) > 0
  return (
    stateAt(before) === 'rollback-started' &&
    hasConverged &&
    FROM[is].includes('rollback-completed')
  )
}

/**
 * Returns the state of the update that rolls out the service's current spec. Returns `none` if that
 * update has not started. This is the case if `updateStatus` still describes an earlier spec
 * version, or if the update is waiting for other services.
 */
function stateAt({ updateStatus, specVersion }: Service): State {
  if (updateStatus?.targetSpecVersion !== specVersion) return 'none'
  const isWait = /^update (?:waits for |paused due to its dependencies)/.test(updateStatus.message)
  return isWait ? 'none' : updateStatus.state
}

/**
 * Checks that an update's tasks were monitored long enough before it is marked as completed (rule
 * U1).
 */
function* checkEnd(
  { before: earlier, after: view }: Step,
  before: Service,
  after: Service,
): Iterable<string> {
  const state = stateAt(after)
  if (state !== 'completed' && state !== 'rollback-completed') return
  if (after.specVersion !== before.specVersion || stateAt(before) === state) return
  const monitorMs = monitorOf(configOf(after))
  for (const task of view.tasks.by('service', after.id)) {
    // An update does not wait for tasks that fit on no node, so ignore them. Also ignore tasks that
    // fit on no node before this log entry: they might have been placed after the update completed.
    const was = earlier.tasks.get(task.id)
    const isLeftOut = isUnplaced(task) || (was !== undefined && isUnplaced(was))
    if (!isOfUpdate(task, after) || !isWanted(task) || isLeftOut) continue
    const upMs = task.runningClusterMs || task.endedClusterMs
    if (upMs === 0) yield `U1: the update of service ${after.id} is ${state} before ${task.id} ran`
    else if (view.timeMs < upMs + monitorMs)
      yield `U1: the update of service ${after.id} is ${state} ${view.timeMs - upMs} ms after ${task.id} came up, and its monitor time is ${monitorMs} ms`
  }
}

/**
 * Checks that a task that exits on its own within the monitor period counts as an update failure
 * (rule U2).
 */
function* checkCounted({ before, after }: Step, { before: was, after: task }: TaskStep) {
  if (was === undefined || task === undefined || !isWanted(was) || isWanted(task)) return
  // The failure of a canary's task is not counted, because it ends the update at once.
  if (was.canary) return
  const services = [before, after].map((view) => view.services.get(task.serviceId))
  const [earlier, service] = services
  if (earlier === undefined || service === undefined || !isOfUpdate(task, earlier)) return
  if (!isGoing(stateAt(earlier)) || !isGoing(stateAt(service))) return
  if (service.specVersion !== earlier.specVersion || isToldInTime(was, task)) return
  if (task.slot === 0 && [before, after].some((view) => !isToRun(view, task))) return
  const { status, runningClusterMs, endedClusterMs } = task
  const number = TaskStateNumber[stateOf(task)]
  const hasEnded = number >= TaskStateNumber.complete && stateOf(task) !== 'orphaned'
  // A task does not count as a failure of the update if it exited while its daemon or host was
  // down. Neither does a task that its agent stopped after losing contact with the managers.
  if (!hasEnded || status?.unseen === true || status?.fenced === true) return
  // A one-time service is meant to end with 0. Its last task was no server, because it ended by itself.
  const last = before.tasks.get(task.replaces) ?? after.tasks.get(task.replaces)
  const isOneTime =
    (task.spec?.restart?.condition ?? 'any') !== 'any' &&
    [last && stateOf(last), after.tasks.get(task.replaces)?.status?.state].some((state) =>
      ['complete', 'failed', 'rejected'].includes(state ?? ''),
    )
  // A run that was cut short had been given up before the update began.
  const isRetry =
    last?.spec?.restart?.condition === 'none' &&
    last.desiredState === 'shutdown' &&
    last.desiredClusterMs < task.createdClusterMs &&
    (task.spec?.restart?.condition ?? 'any') !== 'any'
  if ((isOneTime || isRetry) && stateOf(task) === 'complete') return
  if (runningClusterMs > 0 && endedClusterMs - runningClusterMs > monitorOf(configOf(service)))
    return
  if (service.updateStatus?.failedTaskIds.includes(task.id) !== true)
    yield `U2: task ${task.id} ended ${endedClusterMs - runningClusterMs} ms after it ran, and the update of service ${service.id} did not count it`
}

/**
 * Whether a global service still needs its task on the node. It does if the node accepts tasks and
 * satisfies the service's constraints.
 */
function isToRun(view: View, { nodeId, serviceId }: Task): boolean {
  const node = view.nodes.get(nodeId)
  const placement = view.services.get(serviceId)?.spec?.task?.placement
  return node !== undefined && isReady(node) && satisfiesAll(node, placement?.constraints ?? [])
}

/**
 * Whether the managers told the task to stop before it ended. Also returns true if the order is
 * unknown, because one log entry contains both events.
 */
function isToldInTime(was: Task, task: Task): boolean {
  const wasOver = TaskStateNumber[stateOf(was)] >= TaskStateNumber.complete
  return !wasOver && task.desiredClusterMs <= task.endedClusterMs
}

/** Checks that an update stops when its failures exceed the allowed ratio (rule U2). */
function* checkTooMany(step: Step, before: Service, after: Service): Iterable<string> {
  const { failedTaskIds = [] } = after.updateStatus ?? {}
  const isCounted = failedTaskIds.length > (before.updateStatus?.failedTaskIds.length ?? 0)
  if (!isGoing(stateAt(after)) || after.specVersion !== before.specVersion || !isCounted) return
  const { failureAction, maxFailureRatio } = configOf(after)
  const slots = Math.max(countSlots(step.before, after.id), countSlots(step.after, after.id))
  if (failureAction !== 'continue' && failedTaskIds.length / slots > maxFailureRatio)
    yield `U2: the update of service ${after.id} goes on with ${failedTaskIds.length} failures in ${slots} slots`
}

function countSlots(view: View, id: string): number {
  return new Set([...view.tasks.by('service', id)].map(slotOf)).size
}

/**
 * Whether the task is an update's first attempt in its slot. Returns false for a retry: the
 * replaced task also came from an update and had the same spec.
 */
function isBegun({ before: view, after: now }: Step, { before, after }: TaskStep): boolean {
  if (before !== undefined || after?.madeByUpdate !== true) return false
  const replaced = view.tasks.get(after.replaces) ?? now.tasks.get(after.replaces)
  const service = now.services.get(after.serviceId)
  if (replaced?.madeByUpdate !== true || service === undefined) return true
  return replaced.specVersion !== after.specVersion && !isUpToDate(replaced, service)
}

/**
 * Whether the slot got its new task because the old task exited on its own. Such a replacement uses
 * the current spec, but it is a restart and does not count toward the update's parallelism.
 */
function isRestarted(view: View, serviceId: string, slot: string): boolean {
  const made = [...view.tasks.by('service', serviceId)].filter(
    (task) => isWanted(task) && slotOf(task) === slot,
  )
  return made.every(({ replaces }) => {
    const old = view.tasks.get(replaces)
    return old !== undefined && hasEnded(old)
  })
}

/**
 * Checks that an update waits for its configured delay after replacing each slot (rule U3). The
 * delay begins when the slot's new task starts. Until the delay ends, the slot counts toward the
 * update's parallelism.
 */
function* checkDelay({ before, after }: Step, id: string): Iterable<string> {
  const [was, service] = [before.services.get(id), after.services.get(id)]
  if (service === undefined || was?.specVersion !== service.specVersion) return
  if (!isGoing(stateAt(was)) || !isGoing(stateAt(service))) return
  const { parallelism, delayMs } = configOf(service)
  if (parallelism === 0 || delayMs === 0) return
  const known = listBusy(before, was, { timeMs: after.timeMs, delayMs })
  const now = listBusy(after, service, { timeMs: after.timeMs, delayMs })
  // An earlier update to an identical spec might have begun work on some slots. Do not count those
  // as begun by the current update.
  const begun = listBusy(before, was, { timeMs: after.timeMs, delayMs, isAnyVersion: true })
  const isNew = [...now].some((slot) => !begun.has(slot) && !isRestarted(after, id, slot))
  const waiting = [...after.tasks.by('service', id)].filter((task) => isWaiting(after, task))
  const taken = [...now].filter((slot) => !waiting.map(slotOf).includes(slot))
  if (isNew && taken.length > Math.max(parallelism, known.size))
    yield `U3: the update of service ${id} takes ${taken.length} slots, of which ${known.size} came up less than ${delayMs} ms ago or not yet, and ${parallelism} are allowed`
}

type Busy = { readonly timeMs: number; readonly delayMs: number; readonly isAnyVersion?: boolean }

/**
 * Returns the slots that the update is currently replacing. These are the slots whose new task has
 * not started yet, or started less than `delayMs` ago. With `isAnyVersion`, tasks from earlier
 * updates count too if they match the service's current spec.
 */
function listBusy(
  view: View,
  service: Service,
  { timeMs, delayMs, isAnyVersion = false }: Busy,
): ReadonlySet<string> {
  const busy = new Set<string>()
  for (const task of view.tasks.by('service', service.id)) {
    const isAsNow = isAnyVersion && task.madeByUpdate && isUpToDate(task, service)
    if (!isWanted(task) || !(isAsNow || isOfUpdate(task, service))) continue
    const upMs = task.runningClusterMs || task.endedClusterMs
    if (upMs === 0 || timeMs < upMs + delayMs) busy.add(slotOf(task))
  }
  return busy
}

/**
 * Whether the task belongs to the current update: the update created it, and it was not replaced in
 * a node outage.
 */
function isOfUpdate(task: Task, { specVersion }: Service): boolean {
  return task.madeByUpdate && task.specVersion === specVersion && task.lostClusterMs === 0
}

function isGoing(state: State): boolean {
  return state === 'updating' || state === 'rollback-started'
}

/**
 * Returns the service's rollback config if its last change was a rollback, and otherwise its update
 * config.
 */
function configOf(service: Service): UpdateConfig {
  const { update, rollback } = service.spec ?? {}
  const config = stateAt(service).startsWith('rollback') ? rollback : update
  return config ?? { ...emptyUpdateConfig, parallelism: 1, monitorMs: MONITOR_MS }
}

function monitorOf({ delayMs, monitorMs }: UpdateConfig): number {
  return delayMs >= monitorMs ? delayMs + MARGIN_MS : monitorMs
}
