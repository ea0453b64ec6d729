/**
 * Worker is the part of the agent that tracks the tasks assigned to this node. It decides which
 * operations to start and which statuses to report. The managers send versioned lists of the node's
 * tasks, and the worker refuses any list older than the last one it accepted.
 *
 * After a restart, the worker does not start or stop containers until it has accepted a list. It
 * only resumes monitoring running containers and reports exited ones. There is one exception: the
 * worker stops a task if the node has been out of contact with the managers for longer than the
 * task's spec allows.
 *
 * The state machine of a single task is in `task.ts`.
 */

import {
  beginProbe,
  cancelProbe,
  getProbe,
  isDue,
  type Now,
  type ProbeResult,
  scheduleForTask,
} from '../engine/runtime/health.ts'
import type { Look, Observation } from '../engine/runtime/observation.ts'
import type { Container, Exit, Probe, PullProgress } from '../engine/runtime/runtime.ts'
import { assert } from '../lib/assert.ts'
import { type Backoff, backoffMs } from '../lib/backoff.ts'
import type { Log } from '../lib/log.ts'
import type { Random } from '../lib/random.ts'
import { compareMarks, ZERO_MARK } from '../proto/assignment-mark.ts'
import type { AgentState } from '../proto/gen/agent.ts'
import type { AssignmentMark, Assignments, Dependency } from '../proto/gen/dispatcher.ts'
import {
  emptyTask,
  emptyTaskStatus,
  type Health,
  type Task,
  type TaskStatus,
} from '../proto/gen/objects.ts'
import { compareTaskState, isTerminal, isWanted } from '../proto/task-state.ts'
import { findLender } from '../rules/stack/shared-network.ts'
import { listVolumeMounts } from '../rules/volume-mounts.ts'
import { isReadyToLend, listLenders, withoutLender } from './borrowers.ts'
import { Dependencies } from './dependencies.ts'
import type { DurableState } from './durable-state.ts'
import { Observations } from './observations.ts'
import { judgeSettling, newSettling, observePorts, type Settling } from './settling.ts'
import {
  adopt,
  begin,
  cancel,
  fail,
  forget,
  getStopAfterMs,
  hasRun,
  isCutOff,
  isFencing,
  isSteady,
  mustBeDurable,
  mustDrain,
  needsStart,
  newRecord,
  type Operation,
  type OperationKind,
  type OperationResult,
  observeExit,
  observeProbe,
  observePull,
  planFence,
  planHostFence,
  planStep,
  reassign,
  refuse,
  restore,
  shouldProbe,
  succeed,
  type TaskRecord,
} from './task.ts'
import type { Volumes } from './volumes.ts'

const RETRY: Backoff = { baseMs: 1_000, maxMs: 32_000 }
/**
 * The maximum number of tasks being prepared concurrently, which includes pulling their images.
 * Starts and stops are not limited.
 */
const PREPARING_MAX = 16
/**
 * How long a task keeps running after other nodes stop sending it new connections, in milliseconds.
 * This lets existing connections finish.
 */
const DRAIN_MS = 2_000
/**
 * The maximum time to drain a task's connections, in milliseconds. It counts from when the managers
 * order the task to shut down. After that, the task is stopped even if other nodes still send it
 * connections.
 */
const DRAIN_MAX_MS = 7_000

export type WorkerEffect =
  | { readonly kind: 'operation'; readonly id: number; readonly operation: Operation }
  /**
   * A request to run a health check. Its `id` never collides with the id of another runtime call.
   */
  | {
      readonly kind: 'probe'
      readonly id: number
      readonly task: Task
      readonly probe: Probe
    }
  | { readonly kind: 'look'; readonly look: Look }
  | { readonly kind: 'cancel'; readonly id: number }
  | { readonly kind: 'report'; readonly taskId: string; readonly status: TaskStatus }
  /** The task was removed from this node, and there is nothing more to report about it. */
  | { readonly kind: 'forgotten'; readonly taskId: string }

export type Verdict =
  | 'accepted'
  /** The message is a duplicate of one that the agent has already accepted. */
  | 'known'
  /**
   * The received task list is older than one that the agent has already accepted. The manager that
   * sent it is behind, so the agent must connect to a different manager.
   */
  | 'stale'
  /**
   * At least one task list update was lost before this message, so the agent needs the full list
   * again.
   */
  | 'gap'

type Entry = {
  /** Tasks are numbered as they arrive, and the agent handles them in that order. */
  readonly sequence: number
  record: TaskRecord
  /**
   * The agent acts on this task's latest change only after the change is on disk. This number
   * identifies the disk write to wait for (see `DurableState`).
   */
  version: number
  reported: TaskStatus | undefined
  /** The earliest time to retry a failed operation, in monotonic milliseconds. */
  retryMs: number
  /** The container has joined the network of the task with this ID. */
  lenderId?: string | undefined
  /** The wait before the task counts as running, once it has begun. */
  settling?: Settling
  /**
   * The earliest time to stop the task, in monotonic milliseconds. Undefined unless its connections
   * are draining.
   */
  waitMs: number | undefined
  /**
   * The Raft log index of the first message from the managers that ordered this task to shut down.
   * 0 if there has been no such order.
   */
  endIndex: number
  /**
   * The deadline for connection draining, in monotonic ms. At this time the task is stopped even if
   * other nodes still send it connections. Undefined unless the task is shutting down.
   */
  endByMs: number | undefined
}

export type WorkerOptions = {
  readonly state: AgentState
  readonly durable: DurableState
  readonly volumes: Pick<Volumes, 'findHomes'>
  readonly random: Random
  readonly log: Log
}

export class Worker {
  readonly #durable: DurableState
  readonly #volumes: WorkerOptions['volumes']
  readonly #random: Random
  readonly #log: Log
  readonly #dependencies = new Dependencies()
  readonly #observations = new Observations()
  readonly #entries = new Map<string, Entry>()
  /**
   * The tasks that may have work to do. A task that runs steadily and has reported its status is
   * left out until its next change, so that idle tasks cost no time.
   */
  readonly #busy = new Set<Entry>()
  #lastSequence = 0
  /**
   * Containers that were found on this node but match no known task. They are kept until the
   * managers send the node's full task list, and are removed if they are not on it.
   */
  #leftovers = new Map<string, Container>()
  /**
   * The version (cluster epoch and Raft log index) of the newest task list accepted from the
   * managers. Older lists are refused.
   */
  #mark: AssignmentMark
  /**
   * Whether the managers have sent the full task list in this session. Later messages carry only
   * incremental changes.
   */
  #isSynced = false
  /**
   * True if the agent is allowed to start or stop containers. The first task list from the managers
   * sets this flag. Leaving the cluster also sets it, because all containers must then be stopped.
   */
  #mayStartOrStop = false
  #isLeaving = false
  /** The fenced tasks that end because the host shuts down. No task starts once this is set. */
  #endingWithHost: ReadonlySet<Entry> | undefined
  /**
   * The IDs of the tasks that were removed because the node is leaving the cluster. Their records
   * stay on disk, so that the tasks do not start again if the daemon crashes and the managers
   * resend them.
   */
  #gone: Set<string> = new Set()
  /** True once the container runtime has listed the containers that existed at agent startup. */
  #isAdopted = false
  /** The Raft log index up to which every node has applied all network changes to its kernel. */
  #settledIndex = 0
  /** Maps the id of each operation or health check in progress to the id of its task. */
  #operations = new Map<number, string>()
  #lastOperation = 0
  #preparing = 0

  constructor({ state, durable, volumes, random, log }: WorkerOptions) {
    this.#volumes = volumes
    this.#durable = durable
    this.#random = random
    this.#log = log
    this.#mark = state.mark ?? ZERO_MARK
    for (const known of state.tasks) this.#add(restore(known), 0)
  }

  get mark(): AssignmentMark {
    return this.#mark
  }

  get isAdopted(): boolean {
    return this.#isAdopted
  }

  get tasks(): number {
    return this.#entries.size - this.#gone.size
  }

  listTaskIds(): readonly string[] {
    return [...this.#entries.keys()]
  }

  *listTasks(): Iterable<Task> {
    for (const { record } of this.#entries.values()) yield record.task
  }

  listRunning(): readonly Task[] {
    return [...this.#entries.values()]
      .filter(({ record }) => record.container === 'running')
      .map(({ record }) => record.task)
  }

  /** Returns the tasks that have a container, running or stopped, with their current state. */
  listContainers(): readonly Task[] {
    return [...this.#entries.values()]
      .filter(({ record }) => record.container !== 'none' && !record.isForgotten)
      .map(({ record }) => ({ ...record.task, status: record.status }))
  }

  findHealth(taskId: string): Health | undefined {
    const record = this.#entries.get(taskId)?.record
    return record?.watch?.health ?? record?.status.health
  }

  /** Returns all task records, for saving to disk. */
  listRecords(): readonly TaskRecord[] {
    const records: TaskRecord[] = []
    for (const { record } of this.#entries.values()) records.push(record)
    return records
  }

  /** Takes over the containers that exist when the agent starts. It is called once. */
  adoptAll(containers: readonly Container[], wallMs: number): void {
    assert(!this.#isAdopted, 'containers are told once')
    this.#isAdopted = true
    const found = new Map(containers.map((container) => [container.taskId, container]))
    for (const [taskId, entry] of this.#entries) {
      this.#update(entry, adopt(entry.record, found.get(taskId), wallMs))
      found.delete(taskId)
    }
    this.#leftovers = found
  }

  /** Prepares for a new session, in which the managers must first send the full list of tasks. */
  restart(): void {
    this.#isSynced = false
    this.#dependencies.restart()
  }

  /**
   * Stores the content of a secret or config. The managers send it before the tasks that need it.
   */
  receive(dependency: Dependency): void {
    this.#dependencies.receive(dependency)
  }

  /**
   * Returns the IDs of the secrets and configs that the agent holds in memory. It holds them for
   * tasks that have not started yet.
   */
  listDependencies(): readonly string[] {
    return this.#dependencies.listIds()
  }

  /**
   * Applies the managers' changes to this node's tasks, unless the message is out of date or an
   * earlier one was lost. Returns whether the message was accepted, and if not, why.
   */
  accept(message: Assignments, wallMs: number): Verdict {
    assert(this.#isAdopted, 'sets come after the containers')
    const verdict = this.#checkOrder(message)
    if (verdict !== 'accepted') return verdict
    if (!this.#dependencies.areComplete(message)) return 'gap'
    this.#dependencies.accept(message)
    this.#mark = message.mark ?? ZERO_MARK
    this.#durable.touch()
    for (const task of message.updates) this.#assign(task, wallMs)
    if (message.full) this.#removeUnassigned(message, wallMs)
    else for (const taskId of message.removedIds) this.#forget(taskId)
    this.#isSynced = true
    this.#mayStartOrStop = true
    return verdict
  }

  /**
   * Records that all nodes have applied the network changes up to the Raft log index `index`. A
   * stopping task keeps running until `index` includes the task's removal from load balancing.
   */
  networksSettled(index: number): void {
    this.#settledIndex = Math.max(this.#settledIndex, index)
  }

  /** Removes all tasks because the node is leaving the cluster. */
  leave(wallMs: number): void {
    this.#mayStartOrStop = true
    this.#isLeaving = true
    for (const taskId of this.#entries.keys()) this.#forget(taskId)
    this.#removeLeftovers(wallMs)
  }

  /** Ends the fenced tasks, because the host shuts down. */
  fenceAll(): void {
    // The managers may send a successor here before they hear of the shutdown, so later tasks are left alone.
    this.#endingWithHost = new Set(
      [...this.#busy].filter(({ record }) => getStopAfterMs(record.task) > 0),
    )
  }

  /** Returns the fenced tasks whose end the host's shutdown has to wait for. */
  listUnended(): readonly Task[] {
    return [...(this.#endingWithHost ?? this.#busy)]
      .filter(({ reported }) => reported === undefined || !isTerminal(reported.state))
      .map(({ record }) => record.task)
      .filter((task) => getStopAfterMs(task) > 0)
  }

  operationDone(id: number, result: OperationResult, now: Now): void {
    const entry = this.#entries.get(this.#operations.get(id) ?? '')
    assert(entry?.record.operation?.id === id, 'only an operation under way can be done', { id })
    this.#operations.delete(id)
    if (entry.record.operation.kind === 'prepare') this.#preparing -= 1
    if (result.kind !== 'failed') {
      const started = result.kind === 'started' ? result.started : undefined
      this.#update(entry, succeed(entry.record, started, now.wallMs))
      return
    }
    const { error } = result
    // If the task is no longer supposed to run, a failure is expected and is logged at debug level.
    // For example, removing a task makes its image pull fail.
    const { isForgotten, task } = entry.record
    const isExpected = isForgotten || !isWanted(task.desiredState)
    this.#log[isExpected ? 'debug' : 'warn'](
      { task: entry.record.task.id, operation: entry.record.operation.kind, error: error.message },
      'task operation failed',
    )
    this.#update(entry, fail(entry.record, error, now.wallMs))
    const failures = isFencing(entry.record) ? 1 : entry.record.failures
    entry.retryMs = now.nowMs + backoffMs(failures, this.#random, RETRY)
  }

  pullProgressed(id: number, progress: PullProgress): void {
    const entry = this.#entries.get(this.#operations.get(id) ?? '')
    if (entry?.record.operation?.id === id) this.#update(entry, observePull(entry.record, progress))
  }

  /**
   * Records the result of a health check. The result is ignored if the task was removed in the
   * meantime.
   */
  probeDone(id: number, result: ProbeResult, now: Now): void {
    const entry = this.#entries.get(this.#operations.get(id) ?? '')
    this.#operations.delete(id)
    if (entry?.record.watch?.probe?.id === id)
      this.#update(entry, observeProbe(entry.record, result, now))
  }

  /** Records the result of a look. `seen` is undefined if the look has failed. */
  observed(taskId: string, seen: Observation | undefined, nowMs: number): void {
    const entry = this.#entries.get(taskId)
    if (entry !== undefined && seen !== undefined) {
      if (entry.settling !== undefined) entry.settling = observePorts(entry.settling, seen, nowMs)
      const record = this.#observations.note(entry.record, seen, nowMs)
      if (record !== entry.record) this.#update(entry, record)
    }
    this.#observations.end(taskId, entry?.record, nowMs)
  }

  exited(exit: Exit, wallMs: number): void {
    const entry = this.#entries.get(exit.taskId)
    const leftover = this.#leftovers.get(exit.taskId)
    if (entry !== undefined) this.#update(entry, observeExit(entry.record, exit, wallMs))
    else if (leftover !== undefined)
      this.#leftovers.set(exit.taskId, { ...leftover, state: 'exited', exit })
  }

  /**
   * Rejects new tasks that cannot be saved because the disk is full. The managers can then replace
   * these tasks on another node.
   */
  refuseUnsaved(error: string, wallMs: number): void {
    for (const entry of this.#entries.values()) {
      if (this.#durable.isDurable(entry.version)) continue
      const refused = refuse(entry.record, error, wallMs)
      if (refused === undefined) continue
      this.#update(entry, refused)
    }
  }

  get isSynced(): boolean {
    return this.#isSynced
  }

  /**
   * A task can limit how long it keeps running without contact with the managers. Returns the
   * shortest of these limits in milliseconds, or undefined if no task has one.
   */
  findStopAfterMs(): number | undefined {
    let leastMs: number | undefined
    // A task with such a limit never leaves `#busy` (see `isSteady`).
    for (const { record } of this.#busy) {
      const stopAfterMs = getStopAfterMs(record.task)
      if (stopAfterMs > 0) leastMs = Math.min(leastMs ?? stopAfterMs, stopAfterMs)
    }
    return leastMs
  }

  /** Returns the tasks with such a limit whose containers run, or are being started. */
  listFenced(): readonly TaskRecord[] {
    const records: TaskRecord[] = []
    for (const { record } of this.#busy) {
      const mayRun = record.container === 'running' || record.operation?.kind === 'start'
      if (mayRun && getStopAfterMs(record.task) > 0) records.push(record)
    }
    return records
  }

  /**
   * Returns all work that is due for the tasks: operations, health checks and status reports.
   * `contactAgeMs` is the time since the last contact with the managers.
   */
  pump(now: Now, contactAgeMs: number): readonly WorkerEffect[] {
    const effects: WorkerEffect[] = []
    if (!this.#isAdopted) return effects
    for (const entry of [...this.#busy].sort(bySequence)) {
      if (this.#gone.has(entry.record.task.id)) continue
      // A node that leaves never has contact again, and must still remove its stopped tasks.
      const isToRemove = this.#isLeaving && planFence(entry.record, now.wallMs) === undefined
      // Stop a task that has run too long without contact with the managers. Do this even right
      // after startup, before the agent has connected to a manager. The task's time limit may have
      // expired while the daemon was down.
      if (isToRemove) this.#proceed(entry, effects, now)
      else if (isCutOff(entry.record, contactAgeMs)) this.#fence(entry, effects, now)
      else if (this.#endingWithHost?.has(entry)) this.#fence(entry, effects, now)
      else if (this.#mayStartOrStop) {
        this.#followLender(entry)
        this.#proceed(entry, effects, now)
        this.#probe(entry, effects, now)
      }
      this.#observations.watch(entry.record, now.nowMs)
      this.#report(entry, effects)
      if (isSteady(entry.record) && entry.record.status === entry.reported) this.#busy.delete(entry)
    }
    const looks = this.#observations.takeDue((id) => this.#entries.get(id)?.record, now.nowMs)
    for (const look of looks) effects.push({ kind: 'look', look })
    this.#dependencies.release(() => this.#listWaiting())
    return effects
  }

  /** Returns the tasks that should run but whose container has not been started yet. */
  *#listWaiting(): Iterable<Task> {
    for (const { record } of this.#entries.values()) if (needsStart(record)) yield record.task
  }

  #checkOrder(message: Assignments): Verdict {
    const order = compareMarks(message.mark ?? ZERO_MARK, this.#mark)
    if (message.full) return order < 0 ? 'stale' : 'accepted'
    if (!this.#isSynced) return 'gap'
    if (order <= 0) return 'known'
    return compareMarks(message.base ?? ZERO_MARK, this.#mark) === 0 ? 'accepted' : 'gap'
  }

  #assign(task: Task, wallMs: number): void {
    const entry = this.#entries.get(task.id)
    if (entry === undefined) {
      const record = newRecord(task, this.#leftovers.get(task.id), wallMs)
      this.#leftovers.delete(task.id)
      const made = this.#add(record, this.#durable.touch())
      // Treat a status that came from the managers as already reported, so that it is not sent back
      // until it changes.
      if (record.status === task.status) made.reported = record.status
      return
    }
    const { ending } = entry.record
    this.#update(entry, reassign(entry.record, task, wallMs))
    if (ending !== undefined && entry.record.ending === undefined) Object.assign(entry, NO_WAITS)
    if (entry.endIndex === 0 && !isWanted(task.desiredState)) entry.endIndex = this.#mark.index
    // Report the task's status again if the managers' copy is older or describes a different
    // container. The managers might have missed a report. Or they might have received a report from
    // a second host that uses this node's identity.
    const told = task.status ?? emptyTaskStatus
    const { status } = entry.record
    const order = compareTaskState(status.state, told.state)
    if (order > 0 || (order === 0 && !isOfSameContainer(told, status))) entry.reported = undefined
  }

  #removeUnassigned(message: Assignments, wallMs: number): void {
    const assigned = new Set(message.updates.map((task) => task.id))
    for (const taskId of this.#entries.keys()) if (!assigned.has(taskId)) this.#forget(taskId)
    this.#removeLeftovers(wallMs)
  }

  #removeLeftovers(wallMs: number): void {
    for (const [taskId, container] of this.#leftovers) {
      this.#log.info({ task: taskId }, 'found a container without a task')
      const record = forget(newRecord({ ...emptyTask, id: taskId }, container, wallMs))
      this.#add(record, this.#durable.touch())
    }
    this.#leftovers.clear()
  }

  #add(record: TaskRecord, version: number): Entry {
    const sequence = ++this.#lastSequence
    const entry = { sequence, record, version, reported: undefined, retryMs: 0, ...NO_WAITS }
    this.#entries.set(record.task.id, entry)
    this.#busy.add(entry)
    return entry
  }

  #forget(taskId: string): void {
    const entry = this.#entries.get(taskId)
    if (entry !== undefined && !entry.record.isForgotten) this.#update(entry, forget(entry.record))
  }

  #update(entry: Entry, record: TaskRecord): void {
    if (mustBeDurable(entry.record, record)) entry.version = this.#durable.touch()
    // Also save the record when the task becomes `running`, or its health or activity changes, so
    // that a restarted daemon knows them. The agent does not wait for this write.
    else if (!isRunning(entry.record) && isRunning(record)) this.#durable.touch()
    else if (entry.record.status.health !== record.status.health) this.#durable.touch()
    else if (entry.record.status.activity !== record.status.activity) this.#durable.touch()
    entry.record = record
    this.#busy.add(entry)
  }

  /** Advances the task's state machine until it has to wait. */
  #proceed(entry: Entry, effects: WorkerEffect[], now: Now): void {
    for (;;) {
      const step = planStep(entry.record, now.wallMs)
      if (step === undefined) return
      switch (step.kind) {
        case 'become':
          if (isAboutToStart(entry.record, step.record) && !this.#mayStart(entry)) return
          this.#update(entry, step.record)
          break
        case 'settle': {
          const settled = this.#settle(entry, step.record, effects, now.nowMs)
          if (settled === undefined) return
          this.#update(entry, settled)
          break
        }
        case 'operate':
          if (this.#mayOperate(entry, step.operation, now.nowMs))
            effects.push(this.#operate(entry, step.operation))
          return
        case 'cancel':
          if (entry.record.operation !== undefined)
            effects.push({ kind: 'cancel', id: entry.record.operation.id })
          entry.record = cancel(entry.record)
          return
        case 'forget':
          if (this.#isLeaving) {
            this.#gone.add(entry.record.task.id)
            return
          }
          this.#entries.delete(entry.record.task.id)
          this.#busy.delete(entry)
          this.#durable.touch()
          effects.push({ kind: 'forgotten', taskId: entry.record.task.id })
          return
        default:
          step satisfies never
          return
      }
    }
  }

  /** Returns the record with which a started task goes on, or undefined if it has to wait. */
  #settle(
    entry: Entry,
    running: TaskRecord,
    effects: WorkerEffect[],
    nowMs: number,
  ): TaskRecord | undefined {
    const { record } = entry
    entry.settling ??= newSettling({ ...record.task, status: record.status }, nowMs)
    const outcome = judgeSettling(entry.settling, nowMs)
    if (outcome.kind === 'running') return running
    if (outcome.kind === 'failed')
      return { ...record, ending: { state: 'failed', error: outcome.error } }
    const look = entry.settling.awaited && this.#observations.takeEager(record, nowMs)
    if (look !== undefined) effects.push({ kind: 'look', look })
    if (outcome.reason !== '' && outcome.reason !== record.status.error)
      this.#update(entry, { ...record, status: { ...record.status, error: outcome.reason } })
    return undefined
  }

  /**
   * Stops a task that has run too long without contact with the managers. The agent does not wait
   * until this decision is saved, because a broken disk may be why contact was lost. If the
   * decision is lost in a crash, the restarted daemon makes it again.
   */
  #fence(entry: Entry, effects: WorkerEffect[], now: Now): void {
    const isHostGoing = this.#endingWithHost?.has(entry) === true
    for (;;) {
      const step = (isHostGoing ? planHostFence : planFence)(entry.record, now.wallMs)
      if (step?.kind === 'become') {
        if (!isHostGoing)
          this.#log.warn(
            { task: entry.record.task.id },
            'stopping the task because no manager could be reached',
          )
        this.#update(entry, step.record)
      } else {
        const isDue = entry.record.failures === 0 || now.nowMs >= entry.retryMs
        if (step?.kind === 'operate' && isDue) effects.push(this.#operate(entry, step.operation))
        return
      }
    }
  }

  /** Starts a health check if one is due. Cancels a running check if the task is shutting down. */
  #probe(entry: Entry, effects: WorkerEffect[], now: Now): void {
    const { record } = entry
    const { watch } = record
    if (watch === undefined) return
    if (!shouldProbe(record)) {
      if (watch.probe === undefined || watch.probe.isCancelled) return
      effects.push({ kind: 'cancel', id: watch.probe.id })
      entry.record = { ...record, watch: cancelProbe(watch) }
    } else if (watch.schedule === undefined) {
      entry.record = { ...record, watch: scheduleForTask(watch, record.status.timestampMs, now) }
    } else if (isDue(watch, now.nowMs)) {
      const id = this.#nextOperation(record.task.id)
      effects.push({ kind: 'probe', id, task: record.task, probe: getProbe(watch, now.nowMs) })
      entry.record = { ...record, watch: beginProbe(watch, id, now) }
    }
  }

  #mayStart(entry: Entry): boolean {
    return this.#mayWrite(entry) && this.#chooseLender(entry)
  }

  /** Returns false if the task needs the network of another one, which is not ready. */
  #chooseLender(entry: Entry): boolean {
    const { task } = entry.record
    if (findLender(task.spec) === undefined) return true
    entry.lenderId = listLenders(task, this.listRecords()).findLast(isReadyToLend)?.task.id
    return entry.lenderId !== undefined
  }

  /** Ends a task whose network is gone. No lender is replaced while the daemon is down. */
  #followLender(entry: Entry): void {
    const { task, container, ending, operation, isForgotten } = entry.record
    const isLeft = ending !== undefined || isForgotten || !isWanted(task.desiredState)
    if (container !== 'running' || operation || isLeft || !findLender(task.spec)) return
    const ids = listLenders(task, this.listRecords()).map((each) => each.task.id)
    entry.lenderId ??= ids[0]
    if (!ids.includes(entry.lenderId ?? '')) this.#update(entry, withoutLender(entry.record))
  }

  #mayOperate(entry: Entry, operation: OperationKind, nowMs: number): boolean {
    // Tasks are stopped and removed even if the disk is full, because that may free space.
    const isClearing = operation === 'stop' || (operation === 'remove' && hasRun(entry.record))
    const mayBeUnsaved = isClearing && this.#durable.isBlocked
    if (!mayBeUnsaved && !this.#durable.isDurable(entry.version)) return false
    if (entry.record.failures > 0 && nowMs < entry.retryMs) return false
    if (entry.record.failures === 0 && mustDrain(entry.record) && !this.#hasDrained(entry, nowMs))
      return false
    if (operation === 'start' && !this.#chooseLender(entry)) return false
    const usesVolumes = operation === 'prepare' || operation === 'start'
    if (usesVolumes && this.#endingWithHost !== undefined) return false
    if (usesVolumes && this.#volumes.findHomes(entry.record.task) === undefined) return false
    return operation !== 'prepare' || this.#preparing < PREPARING_MAX
  }

  /**
   * Returns whether the task's volumes are open, and no task that should have ended can still write
   * to one of them. That task may belong to a removed service, which the managers do not wait for.
   * If the agent has lost its state, it does not know what such a task's container mounts.
   */
  #mayWrite({ record: { task } }: Entry): boolean {
    const names = listVolumeMounts(task).map(({ name }) => name)
    if (names.length === 0) return true
    // A leader of the previous release leaves it to the node to keep two writers apart.
    const isEarlier = ({ record }: Entry): boolean =>
      record.task.serviceId === task.serviceId &&
      record.task.slot === task.slot &&
      (record.container === 'running' || record.status.state === 'starting') &&
      listVolumeMounts(record.task).some(
        ({ name, isWritable }) => isWritable && names.includes(name),
      )
    if (task.succession?.needsFreeVolumes && [...this.#entries.values()].some(isEarlier))
      return false
    return this.#volumes.findHomes(task) !== undefined && !this.hasLateWriter(names)
  }

  /** Returns whether a task that should have ended can still write to one of these volumes. */
  hasLateWriter(names: readonly string[]): boolean {
    return [...this.#busy].some(
      ({ record }) =>
        isOverstaying(record) &&
        (record.task.spec === undefined ||
          listVolumeMounts(record.task).some(
            ({ name, isWritable }) => isWritable && names.includes(name),
          )),
    )
  }

  #hasDrained(entry: Entry, nowMs: number): boolean {
    entry.endByMs ??= nowMs + DRAIN_MAX_MS
    const isLeftAlone = entry.endIndex <= this.#settledIndex
    // While a volume is closed, no successor serves, so each wait lengthens the outage.
    const drainMs = this.#volumes.findHomes(entry.record.task) === undefined ? 0 : DRAIN_MS
    return (isLeftAlone && hasWaited(entry, drainMs, nowMs)) || nowMs >= entry.endByMs
  }

  #operate(entry: Entry, kind: OperationKind): WorkerEffect {
    const { task } = entry.record
    const id = this.#nextOperation(task.id)
    if (kind === 'prepare') this.#preparing += 1
    entry.record = begin(entry.record, id, kind)
    const contents = kind === 'start' ? this.#dependencies.find(task) : undefined
    const homes = kind === 'prepare' || kind === 'start' ? this.#volumes.findHomes(task) : undefined
    const more = { ...(contents && { contents }), ...(homes?.length && { homes }) }
    const lender = kind === 'start' && entry.lenderId ? { lenderId: entry.lenderId } : {}
    return { kind: 'operation', id, operation: { kind, task, ...more, ...lender } }
  }

  #nextOperation(taskId: string): number {
    this.#lastOperation += 1
    this.#operations.set(this.#lastOperation, taskId)
    return this.#lastOperation
  }

  /**
   * Reports a task's status if it has changed. The status is saved to disk first, so that a crash
   * cannot lose a reported status.
   *
   * If the disk is full, a final state is reported without being saved, so that the managers can
   * replace the task. The agent had already saved the state `starting` before it started the task,
   * so it does not run the task again after a crash.
   */
  #report(entry: Entry, effects: WorkerEffect[]): void {
    const { record, reported } = entry
    if (record.status === reported) return
    const { state } = record.status
    const isOver = isTerminal(state) && (state === 'rejected' || hasRun(record))
    const mayBeUnsaved = isOver && this.#durable.isBlocked
    if (!mayBeUnsaved && !this.#durable.isDurable(entry.version)) return
    entry.reported = record.status
    // The managers do not need reports about a task that they removed from this node.
    if (!record.isForgotten)
      effects.push({ kind: 'report', taskId: record.task.id, status: record.status })
  }
}

/**
 * Returns whether the task has waited for `ms` milliseconds. The first call starts the wait. After
 * a call returns true, the next call starts a new wait.
 */
function hasWaited(entry: Entry, ms: number, nowMs: number): boolean {
  entry.waitMs ??= nowMs + ms
  if (nowMs < entry.waitMs) return false
  entry.waitMs = undefined
  return true
}

function isAboutToStart(before: TaskRecord, after: TaskRecord): boolean {
  return before.status.state === 'ready' && after.status.state === 'starting'
}

/** Returns whether the task's container may be running although the task should have ended. */
function isOverstaying(record: TaskRecord): boolean {
  const { task, status, container, operation, ending, isForgotten } = record
  const isOver = isForgotten || !isWanted(task.desiredState) || isTerminal(status.state)
  // A start that the last daemon has begun may have succeeded after this one listed the containers.
  const mayRun =
    container === 'running' || operation?.kind === 'start' || status.state === 'starting'
  return (isOver || ending !== undefined) && mayRun
}

function isRunning({ status }: TaskRecord): boolean {
  return status.state === 'running'
}

function bySequence(a: Entry, b: Entry): number {
  return a.sequence - b.sequence
}

const NO_WAITS = { waitMs: undefined, endIndex: 0, endByMs: undefined } as const

function isOfSameContainer(told: TaskStatus, own: TaskStatus): boolean {
  const ports = told.hostPorts.map(({ publishedPort }) => publishedPort)
  return (
    told.container?.containerId === own.container?.containerId &&
    told.container?.pid === own.container?.pid &&
    ports.length === own.hostPorts.length &&
    own.hostPorts.every(({ publishedPort }, at) => publishedPort === ports[at])
  )
}
