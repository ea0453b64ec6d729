/**
 * Agent: the state machine that runs a node's tasks. It ties together the session with a manager
 * (`session.ts`), the tasks (`worker.ts`), the unreported task statuses (`reporter.ts`) and the
 * time since the last manager contact (`manager-contact.ts`). The agent does no I/O itself. Its
 * caller connects to managers, sends messages, calls the container runtime, saves the state to
 * disk, and passes the results to `step()`. See docs/contributing/sessions.md.
 */

import type { Now, ProbeResult } from '../engine/runtime/health.ts'
import type { Observation } from '../engine/runtime/observation.ts'
import type { Container, Exit, PullProgress } from '../engine/runtime/runtime.ts'
import { assert } from '../lib/assert.ts'
import type { SwarmError } from '../lib/errors.ts'
import type { Log } from '../lib/log.ts'
import { Outbox } from '../lib/outbox.ts'
import type { Random } from '../lib/random.ts'
import { compareMarks } from '../proto/assignment-mark.ts'
import { decodeAgentState, emptyAgentState, type LossLimit } from '../proto/gen/agent.ts'
import type {
  AgentCommand,
  AssignmentMark,
  Assignments,
  HeartbeatAck,
  Hello,
  ManagerAddress,
  NodeChange,
  SessionMessage,
} from '../proto/gen/dispatcher.ts'
import type { Health, Network, NodeDescription, Task } from '../proto/gen/objects.ts'
import { emptyVolumeOrders, type VolumeOrders } from '../proto/gen/volumes.ts'
import { GOODBYE_ANSWER_MS } from '../rules/data/fence.ts'
import { listVolumeMounts } from '../rules/volume-mounts.ts'
import { DurableState } from './durable-state.ts'
import { getKeeperTimes, type KeeperTimes, listLossLimits, withGraceLeft } from './fence-times.ts'
import { HostShutdown } from './host-shutdown.ts'
import { ManagerContact } from './manager-contact.ts'
import { Managers } from './managers.ts'
import { Networks, type NetworkUpdate } from './networks.ts'
import { Reporter } from './reporter.ts'
import { SavedState } from './saved-state.ts'
import { Session, type SessionEffect } from './session.ts'
import type { OperationResult } from './task.ts'
import { type JobReport, type VolumeEffect, Volumes } from './volumes.ts'
import { Worker, type WorkerEffect } from './worker.ts'

/** How long a manager that has asked for a pause needs to close its port. */
const PAUSE_QUIET_MS = 10_000
/** A manager without a leader ends a new stream within this time. */
const REFUSAL_MS = 500

export type AgentInput =
  /**
   * The node's resources and features. The agent waits for this description before it opens a
   * session with a manager.
   */
  | { readonly kind: 'described'; readonly description: NodeDescription }
  /**
   * All containers that exist on this node when the agent starts. This input is sent once, and the
   * agent waits for it before opening a session with a manager.
   */
  | { readonly kind: 'containers'; readonly list: readonly Container[] }
  /**
   * More managers that the agent can connect to. They come from the configuration, the join
   * command, or the Raft log of a manager on this node.
   */
  | { readonly kind: 'managers'; readonly managers: readonly ManagerAddress[] }
  /** A manager has just answered at this address, while the known addresses may all be outdated. */
  | { readonly kind: 'manager-found'; readonly manager: ManagerAddress }
  | { readonly kind: 'connected'; readonly session: number }
  | { readonly kind: 'received'; readonly session: number; readonly message: SessionMessage }
  /**
   * The stream to the manager ended or could not be opened. `error` is the reason, or undefined if
   * the stream ended without an error.
   */
  | {
      readonly kind: 'disconnected'
      readonly session: number
      readonly error: SwarmError | undefined
    }
  | { readonly kind: 'persisted'; readonly version: number }
  /**
   * The agent's state cannot be saved right now because the disk is full. The caller retries the
   * write until it succeeds.
   */
  | { readonly kind: 'not-persisted'; readonly error: string }
  /**
   * Tells the agent that a network update has been applied to the kernel. `mark` is the update's
   * sequence number, which the agent then reports to the managers.
   */
  | { readonly kind: 'networks-held'; readonly mark: AssignmentMark }
  | { readonly kind: 'operation-done'; readonly id: number; readonly result: OperationResult }
  /**
   * The progress of a `prepare` operation, such as an image download. The agent gets this input
   * each time the container runtime reports progress.
   */
  | { readonly kind: 'pull-progress'; readonly id: number; readonly progress: PullProgress }
  | { readonly kind: 'probe-done'; readonly id: number; readonly result: ProbeResult }
  /** `seen` is undefined if the look has failed. */
  | { readonly kind: 'observed'; readonly taskId: string; readonly seen: Observation | undefined }
  /** The progress or the result of a job for a volume. */
  | { readonly kind: 'volume-report'; readonly jobId: string; readonly report: JobReport }
  | { readonly kind: 'exited'; readonly exit: Exit }
  /**
   * Tells the agent that the daemon is about to stop and will be back within `returnMs`
   * milliseconds. Containers keep running in the meantime. The agent emits `done` when it is ready
   * to exit.
   */
  | { readonly kind: 'stop'; readonly returnMs: number }
  /**
   * The managers are about to lose their quorum for at most `returnMs`. An agent with fenced tasks
   * says goodbye, which puts their fences off, and dials again after `quietMs` or at `resume`.
   */
  | { readonly kind: 'pause'; readonly returnMs: number; readonly quietMs: number }
  | { readonly kind: 'resume' }
  /**
   * The host shuts down (`host-shutdown.ts`). After `done`, the caller stops the containers that
   * still run.
   */
  | { readonly kind: 'shut-down' }
  /**
   * Tells the agent that the node is leaving the cluster. The agent stops and removes all tasks,
   * then emits `done`.
   */
  | { readonly kind: 'leave' }

export type AgentOutput =
  /**
   * Requests to open or close the stream to a manager:
   * - `dial`: open a stream. The caller then sends the agent a `connected` or `disconnected` input.
   *   Each `session` number is used only once.
   * - `hangup`: close the stream or stop connecting. The caller must not send `disconnected`
   *   afterward.
   */
  | SessionEffect
  /**
   * Requests for the container runtime:
   * - `operation`: make one call to the runtime. Operations for different tasks run concurrently.
   * - `cancel`: abort an operation.
   *
   * The caller must send the agent an `operation-done` input for every operation, even a cancelled
   * one.
   */
  | Extract<WorkerEffect, { readonly kind: 'operation' | 'cancel' }>
  /**
   * Tells the caller to run a health check in a container. The caller must then send the agent a
   * `probe-done` input, even if the check was cancelled.
   */
  | Extract<WorkerEffect, { readonly kind: 'probe' }>
  /** Tells the caller to look at a running task. The caller must then send an `observed` input. */
  | Extract<WorkerEffect, { readonly kind: 'look' }>
  /**
   * Tells the caller to write `state` to disk, replacing the agent's saved state. When the write is
   * done, the caller sends the agent a `persisted` input. Only one write is in progress at a time.
   * The agent reuses the memory of `state` after that input.
   */
  | { readonly kind: 'persist'; readonly version: number; readonly state: Uint8Array }
  | VolumeEffect
  | { readonly kind: 'command'; readonly command: AgentCommand }
  | { readonly kind: 'node-changed'; readonly change: NodeChange }
  | { readonly kind: 'managers-changed'; readonly managers: readonly ManagerAddress[] }
  /**
   * Tells the caller to set up these networks in the kernel, and to remove all other swarm
   * networks.
   */
  | ({ readonly kind: 'networks' } & NetworkUpdate)
  /**
   * The agent has finished after `stop`, `shut-down` or `leave`. This is its last output.
   */
  | { readonly kind: 'done' }

export type AgentOptions = {
  readonly nodeId: string
  /** The boot id of the host's kernel. It changes at each boot. */
  readonly bootId: string
  /** A random id that identifies this daemon process. */
  readonly instance: string
  readonly random: Random
  readonly log: Log
  /**
   * The serialised state that the agent last saved to disk on this node, or undefined if it never
   * saved any.
   */
  readonly state: Uint8Array | undefined
  readonly now: AgentNow
}

export type AgentNow = Now & {
  /**
   * Milliseconds since the host booted, including time spent suspended. The agent uses it to
   * measure how long it has been out of contact with the managers.
   */
  readonly bootMs: number
}

/** A task that may have a process, and must end if the managers are out of reach for too long. */
export type FencedTask = KeeperTimes & {
  readonly task: Task
  /** Whether the agent has told the runtime to stop the task. */
  readonly isStopping: boolean
}

export type AgentStatus = {
  readonly session: Session['kind']
  readonly manager: ManagerAddress | undefined
  /**
   * The version of the newest task assignments that the agent has ever accepted from the managers.
   * A version consists of the cluster's generation number (epoch) and a Raft log index.
   */
  readonly mark: AssignmentMark
  readonly tasks: number
  readonly reportsWaiting: number
  /**
   * The number of manager sessions started so far. Exported as the metric
   * agent_session_starts_total.
   */
  readonly sessionStarts: number
  /** The number of task assignment messages that the agent rejected as out of date. */
  readonly setsRefused: number
  /** The time since the last contact with the managers, or infinity (`manager-contact.ts`). */
  readonly contactAgeMs: number
}

/**
 * The phases of the agent's shutdown. `stopping` means that the daemon exits but the containers
 * keep running. When the node leaves the cluster, the agent first closes its session (`leaving`)
 * and then removes its tasks (`removing`).
 */
type ShutdownPhase = 'none' | 'stopping' | 'leaving' | 'removing' | 'done'

export class Agent {
  readonly #options: AgentOptions
  readonly #outbox = new Outbox<AgentOutput>()
  readonly #durable = new DurableState()
  readonly #managers = new Managers()
  readonly #reporter = new Reporter()
  readonly #saved = new SavedState()
  readonly #volumes = new Volumes()
  readonly #contact: ManagerContact
  readonly #session: Session
  readonly #worker: Worker
  readonly #networks: Networks
  #now: AgentNow
  #description: NodeDescription | undefined
  #shutdownPhase: ShutdownPhase = 'none'
  #hostShutdown: HostShutdown | undefined
  #orders: VolumeOrders | undefined
  #lossLimits: readonly LossLimit[]
  /** The last goodbye, if its confirmation would put the fences off. */
  #goodbye: { readonly bootMs: number; readonly returnMs: number } | undefined
  /** A stream whose hello waits until the extension of the fences has ended. */
  #greeting: { readonly session: number; readonly atMs: number } | undefined
  /** The version of the saved state that has the last change of the extension. */
  #extensionVersion = 0
  #quietUntilMs = 0
  #setsRefused = 0
  /**
   * Set by every input or clock tick. It tells the next call to `ready()` that the outputs must be
   * recomputed.
   */
  #isDue = false

  /** Throws a SwarmError `invalid-argument` if `state` was not written by an agent. */
  constructor(options: AgentOptions) {
    const { random, log, now } = options
    const state = options.state === undefined ? emptyAgentState : decodeAgentState(options.state)
    this.#options = options
    this.#now = now
    this.#managers.replace(state.managers)
    this.#managers.addFormer(state.formerManagers)
    this.#contact = new ManagerContact(options.bootId, state.contact, state.extendedBootMs)
    this.#lossLimits = state.lossLimits
    this.#networks = new Networks(options.nodeId)
    this.#worker = new Worker({
      state,
      durable: this.#durable,
      volumes: this.#volumes,
      random,
      log,
    })
    this.#session = new Session({ managers: this.#managers, random, log, nowMs: now.nowMs })
  }

  /** Processes an input. `ready()` returns the resulting outputs. */
  step(input: AgentInput): void {
    if (this.#shutdownPhase === 'done') return
    switch (input.kind) {
      case 'described':
        this.#describe(input.description)
        break
      case 'containers':
        this.#worker.adoptAll(input.list, this.#now.wallMs)
        break
      case 'managers':
        this.#addManagers(input.managers)
        break
      case 'manager-found':
        this.#addManagers([input.manager])
        this.#session.prefer(input.manager)
        break
      case 'connected':
        if (!this.#session.isCurrent(input.session)) break
        this.#greeting = { session: input.session, atMs: this.#now.nowMs + REFUSAL_MS }
        this.#greet()
        break
      case 'received':
        this.#receive(this.#session.received(input.session, input.message))
        break
      case 'disconnected':
        if (input.error === undefined) this.#confirmGoodbye(input.session)
        this.#session.disconnected(input.session, input.error)
        break
      case 'networks-held':
        this.#session.send({ kind: 'networksHeld', networksHeld: { mark: input.mark } })
        break
      case 'persisted':
        this.#durable.persisted(input.version)
        break
      case 'not-persisted':
        this.#durable.blocked()
        this.#worker.refuseUnsaved(input.error, this.#now.wallMs)
        break
      case 'operation-done':
        this.#worker.operationDone(input.id, input.result, this.#now)
        break
      case 'pull-progress':
        this.#worker.pullProgressed(input.id, input.progress)
        break
      case 'probe-done':
        this.#worker.probeDone(input.id, input.result, this.#now)
        break
      case 'observed':
        this.#worker.observed(input.taskId, input.seen, this.#now.nowMs)
        break
      case 'volume-report':
        this.#reportVolume(input.jobId, input.report)
        break
      case 'exited':
        this.#worker.exited(input.exit, this.#now.wallMs)
        break
      case 'stop':
        this.#beginShutdown('stopping', input.returnMs)
        break
      case 'pause':
        this.#pause(input.returnMs, input.quietMs)
        break
      case 'resume':
        this.#quietUntilMs = 0
        break
      case 'shut-down':
        this.#quietUntilMs = 0
        this.#hostShutdown ??= new HostShutdown(this.#now.nowMs)
        if (this.#description !== undefined) this.#describe(this.#description)
        break
      case 'leave':
        this.#beginShutdown('leaving', 0)
        break
      default:
        input satisfies never
    }
    this.#isDue = true
  }

  /** Sets the current time. Called about every 50 ms, and before each batch of inputs. */
  tick(now: AgentNow): void {
    this.#now = now
    if (this.#shutdownPhase === 'done') return
    const isWanted = this.#description !== undefined && this.#worker.isAdopted
    const isQuiet = now.nowMs < this.#quietUntilMs && now.bootMs < this.#contact.extendedMs
    if (this.#shutdownPhase === 'none' && !isQuiet) this.#session.resume()
    this.#session.tick(now.nowMs, isWanted && this.#shutdownPhase === 'none')
    this.#isDue = true
  }

  /**
   * Returns the actions that the caller must carry out for all inputs since the last call. All
   * changes to the persistent state are batched into one disk write.
   */
  ready(): readonly AgentOutput[] | undefined {
    if (this.#isDue && this.#shutdownPhase !== 'done') this.#pump()
    this.#isDue = false
    return this.#outbox.ready()
  }

  advance(outputs: readonly AgentOutput[]): void {
    this.#outbox.advance(outputs)
  }

  status(): AgentStatus {
    return {
      session: this.#session.kind,
      manager: this.#session.manager,
      mark: this.#worker.mark,
      tasks: this.#worker.tasks,
      reportsWaiting: this.#reporter.waiting,
      sessionStarts: this.#session.starts,
      setsRefused: this.#setsRefused,
      contactAgeMs: this.#contact.ageMs(this.#now.bootMs),
    }
  }

  /**
   * Returns the managers to which requests can be sent: first the manager of the current session,
   * then the other known managers.
   */
  listManagers(): readonly ManagerAddress[] {
    const { manager } = this.#session
    const isTalkedTo = this.#session.kind === 'running' && manager !== undefined
    const known = this.#managers.list()
    return isTalkedTo ? [manager, ...known.filter(({ addr }) => addr !== manager.addr)] : known
  }

  listRunning(): readonly Task[] {
    return this.#worker.listRunning()
  }

  /**
   * Returns the tasks that have a container on this node, running or stopped, with their current
   * state.
   */
  listContainers(): readonly Task[] {
    return this.#worker.listContainers()
  }

  /** Returns the names of the volumes that fail over by themselves if this node goes. */
  listFailingOver(): readonly string[] {
    const mounts = this.#worker.listFenced().flatMap(({ task }) => listVolumeMounts(task))
    const running = this.listRunning().flatMap((task) => listVolumeMounts(task))
    const mirrored = (this.#orders?.homes ?? []).filter(
      ({ link, name }) => link && running.some((each) => each.name === name),
    )
    const fenced = this.#lossLimits.filter(({ name }) => mounts.some((each) => each.name === name))
    return [...fenced, ...mirrored].map(({ name }) => name)
  }

  /**
   * Returns the volumes whose newest data no other node has. Without a session the orders may be
   * outdated, as on a node that was removed, so there are none.
   */
  listSoleHomes(): readonly string[] {
    const homes = this.#session.kind === 'running' ? (this.#orders?.homes ?? []) : []
    return homes.filter(({ link }) => !link?.isComplete).map(({ name }) => name)
  }

  /** A task is in this list before `ready()` returns the operation that starts it. */
  listFenced(): readonly FencedTask[] {
    const fromBootMs = this.#contact.fenceFromMs
    if (fromBootMs === undefined) return []
    return this.#worker.listFenced().map(({ task, operation }) => ({
      task,
      ...getKeeperTimes(task, this.#lossLimits, fromBootMs),
      isStopping: operation?.kind === 'stop',
    }))
  }

  listNetworks(): readonly Network[] {
    return this.#networks.list()
  }

  /**
   * Returns the ids of the secrets and configs that the agent keeps in memory for tasks that have
   * not started yet.
   */
  listDependencies(): readonly string[] {
    return this.#worker.listDependencies()
  }

  findHealth(taskId: string): Health | undefined {
    return this.#worker.findHealth(taskId)
  }

  #describe(given: NodeDescription): void {
    const description = this.#hostShutdown ? { ...given, isShuttingDown: true } : given
    this.#description = description
    this.#session.send({ kind: 'description', description: { description } })
  }

  #reportVolume(jobId: string, said: JobReport): void {
    const report = this.#volumes.report(jobId, said, this.#now.nowMs)
    if (report !== undefined) this.#reporter.enqueueReport(report)
  }

  /** Says hello on a new stream. A manager that refuses the stream must not cost the extension. */
  #greet(): void {
    const greeting = this.#greeting
    if (greeting === undefined || !this.#session.isCurrent(greeting.session)) return
    if (this.#contact.extendedMs > 0) {
      if (this.#now.nowMs < greeting.atMs) return
      this.#contact.endExtension(this.#now.bootMs)
      this.#extensionVersion = this.#durable.touch()
    }
    if (this.#isSavingExtension()) return
    this.#greeting = undefined
    this.#connect(greeting.session)
  }

  #isSavingExtension(): boolean {
    return !this.#durable.isDurable(this.#extensionVersion) && !this.#durable.isBlocked
  }

  #pause(returnMs: number, quietMs: number): void {
    if (returnMs === 0 || this.#hostShutdown !== undefined || !this.#canExtend()) return
    this.#quietUntilMs = this.#now.nowMs + quietMs
    this.#sayGoodbye(returnMs)
  }

  #canExtend(): boolean {
    const isSynced = this.#session.kind === 'running' && this.#worker.isSynced
    return isSynced && this.#worker.listFenced().length > 0
  }

  #sayGoodbye(returnMs: number): void {
    if (this.#session.kind === 'closing') return
    const isExtending = returnMs > 0 && this.#canExtend()
    this.#goodbye = isExtending ? { bootMs: this.#now.bootMs, returnMs } : undefined
    this.#session.close(returnMs, this.#goodbye && GOODBYE_ANSWER_MS)
  }

  #confirmGoodbye(session: number): void {
    const goodbye = this.#goodbye
    const { bootMs } = this.#now
    if (this.#session.kind !== 'closing' || !this.#session.isCurrent(session)) return
    if (goodbye === undefined || bootMs - goodbye.bootMs > GOODBYE_ANSWER_MS) return
    // The managers may have replaced a task whose fence has run out.
    if (this.#contact.ageMs(bootMs) >= (this.#worker.findStopAfterMs() ?? 0)) return
    this.#contact.extend(goodbye.bootMs, goodbye.returnMs)
    this.#extensionVersion = this.#durable.touch()
  }

  #connect(session: number): void {
    const { bootId, instance } = this.#options
    const hello: Hello = {
      bootId,
      bootMs: Math.floor(this.#now.bootMs),
      instance,
      description: this.#description,
      taskIds: this.#worker.listTaskIds(),
      seen: this.#worker.mark,
      digests: this.#networks.digests,
    }
    if (!this.#session.connected(session, hello)) return
    this.#worker.restart()
    this.#reporter.restart()
    this.#contact.restart(this.#now.bootMs)
  }

  #receive(body: SessionMessage['body']): void {
    if (body === undefined) return
    switch (body.kind) {
      // Nothing to do for these manager messages: `session.ts` has already processed them.
      case 'start':
      case 'heartbeatHeld':
        break
      case 'heartbeatAck':
        this.#receiveAck(body.heartbeatAck)
        break
      case 'dependency':
        this.#worker.receive(body.dependency)
        break
      case 'assignments':
        this.#assign(body.assignments)
        break
      case 'networksSettled':
        this.#worker.networksSettled(body.networksSettled.index)
        break
      case 'statusAck':
        this.#reporter.acknowledge(body.statusAck.sequence)
        break
      case 'command':
        if (body.command.body?.kind === 'pause')
          this.#pause(body.command.body.pause.returnMs, PAUSE_QUIET_MS)
        else this.#outbox.push({ kind: 'command', command: body.command })
        break
      case 'managers':
        this.#updateManagers(body.managers.managers)
        break
      case 'node':
        this.#outbox.push({ kind: 'node-changed', change: body.node })
        break
      default:
        body satisfies never
    }
  }

  #receiveAck({ sequence, mark, ready }: HeartbeatAck): void {
    // Detect whether a task list from the manager was lost in transit. The heartbeat reply contains
    // the version (`mark`) of the last list that the manager sent. If the agent's version is older,
    // open a new session to get the full list.
    if (mark !== undefined && compareMarks(mark, this.#worker.mark) > 0)
      this.#session.reopen('assignments were lost in transit', 'good')
    else if (ready) this.#contact.answered(sequence, this.#worker.isSynced)
  }

  #assign(message: Assignments): void {
    const verdict = this.#worker.accept(message, this.#now.wallMs)
    switch (verdict) {
      case 'accepted':
        this.#contact.synced()
        this.#networks.accept(message)
        if (message.full || message.volumes !== undefined) {
          this.#orders = message.volumes ?? emptyVolumeOrders
          this.#lossLimits = listLossLimits(this.#orders.homes)
        }
        for (const report of this.#volumes.accept(message)) this.#reporter.enqueueReport(report)
        break
      case 'known':
        break
      case 'stale':
        this.#setsRefused += 1
        this.#options.log.warn(
          { mark: this.#worker.mark.index, offered: message.mark?.index },
          'refused outdated assignments',
        )
        this.#session.reopen(
          'the manager sent assignments older than those already accepted',
          'bad',
        )
        break
      case 'gap':
        this.#session.reopen('there is a gap in the assignments', 'good')
        break
      default:
        verdict satisfies never
    }
  }

  /**
   * Merges addresses into the agent's list of managers. The existing entries are kept, because the
   * new addresses may be outdated.
   */
  #addManagers(managers: readonly ManagerAddress[]): void {
    if (this.#managers.add(managers)) this.#durable.touch()
  }

  #updateManagers(managers: readonly ManagerAddress[]): void {
    if (this.#session.kind !== 'running') {
      this.#addManagers(managers)
      return
    }
    this.#managers.replace(managers)
    this.#durable.touch()
    this.#outbox.push({ kind: 'managers-changed', managers })
  }

  #beginShutdown(ending: 'stopping' | 'leaving', returnMs: number): void {
    assert(this.#shutdownPhase === 'none', 'an agent ends once', { ending: this.#shutdownPhase })
    this.#shutdownPhase = ending
    this.#sayGoodbye(returnMs)
  }

  /**
   * Collects the pending outputs (actions for the caller) from the session, the tasks and the
   * networks.
   */
  #pump(): void {
    if (
      this.#shutdownPhase === 'leaving' &&
      this.#session.kind === 'closed' &&
      this.#worker.isAdopted
    ) {
      this.#shutdownPhase = 'removing'
      this.#worker.leave(this.#now.wallMs)
      this.#networks.leave()
      this.#volumes.leave()
    }
    // Do not start new container operations while the agent is stopping. The process would exit
    // before they finish.
    if (this.#shutdownPhase !== 'stopping') this.#pumpWorker()
    this.#report()
    this.#greet()
    if (this.#hostShutdown !== undefined) this.#pumpHostShutdown(this.#hostShutdown)
    for (const effect of this.#session.takeEffects()) {
      const body = effect.kind === 'send' ? effect.message.body : undefined
      if (body?.kind === 'heartbeat') this.#contact.sent(body.heartbeat.sequence, this.#now.bootMs)
      this.#outbox.push(effect)
    }
    this.#persist()
    const isDone =
      this.#shutdownPhase === 'stopping'
        ? this.#session.kind === 'closed' && !this.#hostShutdown && !this.#isSavingExtension()
        : this.#shutdownPhase === 'removing' && this.#worker.tasks === 0
    if (!isDone) return
    this.#shutdownPhase = 'done'
    this.#outbox.push({ kind: 'done' })
  }

  #pumpHostShutdown(shutdown: HostShutdown): void {
    const phase = shutdown.advance({
      nowMs: this.#now.nowMs,
      orders: this.#orders,
      contactAgeMs: this.#contact.ageMs(this.#now.bootMs),
      heartbeatPeriodMs: this.#session.periodMs,
      fenced: this.#worker.listUnended(),
      isReported: this.#reporter.waiting === 0,
      isClosed: this.#session.kind === 'closed',
      running: this.#worker.listRunning(),
    })
    if (phase === undefined) return
    this.#options.log.info({ phase }, 'the host is shutting down')
    if (phase === 'fencing') this.#worker.fenceAll()
    if (phase === 'closing' && this.#shutdownPhase === 'none') this.#beginShutdown('stopping', 0)
    if (phase === 'over') this.#hostShutdown = undefined
  }

  #pumpWorker(): void {
    // Configure networks before starting the tasks that use them.
    const news = this.#networks.take(() => this.#worker.listTasks())
    if (news !== undefined) this.#outbox.push({ kind: 'networks', ...news })
    const contactAgeMs = this.#contact.ageMs(this.#now.bootMs)
    const isCutOff = this.#session.kind !== 'running' || contactAgeMs > 2 * this.#session.periodMs
    const isWritten = (name: string): boolean => this.#worker.hasLateWriter([name])
    for (const effect of this.#volumes.pump(this.#now.nowMs, isCutOff, isWritten))
      this.#outbox.push(effect)
    const fenceAgeMs = this.#contact.fenceAgeMs(this.#now.bootMs)
    for (const effect of this.#worker.pump(this.#now, fenceAgeMs)) {
      if (effect.kind === 'report') this.#reporter.enqueue(effect.taskId, effect.status)
      else if (effect.kind === 'forgotten') this.#reporter.forget(effect.taskId)
      else if (effect.kind === 'operation') {
        const operation = withGraceLeft(effect.operation, this.#lossLimits, fenceAgeMs)
        this.#outbox.push({ ...effect, operation })
      } else this.#outbox.push(effect)
    }
  }

  #report(): void {
    if (this.#session.kind !== 'running') return
    const statuses = this.#reporter.take(this.#now.nowMs, this.#session.periodMs)
    if (statuses !== undefined) this.#session.send({ kind: 'statuses', statuses })
  }

  #persist(): void {
    const stopAfterMs = this.#worker.findStopAfterMs()
    if (stopAfterMs !== undefined && this.#contact.isStale(stopAfterMs)) this.#durable.touch()
    const version = this.#durable.take()
    if (version === undefined) return
    const rest = {
      mark: this.#worker.mark,
      managers: this.#managers.list(),
      formerManagers: this.#managers.listFormer(),
      contact: stopAfterMs === undefined ? undefined : this.#contact.save(),
      lossLimits: this.#lossLimits,
      extendedBootMs: this.#contact.extendedMs,
    }
    const state = this.#saved.encode(rest, this.#worker.listRecords())
    this.#outbox.push({ kind: 'persist', version, state })
  }
}
