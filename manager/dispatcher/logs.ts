/**
 * The `Logs` class decides which nodes must send log lines for a client's subscription, and detects
 * when all lines have arrived. A subscription selects services, nodes or tasks. Each node with a
 * selected task gets a command, sent through the manager that holds the node's session. The node
 * then opens a stream to this manager.
 *
 * In follow mode, this class also requests the logs of new tasks as soon as their containers start.
 * A broken stream resumes after the last line received. Any node may keep logs of removed tasks, so a
 * subscription that wants those asks every node for them, once.
 *
 * The log lines themselves do not pass through this class. The caller handles the streams and their
 * flow control. User-facing messages match Docker Swarm's.
 */
import { Outbox } from '../../lib/outbox.ts'
import type { AgentCommand, KeptSelector } from '../../proto/gen/dispatcher.ts'
import type { Task } from '../../proto/gen/objects.ts'
import { compareTaskState } from '../../proto/task-state.ts'
import { isUnreadable } from '../../rules/log-driver.ts'
import { type Change, changedId } from '../store/change.ts'
import type { View } from '../store/view.ts'

/**
 * The maximum number of log subscriptions, such as `docker service logs` calls, on one manager.
 * Further subscriptions end immediately with a warning. One caller alone cannot reach the limit.
 */
const SUBSCRIPTIONS_MAX = 5_000
/** The timeout for a node to open its log stream after it is asked for logs. */
const DIAL_TIMEOUT_MS = 10_000
const RETRY_MS = 1_000
/** Takes the place of a task ID in a request for the logs of removed tasks. */
export const KEPT_LOGS = ''

export type LogSelector = {
  readonly serviceIds: readonly string[]
  readonly nodeIds: readonly string[]
  readonly taskIds: readonly string[]
}

export type LogRequest = {
  readonly follow: boolean
  readonly stdout: boolean
  readonly stderr: boolean
  /** The number of lines to send from the end of each task's log. -1 means all lines. */
  readonly tail: number
  /**
   * Log lines older than this wall-clock time (in milliseconds) are skipped. 0 sends the log from
   * the beginning.
   */
  readonly sinceMs: number
  /** Log lines newer than this wall-clock time (in milliseconds) are skipped. 0 means no limit. */
  readonly untilMs: number
  /**
   * If not empty, the nodes send only the lines that contain this text. It is absent for Docker's
   * clients, which stop reading at a warning.
   */
  readonly grep?: string
  /** The logs of removed tasks that are wanted too. */
  readonly kept?: KeptSelector | undefined
}

export type LogsInput =
  | {
      readonly kind: 'subscribe'
      /**
       * The random id of the subscription. It contains no slash, because requests to nodes have ids
       * of the form `<subscription id>/<request id>`.
       */
      readonly id: string
      readonly selector: LogSelector
      readonly request: LogRequest
    }
  /**
   * The client that was reading the logs disconnected. The subscription is cancelled, and no `end`
   * message is sent for it.
   */
  | { readonly kind: 'cancel'; readonly id: string }
  /**
   * An agent opened its log stream, and the first message arrived. `ask` is the id of the log
   * request.
   */
  | { readonly kind: 'started'; readonly ask: string }
  /**
   * The node has stopped sending the task's log. `error` says why the log is incomplete, or is
   * empty if the log is complete.
   */
  | {
      readonly kind: 'task-ended'
      readonly ask: string
      readonly taskId: string
      readonly error: string
    }
  /** An agent's log stream has ended. Some log lines might be missing. */
  | { readonly kind: 'stream-ended'; readonly ask: string }
  /** The request for logs could not be delivered to the node. `ask` is the id of the request. */
  | { readonly kind: 'command-failed'; readonly ask: string }
  | { readonly kind: 'applied'; readonly view: View; readonly changes: readonly Change[] }
  | { readonly kind: 'reset'; readonly view: View }

export type LogsOutput =
  /**
   * A command that requests logs from a node. The caller must send it to the manager that holds the
   * node's session.
   */
  | {
      readonly kind: 'command'
      readonly ask: string
      readonly nodeId: string
      readonly command: AgentCommand
    }
  /** A log request to a node was completed or abandoned. Its stream is no longer needed. */
  | { readonly kind: 'closed'; readonly ask: string }
  /** Some lines are missing from a search that follows, and that may therefore never end. */
  | { readonly kind: 'warning'; readonly id: string; readonly warning: string }
  /**
   * The subscription has ended. `warning` says why some lines are missing, or is empty if none are
   * missing.
   */
  | { readonly kind: 'end'; readonly id: string; readonly warning: string }

export type LogsOptions = {
  readonly view: View
  /** Returns the address that agents use to reach this manager, as `host:port`. */
  readonly addr: () => string
  /** The current time of the monotonic clock, in milliseconds. */
  readonly nowMs: number
  /**
   * Returns a new id for a log request. The id must be unpredictable, because it also authorizes a
   * node to answer the request.
   */
  readonly newId: () => string
  /**
   * Returns the wall-clock time, in milliseconds, up to which a task's log has been received. If
   * the log stream breaks, it resumes from that time.
   */
  readonly findReadMs: (id: string, taskId: string, extent: LogExtent) => number
}

/** How much of a task's log to request: the number of lines and the start time. */
export type LogExtent = Pick<LogRequest, 'tail' | 'sinceMs'>

type NodeRequest = {
  readonly nodeId: string
  readonly taskIds: ReadonlySet<string>
  /** The ids of the tasks whose logs are not complete yet. */
  readonly open: Set<string>
  /**
   * The deadline for the node to open its stream, in monotonic milliseconds. Undefined once the
   * stream is open.
   */
  dialMs: number | undefined
  readonly extent: LogExtent
}

/**
 * A task whose logs must be requested again because its stream broke or its node was unavailable.
 * Retries happen only in follow mode.
 */
type Lost = {
  readonly nodeId: string
  readonly extent: LogExtent
  /** When to request the task's logs again, in monotonic milliseconds. */
  readonly retryMs: number
}

type Subscription = {
  readonly id: string
  readonly selector: LogSelector
  readonly request: LogRequest
  /** Outstanding log requests to nodes, by request id. */
  readonly asks: Map<string, NodeRequest>
  /**
   * Tasks whose logs must be requested again, by task id. Always empty unless the subscription is
   * in follow mode.
   */
  readonly lost: Map<string, Lost>
  /**
   * The ids of the tasks whose logs have already been requested, or could not be requested because
   * their nodes were not available.
   */
  readonly seen: Set<string>
  /**
   * The reasons why the client did not get all of the requested log lines. They are sent as a
   * warning when the subscription ends.
   */
  readonly reasons: Set<string>
  /** The reasons that the client has got already. */
  readonly told: Set<string>
}

/**
 * The range that covers a task's entire log. It is used for tasks that started after the client
 * subscribed, because all their lines are new.
 */
const ALL: LogExtent = { tail: -1, sinceMs: 0 }

export function subscriptionOf(ask: string): string {
  return ask.slice(0, ask.indexOf('/'))
}

export class Logs {
  readonly #addr: () => string
  readonly #newId: () => string
  readonly #findReadMs: LogsOptions['findReadMs']
  readonly #outbox = new Outbox<LogsOutput>()
  readonly #subscriptions = new Map<string, Subscription>()
  #view: View
  #nowMs: number

  constructor({ view, addr, nowMs, newId, findReadMs }: LogsOptions) {
    this.#newId = newId
    this.#findReadMs = findReadMs
    this.#view = view
    this.#addr = addr
    this.#nowMs = nowMs
  }

  /**
   * Processes an event, such as a request from a client. `ready()` then returns the actions that
   * result from it.
   */
  step(input: LogsInput): void {
    switch (input.kind) {
      case 'subscribe':
        this.#subscribe(input)
        break
      case 'cancel':
        this.#cancel(input.id)
        break
      case 'started':
        this.#start(input.ask)
        break
      case 'task-ended':
        this.#endTask(input.ask, input.taskId, input.error)
        break
      case 'stream-ended':
        this.#abandon(input.ask, 'disconnected unexpectedly')
        break
      case 'command-failed':
        this.#abandon(input.ask, 'is not available')
        break
      case 'applied':
        this.#view = input.view
        this.#follow(input.changes)
        break
      case 'reset':
        this.#view = input.view
        for (const subscription of this.#subscriptions.values()) {
          if (!subscription.request.follow) continue
          this.#requestLogs(subscription, this.#select(subscription), ALL)
          this.#endIfComplete(subscription)
        }
        break
      default:
        input satisfies never
    }
  }

  /**
   * Sets the current monotonic time, and fails or retries requests that are past their deadlines.
   * Call it about once a second, and before passing in new inputs.
   */
  tick(nowMs: number): void {
    this.#nowMs = nowMs
    for (const subscription of this.#subscriptions.values()) {
      for (const [ask, { dialMs }] of subscription.asks)
        if (dialMs !== undefined && dialMs <= nowMs) this.#abandon(ask, 'is not available')
      if (subscription.lost.size > 0) this.#retry(subscription)
    }
  }

  /**
   * Returns the ids of the tasks covered by the log request `ask`. Returns undefined if that
   * request was not sent to the node `nodeId`.
   */
  findRequested(ask: string, nodeId: string): ReadonlySet<string> | undefined {
    const asked = this.#subscriptions.get(subscriptionOf(ask))?.asks.get(ask)
    return asked?.nodeId === nodeId ? asked.taskIds : undefined
  }

  ready(): readonly LogsOutput[] | undefined {
    return this.#outbox.ready()
  }

  advance(outputs: readonly LogsOutput[]): void {
    this.#outbox.advance(outputs)
  }

  #subscribe({ id, selector, request }: Extract<LogsInput, { kind: 'subscribe' }>): void {
    if (this.#subscriptions.size >= SUBSCRIPTIONS_MAX) {
      const warning = `this manager is already serving ${SUBSCRIPTIONS_MAX} log readers: try another manager`
      this.#outbox.push({ kind: 'end', id, warning })
      return
    }
    const subscription: Subscription = {
      id,
      selector,
      request,
      asks: new Map(),
      lost: new Map(),
      seen: new Set(),
      reasons: new Set(),
      told: new Set(),
    }
    this.#subscriptions.set(id, subscription)
    for (const taskId of selector.taskIds)
      if (!this.#exists(taskId)) subscription.reasons.add(`task ${taskId} has been removed`)
    const tasks = this.#select(subscription)
    this.#requestLogs(subscription, tasks, request)
    if (request.kept !== undefined) this.#requestKept(subscription, request.kept, tasks)
    this.#endIfComplete(subscription)
  }

  #cancel(id: string): void {
    const subscription = this.#subscriptions.get(id)
    if (subscription === undefined) return
    this.#subscriptions.delete(id)
    for (const [ask, { nodeId }] of subscription.asks) {
      const command: AgentCommand = { body: { kind: 'logCancel', logCancel: { id: ask } } }
      this.#outbox.push({ kind: 'command', ask, nodeId, command })
    }
  }

  #start(ask: string): void {
    const asked = this.#subscriptions.get(subscriptionOf(ask))?.asks.get(ask)
    if (asked !== undefined) asked.dialMs = undefined
  }

  #warn({ id, request, reasons, told }: Subscription, warning: string): void {
    if (!request.follow || request.grep === undefined) reasons.add(warning)
    else if (!told.has(warning)) {
      told.add(warning)
      this.#outbox.push({ kind: 'warning', id, warning })
    }
  }

  #endTask(ask: string, taskId: string, error: string): void {
    const subscription = this.#subscriptions.get(subscriptionOf(ask))
    const asked = subscription?.asks.get(ask)
    if (subscription === undefined || asked === undefined || !asked.open.delete(taskId)) return
    if (error !== '') this.#warn(subscription, `node ${asked.nodeId}: ${error}`)
    if (asked.open.size === 0) this.#close(subscription, ask)
    this.#endIfComplete(subscription)
  }

  /**
   * Closes a log request after the agent disconnected or did not respond. In follow mode, a new
   * request for the missing lines is sent later.
   */
  #abandon(ask: string, what: string): void {
    const subscription = this.#subscriptions.get(subscriptionOf(ask))
    const asked = subscription?.asks.get(ask)
    if (subscription === undefined || asked === undefined) return
    this.#close(subscription, ask)
    if (subscription.request.follow && !asked.open.has(KEPT_LOGS)) {
      const retryMs = this.#nowMs + RETRY_MS
      const isBegun = asked.dialMs === undefined
      for (const taskId of asked.open) {
        const sinceMs = this.#findReadMs(subscription.id, taskId, asked.extent)
        const extent = isBegun ? { tail: -1, sinceMs } : asked.extent
        subscription.lost.set(taskId, { nodeId: asked.nodeId, extent, retryMs })
      }
    } else this.#warn(subscription, `node ${asked.nodeId} ${what}`)
    this.#endIfComplete(subscription)
  }

  /**
   * Retries the tasks whose log requests failed. Each task is retried once its node is ready again.
   */
  #retry(subscription: Subscription): void {
    const { lost, reasons, selector } = subscription
    for (const [taskId, { nodeId, extent, retryMs }] of lost) {
      if (retryMs > this.#nowMs) continue
      const state = this.#view.nodes.get(nodeId)?.status?.state ?? 'down'
      if (!this.#exists(taskId)) {
        lost.delete(taskId)
        reasons.add(`node ${nodeId} was not available when tasks were removed`)
      } else if (state === 'ready') {
        lost.delete(taskId)
        this.#requestFromNode(subscription, nodeId, { taskIds: [taskId], extent })
      } else if (state === 'down' && isOfTasks(selector)) {
        lost.delete(taskId)
        reasons.add(`node ${nodeId} is not available`)
      } else lost.set(taskId, { nodeId, extent, retryMs: this.#nowMs + RETRY_MS })
    }
    this.#endIfComplete(subscription)
  }

  #close(subscription: Subscription, ask: string): void {
    subscription.asks.delete(ask)
    this.#outbox.push({ kind: 'closed', ask })
  }

  #follow(changes: readonly Change[]): void {
    if (this.#subscriptions.size === 0) return
    const tasks: Task[] = []
    const removed: string[] = []
    for (const change of changes) {
      if (change.table !== 'tasks' && change.table !== 'services') continue
      if (change.kind === 'remove') removed.push(change.id)
      else if (change.table === 'tasks')
        tasks.push(...[this.#view.tasks.get(changedId(change)) ?? []].flat())
    }
    for (const subscription of this.#subscriptions.values()) {
      if (!subscription.request.follow) continue
      const selected = tasks.filter((task) => isSelected(subscription.selector, task))
      if (selected.length > 0) this.#requestLogs(subscription, selected, ALL)
      for (const id of removed) subscription.seen.delete(id)
      if (removed.length > 0) this.#endIfComplete(subscription)
    }
  }

  #select({ selector }: Subscription): readonly Task[] {
    const { tasks } = this.#view
    const found = new Map<string, Task>()
    for (const id of selector.serviceIds)
      for (const task of tasks.by('service', id)) found.set(task.id, task)
    for (const id of selector.nodeIds)
      for (const task of tasks.by('node', id)) found.set(task.id, task)
    for (const id of selector.taskIds) {
      const task = tasks.get(id)
      if (task !== undefined) found.set(id, task)
    }
    return [...found.values()]
  }

  /**
   * Requests the logs of these tasks, except for tasks that were already requested. In follow mode,
   * the request for a task is postponed until the task has a container and its node is ready.
   */
  #requestLogs(subscription: Subscription, tasks: readonly Task[], extent: LogExtent): void {
    const { request, seen, reasons, lost } = subscription
    const byNode = new Map<string, string[]>()
    for (const task of tasks) {
      const { id, nodeId } = task
      if (seen.has(id)) continue
      // In follow mode, ask the agent for logs only once the task has a container. If asked
      // earlier, it would assume that the task ended.
      if (request.follow && !hasLog(task)) continue
      if (isUnreadable(task.spec?.logDriver ?? task.logDriver)) {
        seen.add(id)
        continue
      }
      if (compareTaskState(task.status?.state ?? 'new', 'assigned') < 0 || nodeId === '') {
        // Such a task has written nothing, so a search misses nothing.
        if (!request.grep) reasons.add(`task ${id} has not been scheduled`)
        continue
      }
      seen.add(id)
      const node = this.#view.nodes.get(nodeId)
      // A node that was removed will never answer, so no reader should try again.
      if (node === undefined && request.grep !== undefined) continue
      if (node?.status?.state === 'ready') byNode.set(nodeId, [...(byNode.get(nodeId) ?? []), id])
      else if (request.follow) lost.set(id, { nodeId, extent, retryMs: this.#nowMs })
      else reasons.add(`node ${nodeId} is not available`)
    }
    for (const [nodeId, taskIds] of byNode)
      this.#requestFromNode(subscription, nodeId, { taskIds, extent })
  }

  #requestKept(subscription: Subscription, selector: KeptSelector, tasks: readonly Task[]): void {
    const byNode = Map.groupBy(tasks, ({ nodeId }) => nodeId)
    for (const { id, status } of this.#view.nodes.list()) {
      const kept = { ...selector, exceptTaskIds: byNode.get(id)?.map((task) => task.id) ?? [] }
      if (status?.state === 'ready')
        this.#requestFromNode(subscription, id, { taskIds: [], extent: subscription.request }, kept)
      else this.#warn(subscription, `node ${id} is not available`)
    }
  }

  #requestFromNode(
    subscription: Subscription,
    nodeId: string,
    { taskIds, extent }: { readonly taskIds: readonly string[]; readonly extent: LogExtent },
    kept?: KeptSelector,
  ): void {
    const id = `${subscription.id}/${this.#newId()}`
    const dialMs = this.#nowMs + DIAL_TIMEOUT_MS
    const asked = new Set(kept === undefined ? taskIds : [KEPT_LOGS])
    subscription.asks.set(id, { nodeId, taskIds: asked, open: new Set(asked), dialMs, extent })
    const { tail, sinceMs } = extent
    const startedTaskIds = taskIds.filter((taskId) => {
      const task = this.#view.tasks.get(taskId)
      return task?.status?.container !== undefined
    })
    const addr = this.#addr()
    const { grep = '', ...request } = subscription.request
    const follow = request.follow && kept === undefined
    const wanted = { ...request, follow, tail, sinceMs, grep, kept }
    const logs = { ...wanted, texts: true, id, addr, taskIds, startedTaskIds }
    const command: AgentCommand = { body: { kind: 'logs', logs } }
    this.#outbox.push({ kind: 'command', ask: id, nodeId, command })
  }

  /**
   * Ends the subscription if all requested log lines have arrived. A subscription in follow mode
   * stays open as long as new tasks can appear, for example until the service is removed.
   */
  #endIfComplete(subscription: Subscription): void {
    const { id, asks, lost, request, reasons } = subscription
    if (asks.size > 0 || lost.size > 0 || (request.follow && this.#canGrow(subscription))) return
    this.#subscriptions.delete(id)
    this.#outbox.push({ kind: 'end', id, warning: [...reasons].join(', ') })
  }

  /** Returns whether new tasks that match the subscription may still appear. */
  #canGrow(subscription: Subscription): boolean {
    const { selector, seen } = subscription
    return (
      selector.nodeIds.length > 0 ||
      selector.serviceIds.some((id) => this.#view.services.get(id) !== undefined) ||
      this.#select(subscription).some((task) => !seen.has(task.id))
    )
  }

  #exists(taskId: string): boolean {
    return this.#view.tasks.get(taskId) !== undefined
  }
}

/**
 * Returns false while it is too early to request the task's logs, because the task's container has
 * yet to be created. Returns true for a task that ended without ever getting a container.
 */
function hasLog({ status }: Task): boolean {
  return status?.container !== undefined || compareTaskState(status?.state ?? 'new', 'running') >= 0
}

function isOfTasks({ serviceIds, nodeIds }: LogSelector): boolean {
  return serviceIds.length === 0 && nodeIds.length === 0
}

function isSelected(selector: LogSelector, task: Task): boolean {
  return (
    selector.serviceIds.includes(task.serviceId) ||
    selector.nodeIds.includes(task.nodeId) ||
    selector.taskIds.includes(task.id)
  )
}
