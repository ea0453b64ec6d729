/**
 * Simulates a host's container runtime. Containers take time to create and stop, sometimes fail,
 * and exit on their own. They survive the daemon's death, but not the host's. The runtime itself
 * may hang, restart with operations in progress, or wait for a registry. `ailment.ts` simulates
 * health checks.
 *
 * The simulation fails if an agent starts a task twice.
 */

import type { Operation, OperationKind, OperationResult } from '../../agent/task.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { listFiles } from '../../engine/runtime/container-files.ts'
import type { ProbeResult } from '../../engine/runtime/health.ts'
import type { Look, Observation } from '../../engine/runtime/observation.ts'
import type { Container, Contents, Exit, Probe } from '../../engine/runtime/runtime.ts'
import { containerOf } from '../../engine/runtime/task-container.ts'
import { SwarmError } from '../../lib/errors.ts'
import type { SeededRandom } from '../../lib/random.ts'
import { emptyTask, type Task } from '../../proto/gen/objects.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import type { VolumeHome } from '../../proto/gen/volumes.ts'
import { type AilmentRates, Ailments, isBroken, NO_AILMENTS } from './ailment.ts'
import { findProgram, observeProgram } from './programs.ts'
import type { Schedule } from './schedule.ts'

export type RuntimeRates = {
  readonly prepareFailure: number
  readonly startFailure: number
  /** The probability that a container exits on its own within a minute. */
  readonly exitPerMinute: number
  /**
   * The probability that a container ignores SIGTERM and is killed with SIGKILL after its grace
   * period.
   */
  readonly ignoresTerm: number
  readonly ailments: AilmentRates
  /** The probability that a job task fails. */
  readonly jobFailure: number
  /** Whether some images contain programs that exit immediately. */
  readonly hasBrokenImages: boolean
}

/** The callbacks into the simulated cluster that a runtime needs. */
export type RuntimeWorld = {
  readonly violation: (message: string) => void
  readonly reached: (name: 'A6' | 'A8') => void
  readonly isCrashLooping: (serviceId: string) => boolean
}

/** What a runtime does with the volumes of its host (`volumes/host.ts`). */
export interface RuntimeVolumes {
  /** Puts the home's copy in place, or returns why it cannot. */
  open(home: VolumeHome): SwarmError | undefined
  started(task: Task): void
  ended(taskId: string): void
  powerCut(): void
}

/** An unfinished operation of the container runtime, such as starting or stopping a container. */
type Underway = {
  readonly kind: OperationKind
  readonly carryOut: () => OperationResult
  readonly done: (result: OperationResult) => void
  /**
   * True if a hang of the container runtime has delayed this operation. If the daemon dies, such an
   * operation is dropped.
   */
  isHeld: boolean
}

export const CALM_RATES: RuntimeRates = {
  prepareFailure: 0,
  startFailure: 0,
  exitPerMinute: 0,
  ignoresTerm: 0,
  ailments: NO_AILMENTS,
  jobFailure: 0,
  hasBrokenImages: false,
}
const GRACE_MS = 10_000
const HOST = { hostname: 'simulated', platform: { architecture: 'x86_64', os: 'linux' } }
const PULL_LOOK_MS = 500
/**
 * The possible run times of a job's container. Most are short, but some are long enough that a
 * fault can strike while the container runs.
 */
const JOB_MS = [1_000, 4_000, 15_000] as const
const EPHEMERAL_MIN = 32_768
const EPHEMERAL_COUNT = 28_232

type SimContainer = {
  readonly task: Task
  hostPorts: readonly PortConfig[]
  state: 'created' | 'running' | 'exited'
  exit: Exit | undefined
  startedMs?: number
}

export type ContainersCopy = ReadonlyMap<string, Readonly<SimContainer>>

export class SimRuntime {
  readonly nodeId: string
  rates: RuntimeRates
  #schedule: Schedule
  #random: SeededRandom
  #jobRandom: SeededRandom
  #containers = new Map<string, SimContainer>()
  #started = new Set<string>()
  #world: RuntimeWorld
  #volumes: RuntimeVolumes | undefined
  /** The callbacks for health checks in progress. */
  #probes = new Set<(result: ProbeResult) => void>()
  readonly ailments: Ailments
  /** The overlay networks currently set up in the host's kernel. */
  networks: readonly NetworkTable[] = []
  #underway = new Set<Underway>()
  /** The runtime is unresponsive until this simulated time. */
  hungUntilMs = 0
  /** Image pulls receive no data until this simulated time. */
  pullsHungUntilMs = 0
  /** All registries are unreachable until this simulated time. */
  registryDownUntilMs = 0
  /** The daemon's callback for container exits. It is unset while the daemon is down. */
  onExit: ((exit: Exit) => void) | undefined

  constructor(options: {
    readonly nodeId: string
    readonly schedule: Schedule
    readonly random: SeededRandom
    readonly rates: RuntimeRates
    readonly world: RuntimeWorld
    readonly volumes?: RuntimeVolumes
  }) {
    this.nodeId = options.nodeId
    this.#schedule = options.schedule
    this.#random = options.random
    this.#jobRandom = options.random.split('jobs')
    this.rates = options.rates
    this.ailments = new Ailments(options.rates.ailments, options.random.split('ailments'))
    this.#world = options.world
    this.#volumes = options.volumes
  }

  /** Passes all containers to the callback. If the runtime is hung, waits until the hang ends. */
  whenListed(listed: (list: readonly Container[]) => void): void {
    const leftMs = this.hungUntilMs - this.#schedule.nowMs
    if (leftMs <= 0) listed(this.list())
    else this.#schedule.after(leftMs, () => this.whenListed(listed))
  }

  list(): readonly Container[] {
    return [...this.#containers].map(([taskId, container]) => ({
      taskId,
      containerId: taskId,
      state: container.state,
      pid: container.state === 'running' ? 1 : 0,
      exit: container.exit,
      hostPorts: container.hostPorts,
    }))
  }

  /** Returns the host ports of a container, or undefined if the task has no container. */
  portsOf(taskId: string): readonly PortConfig[] | undefined {
    return this.#containers.get(taskId)?.hostPorts
  }

  listRunning(): readonly Task[] {
    return [...this.#containers.values()]
      .filter((container) => container.state === 'running')
      .map((container) => container.task)
  }

  /** Returns for how long the task's container has been running, or undefined if it does not run. */
  findAgeMs(taskId: string): number | undefined {
    const { state, startedMs = 0 } = this.#containers.get(taskId) ?? {}
    return state === 'running' ? this.#schedule.nowMs - startedMs : undefined
  }

  observe(look: Look): Observation | undefined {
    const ageMs = this.findAgeMs(look.task.id)
    return ageMs === undefined ? undefined : observeProgram(look, ageMs)
  }

  get size(): number {
    return this.#containers.size
  }

  /**
   * Runs the operation and then calls `done`, unless the host dies first. The returned function
   * cancels a `prepare` operation and is a no-op for all others.
   */
  operate(
    operation: Operation,
    done: (result: OperationResult) => void,
  ): { readonly cancel: () => void } {
    const { kind } = operation
    const carryOut = (): OperationResult => this.#carryOut(operation)
    const underway: Underway = { kind, done, carryOut, isHeld: false }
    this.#underway.add(underway)
    this.#after(...this.#timeOf(operation), () => this.#finish(underway))
    const cancel = (): void => {
      if (kind === 'prepare') this.#answer(underway, failed('aborted', 'the prepare was given up'))
    }
    return { cancel: () => this.#after(1, 20, cancel) }
  }

  /**
   * Runs a health check and then calls `done`, unless the host dies first or the check is
   * cancelled.
   */
  probe(
    task: Task,
    { timeoutMs }: Probe,
    done: (result: ProbeResult) => void,
  ): { readonly cancel: () => void } {
    const answer = (result: ProbeResult): void => {
      if (this.#probes.delete(answer)) done(result)
    }
    this.#probes.add(answer)
    this.#after(5, 200, () => this.#look(task.id, timeoutMs, answer))
    return { cancel: () => this.#after(1, 20, () => answer({ kind: 'late', output: '' })) }
  }

  /**
   * Determines the result of a health check. If the simulated runtime is hung, waits until it
   * recovers.
   */
  #look(taskId: string, timeoutMs: number, answer: (result: ProbeResult) => void): void {
    const { nowMs } = this.#schedule
    if (nowMs < this.hungUntilMs) {
      this.#after(this.hungUntilMs - nowMs, 200, () => this.#look(taskId, timeoutMs, answer))
    } else if (this.#containers.get(taskId)?.state !== 'running') {
      const error = new SwarmError('unavailable', 'the container has ended', { retriable: true })
      answer({ kind: 'failed', error })
    } else {
      const result = this.ailments.probe(taskId, nowMs)
      if (result.kind === 'late') this.#after(timeoutMs, 50, () => answer(result))
      else answer(result)
    }
  }

  /**
   * Restarts the runtime. Operations in progress fail with an unknown outcome; containers keep
   * running.
   */
  restart(): void {
    const error = new SwarmError('unavailable', 'the runtime is gone', { retriable: true })
    for (const answer of [...this.#probes]) answer({ kind: 'failed', error })
    for (const underway of [...this.#underway]) {
      const isDone = this.#random.integer(2) === 0
      if (isDone && underway.kind !== 'prepare') underway.carryOut()
      this.#answer(underway, failed('unavailable', 'the runtime is gone, outcome unknown'))
    }
  }

  /**
   * Called when the daemon dies. Cancels image pulls and drops the operations that the runtime has
   * not begun. Otherwise, a leftover `start` operation could run after the restarted daemon has
   * stopped the container.
   */
  abandon(): void {
    this.#probes.clear()
    this.ailments.forgotten()
    const isHung = this.#schedule.nowMs < this.hungUntilMs
    for (const underway of [...this.#underway]) {
      // Also drop operations that are still queued from an earlier hang of the container runtime.
      const isBegun = !isHung && !underway.isHeld && underway.kind !== 'prepare'
      if (!isBegun) this.#underway.delete(underway)
    }
  }

  /**
   * Called after `--force-new-cluster`, which can erase the record that a task started. If that
   * happened and the task's container is gone, the simulator allows the task to start again.
   */
  restored(hasBegun: (taskId: string) => boolean): void {
    for (const taskId of this.#started)
      if (!this.#containers.has(taskId) && !hasBegun(taskId)) this.#started.delete(taskId)
  }

  /**
   * Exempts the task from the check that no task starts twice. This is needed when
   * `--force-new-cluster` has lost the log entry that assigned the task, because the managers might
   * assign the task again.
   */
  startLost(taskId: string): void {
    this.#started.delete(taskId)
  }

  heal(): void {
    this.rates = CALM_RATES
    this.ailments.heal(this.#schedule.nowMs)
    this.hungUntilMs = 0
    this.pullsHungUntilMs = 0
    this.registryDownUntilMs = 0
  }

  /** Adds a container that no agent created. */
  addOrphan(taskId: string): void {
    const task = { ...emptyTask, id: taskId, serviceId: 'of no service', nodeId: this.nodeId }
    this.#containers.set(taskId, { task, hostPorts: [], state: 'running', exit: undefined })
    this.#started.add(taskId)
  }

  #timeOf({ kind, task }: Operation): readonly [number, number] {
    switch (kind) {
      case 'prepare':
        return [20, 400]
      case 'start':
        return [5, 100]
      case 'stop':
        if (this.#random.fraction() >= this.rates.ignoresTerm) return [10, 2_000]
        this.#world.reached('A8')
        return [task.spec?.container?.stopGraceMs ?? GRACE_MS, 100]
      case 'remove':
        return [5, 50]
      default:
        return kind satisfies never
    }
  }

  /**
   * Completes the container operation `underway`. If the simulated runtime is hung, waits for the
   * hang to end first. An image pull also waits until the registry sends data.
   */
  #finish(underway: Underway): void {
    if (!this.#underway.has(underway)) return
    const { nowMs } = this.#schedule
    if (nowMs < this.hungUntilMs) {
      underway.isHeld = true
      this.#after(this.hungUntilMs - nowMs, 200, () => this.#finish(underway))
    } else if (underway.kind === 'prepare' && nowMs < this.pullsHungUntilMs) {
      this.#world.reached('A6')
      this.#after(PULL_LOOK_MS, PULL_LOOK_MS, () => this.#finish(underway))
    } else {
      this.#answer(underway, underway.carryOut())
    }
  }

  #answer(underway: Underway, result: OperationResult): void {
    if (this.#underway.delete(underway)) underway.done(result)
  }

  #carryOut({ kind, task, contents, homes = [] }: Operation): OperationResult {
    const error = homes.map((home) => this.#volumes?.open(home)).find(Boolean)
    if (error !== undefined) return { kind: 'failed', error }
    switch (kind) {
      case 'prepare':
        return this.#prepare(task)
      case 'start':
        return this.#start(task, contents)
      case 'stop':
        this.#end(task.id, 143)
        return { kind: 'done' }
      case 'remove':
        this.#volumes?.ended(task.id)
        this.#containers.delete(task.id)
        this.ailments.removed(task.id)
        return { kind: 'done' }
      default:
        return kind satisfies never
    }
  }

  /** Kills a container without the agent's knowledge. */
  kill(taskId: string): void {
    this.#end(taskId, 137)
  }

  /** Lets a container's program end by itself. */
  exit(taskId: string, exitCode: number): void {
    this.#end(taskId, exitCode)
  }

  /** Simulates a power failure on the host. All running containers die without an exit code. */
  powerCut(): void {
    for (const [taskId, container] of this.#containers) {
      if (container.state !== 'running') continue
      container.state = 'exited'
      container.exit = this.#exitOf(taskId, 255, 'runtime lost')
    }
    this.#volumes?.powerCut()
    this.#epoch++
    this.#underway.clear()
    this.#probes.clear()
  }

  copyContainers(): ContainersCopy {
    return new Map([...this.#containers].map(([taskId, container]) => [taskId, { ...container }]))
  }

  /**
   * Restores the host's containers from a backup.
   *
   * The agent might then start a task again that first started after the backup. This counts as a
   * violation only if the managers know of the first start (`isStartKnown`).
   */
  restoreContainers(copy: ContainersCopy, isStartKnown: (taskId: string) => boolean): void {
    this.#containers = new Map([...copy].map(([taskId, container]) => [taskId, { ...container }]))
    this.powerCut()
    for (const taskId of [...this.#started]) {
      const wasStarted = (copy.get(taskId)?.state ?? 'created') !== 'created'
      if (!wasStarted && !isStartKnown(taskId)) this.#started.delete(taskId)
    }
  }

  #epoch = 0

  /** Whether this host has started the task's container. */
  wasStarted(taskId: string): boolean {
    return this.#started.has(taskId)
  }

  #after(minMs: number, spreadMs: number, run: () => void): void {
    const epoch = this.#epoch
    this.#schedule.after(minMs + this.#random.fraction() * spreadMs, () => {
      if (epoch === this.#epoch) run()
    })
  }

  #prepare(task: Task): OperationResult {
    if (this.#schedule.nowMs < this.registryDownUntilMs) {
      this.#world.reached('A6')
      return failed('unavailable', 'the registry cannot be reached')
    }
    if (this.#random.fraction() < this.rates.prepareFailure)
      return failed('not-found', 'no such image')
    if (!this.#containers.has(task.id))
      this.#containers.set(task.id, { task, hostPorts: [], state: 'created', exit: undefined })
    return { kind: 'done' }
  }

  #start(task: Task, contents: Contents | undefined): OperationResult {
    const container = this.#containers.get(task.id)
    if (container === undefined) return failed('not-found', 'no such container')
    if (this.#started.has(task.id))
      this.#world.violation(`A: task ${task.id} was started twice on ${this.nodeId}`)
    this.#started.add(task.id)
    if (this.#random.fraction() < this.rates.startFailure) {
      container.state = 'exited'
      container.exit = this.#exitOf(task.id, 127, '')
      return failed('failed-precondition', 'cannot start')
    }
    const lack = findLack(task, contents)
    if (lack !== undefined) {
      if (lack.code === 'invalid-argument')
        this.#world.violation(`G2: ${this.nodeId} cannot start task ${task.id}: ${lack.message}`)
      container.state = 'exited'
      container.exit = this.#exitOf(task.id, 127, '')
      return { kind: 'failed', error: lack }
    }
    container.state = 'running'
    container.startedMs = this.#schedule.nowMs
    this.#volumes?.started(task)
    container.hostPorts = this.#openPorts(task)
    this.ailments.started(task, this.#schedule.nowMs)
    if (task.jobIteration > 0) this.#planWork(task.id)
    else this.#plan(task.id)
    const isHopeless = this.rates.hasBrokenImages && isBroken(task)
    if (isHopeless || this.#world.isCrashLooping(task.serviceId))
      this.#after(50, 500, () => this.#end(task.id, 1))
    const { exitsMs = Infinity } = findProgram(task) ?? {}
    if (exitsMs < Infinity) this.#after(exitsMs, 50, () => this.#end(task.id, 1))
    const { hostPorts } = container
    return { kind: 'started', started: { containerId: task.id, pid: 1, hostPorts } }
  }

  /**
   * Chooses host ports as the kernel does: a port without a fixed number gets a free one from the
   * ephemeral range.
   */
  #openPorts(task: Task): readonly PortConfig[] {
    const taken = new Set<number>()
    for (const { state, hostPorts } of this.#containers.values())
      if (state === 'running') for (const { publishedPort } of hostPorts) taken.add(publishedPort)
    const ports = (task.endpoint?.ports ?? []).filter(({ publishMode }) => publishMode === 'host')
    return ports.map((port) => {
      let { publishedPort } = port
      while (publishedPort === 0 || (port.publishedPort === 0 && taken.has(publishedPort)))
        publishedPort = EPHEMERAL_MIN + this.#random.integer(EPHEMERAL_COUNT)
      taken.add(publishedPort)
      return { ...port, publishedPort }
    })
  }

  /** Randomly decides when a job's container exits and whether it succeeds. */
  #planWork(taskId: string): void {
    const epoch = this.#epoch
    const longestMs = JOB_MS[this.#jobRandom.integer(JOB_MS.length)] ?? 0
    this.#schedule.after(100 + this.#jobRandom.fraction() * longestMs, () => {
      const isFailed = this.#jobRandom.fraction() < this.rates.jobFailure
      if (epoch === this.#epoch) this.#end(taskId, isFailed ? 1 + this.#jobRandom.integer(2) : 0)
    })
  }

  /** Once a minute, randomly decides whether the container exits on its own. */
  #plan(taskId: string): void {
    this.#after(0, 60_000, () => {
      const container = this.#containers.get(taskId)
      if (container?.state !== 'running') return
      if (this.#random.fraction() < this.rates.exitPerMinute)
        this.#end(taskId, this.#random.integer(3))
      else this.#plan(taskId)
    })
  }

  #end(taskId: string, exitCode: number): void {
    const container = this.#containers.get(taskId)
    if (container === undefined || container.state !== 'running') return
    container.state = 'exited'
    container.exit = this.#exitOf(taskId, exitCode, '')
    this.#volumes?.ended(taskId)
    this.onExit?.(container.exit)
  }

  #exitOf(taskId: string, exitCode: number, error: string): Exit {
    return { taskId, exitCode, oomKilled: false, error, atMs: this.#schedule.nowMs }
  }
}

/**
 * Prepares the files of the task's secrets and configs, and expands its templates. Returns the
 * error if this fails.
 */
function findLack(task: Task, contents: Contents | undefined): SwarmError | undefined {
  try {
    listFiles(task, containerOf(task, HOST), HOST, contents)
    return undefined
  } catch (error) {
    if (error instanceof SwarmError) return error
    throw error
  }
}

function failed(code: SwarmError['code'], message: string): OperationResult {
  const retriable = code === 'unavailable'
  return { kind: 'failed', error: new SwarmError(code, message, { retriable }) }
}
