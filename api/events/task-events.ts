/**
 * CompactTaskEvent is the compact form in which a manager stores a task event. It only references strings
 * that the task already holds. The event's full text is built when a client reads it.
 *
 * Storing the full text would take three times as much memory. That matters because each started
 * task produces about three events, and most are never read.
 */

import {
  NODE_ID_LABEL,
  SERVICE_ID_LABEL,
  SERVICE_NAME_LABEL,
  TASK_ID_LABEL,
  TASK_NAME_LABEL,
} from '../../lib/docker/labels.ts'
import { joinTaskName } from '../../manager/model/naming.ts'
import { getState } from '../../manager/model/task.ts'
import { type HealthState, HealthStateNumber, type Task } from '../../proto/gen/objects.ts'
import { type TaskState, TaskStateNumber } from '../../proto/gen/types.ts'
import { compareTaskState, isTerminal, isWanted } from '../../proto/task-state.ts'
import {
  type Attributes,
  type ContainerActions,
  listChanged,
  NO_LABELS,
  type SwarmEvent,
} from './event.ts'

const ERROR_LENGTH_MAX = 1_000
/**
 * The estimated size of an event's fixed strings, such as state names, in bytes. Strings that come
 * from the task are not included.
 */
const FIXED_TEXT_BYTES = 30

export type CompactTaskEvent = {
  readonly type: 'task-news'
  readonly action: SwarmEvent['action']
  readonly id: string
  readonly nodeId: string
  readonly slot: number
  readonly origin: Origin
  /**
   * The task's user-visible values before (`was`) and after (`is`) the change. If they are
   * unchanged, both fields point to the same object.
   */
  readonly was: Facts
  readonly is: Facts
  /**
   * The exit code of a task that has ended. Undefined if the task is still running or its exit code
   * is unknown.
   */
  readonly exitCode: number | undefined
  readonly error: string
  readonly container: ContainerActions | undefined
}

/**
 * The part of a task event that is the same for all tasks with the same spec. To save memory, the
 * events of those tasks share one `Origin` object.
 */
export type Origin = {
  readonly serviceId: string
  readonly service: string
  readonly image: string
  readonly labels: ReadonlyMap<string, string>
  readonly serviceLabels: ReadonlyMap<string, string>
}

type Facts = {
  readonly state: TaskState
  readonly isWanted: boolean
  readonly health: HealthState | undefined
}

export class TaskEventBuilder {
  #origin: Origin = {
    serviceId: '',
    service: '',
    image: '',
    labels: NO_LABELS,
    serviceLabels: NO_LABELS,
  }
  /**
   * Interns each combination of task state and health, so that events can share one object and save
   * memory. There are at most a hundred combinations.
   */
  readonly #facts = new Map<number, Facts>()

  /** Returns the event for a task change, or undefined if the change is not visible to users. */
  note(
    action: SwarmEvent['action'],
    was: Task | undefined,
    is: Task | undefined,
  ): CompactTaskEvent | undefined {
    const task = is ?? was
    if (task === undefined) return undefined
    const factsNow = this.#factsOf(task)
    const factsBefore = was === undefined || is === undefined ? factsNow : this.#factsOf(was)
    const container = findContainerActions(was, is)
    if (action === 'update' && factsNow === factsBefore && container === undefined) return undefined
    const { status } = task
    const end = status !== undefined && isTerminal(status.state) ? status : undefined
    return {
      type: 'task-news',
      action,
      id: task.id,
      nodeId: task.nodeId,
      slot: task.slot,
      origin: this.#originOf(task),
      was: factsBefore,
      is: factsNow,
      exitCode: end?.container?.exitCode,
      error: end?.error ?? '',
      container,
    }
  }

  #originOf({ serviceId, serviceAnnotations, spec }: Task): Origin {
    const service = serviceAnnotations?.name ?? ''
    const image = spec?.container?.image ?? ''
    const labels = spec?.container?.labels ?? NO_LABELS
    const serviceLabels = serviceAnnotations?.labels ?? NO_LABELS
    const last = this.#origin
    const isLast = last.serviceId === serviceId && last.service === service
    const hasSameLabels = last.labels === labels && last.serviceLabels === serviceLabels
    if (isLast && last.image === image && hasSameLabels) return last
    this.#origin = { serviceId, service, image, labels, serviceLabels }
    return this.#origin
  }

  #factsOf(task: Task): Facts {
    const state = shownState(task)
    const isTaskWanted = isWanted(task.desiredState)
    const health = task.status?.health?.state
    const healthNumber = health === undefined ? 0 : HealthStateNumber[health] + 1
    const key = (TaskStateNumber[state] * 4 + healthNumber) * 2 + Number(isTaskWanted)
    return this.#facts.getOrInsert(key, { state, isWanted: isTaskWanted, health })
  }
}

/**
 * Task events are stored in a compact form to save memory. This function builds the full event that
 * clients see. Attribute keys such as `com.docker.swarm.task.id` match Docker's container labels.
 * The task's name has the same format as Docker's container names.
 */
export function expandTaskEvent(news: CompactTaskEvent): SwarmEvent {
  const { action, id, origin, container, exitCode, error, was, is } = news
  const { service, image, labels } = origin
  const name = joinTaskName(service, news)
  return {
    type: 'task',
    action,
    id,
    attributes: {
      name,
      image,
      [NODE_ID_LABEL]: news.nodeId,
      [SERVICE_ID_LABEL]: origin.serviceId,
      [SERVICE_NAME_LABEL]: service,
      [TASK_ID_LABEL]: id,
      [TASK_NAME_LABEL]: name,
      ...(exitCode !== undefined && { exitCode: String(exitCode) }),
      ...(error !== '' && { error: error.slice(0, ERROR_LENGTH_MAX) }),
      ...listChanged(toAttributes(was), toAttributes(is)),
    },
    labels,
    serviceLabels: origin.serviceLabels,
    container,
  }
}

/**
 * Estimates the total size of the strings in a task event as clients see it, in bytes. Labels are
 * not counted.
 */
export function measureTaskEvent({ id, nodeId, origin, error }: CompactTaskEvent): number {
  const { serviceId, service, image } = origin
  const nameLength = service.length + id.length
  const ofOrigin = serviceId.length + service.length + image.length
  const errorLength = Math.min(error.length, ERROR_LENGTH_MAX)
  return FIXED_TEXT_BYTES + 2 * nameLength + id.length + nodeId.length + ofOrigin + errorLength
}

/**
 * Returns the task's state as events show it. All states from `assigned` to `starting` are shown as
 * `assigned`, because a task passes through them quickly. All earlier states are shown as
 * `pending`.
 */
function shownState(task: Task): Facts['state'] {
  const state = getState(task)
  if (compareTaskState(state, 'assigned') < 0) return 'pending'
  return compareTaskState(state, 'running') < 0 ? 'assigned' : state
}

function toAttributes({ state, isWanted, health }: Facts): Attributes {
  return { state, desiredstate: isWanted ? 'running' : 'shutdown', health: health ?? '' }
}

/**
 * Returns the events for the task's container. Agents report a container only after it has started,
 * so `create` and `start` are emitted together. A container whose node was removed gets no `die`
 * event, because its exit time is unknown.
 */
function findContainerActions(
  was: Task | undefined,
  is: Task | undefined,
): ContainerActions | undefined {
  const container = (is ?? was)?.status?.container
  if (container === undefined || container.containerId === '') return undefined
  const actions: string[] = []
  if (is === undefined) actions.push('destroy')
  else {
    if (was?.status?.container === undefined) actions.push('create', 'start')
    const health = is.status?.health?.state
    if (health !== was?.status?.health?.state && health !== undefined && health !== 'starting')
      actions.push(`health_status: ${health}`)
    const state = getState(is)
    const hasEnded = isTerminal(state) && state !== 'orphaned'
    if (hasEnded && (was === undefined || !isTerminal(getState(was)))) actions.push('die')
  }
  return actions.length === 0 ? undefined : { id: container.containerId, actions }
}
