/**
 * The invariants of `docker run` containers during the life of one daemon. The checker sees only
 * what a user or the runtime could see: the requests, the effects and the listed containers.
 */

import type { ContainerMachine } from '../../../engine/standalone/lifecycle/machine.ts'
import type { Call, Effect, Input, Request } from '../../../engine/standalone/lifecycle/messages.ts'
import { isOnSwarm } from '../../../engine/standalone/model/attachments.ts'
import { isAlive, statusOf } from '../../../engine/standalone/model/container-state.ts'
import type { StandaloneEvent } from '../../../engine/standalone/model/requests.ts'
import { assert, defined } from '../../../lib/assert.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { StandaloneContainer } from '../../../proto/gen/standalone.ts'
import { type ModelHost, RANDOM_FAULT } from './model-host.ts'
import { LOCAL } from './workload.ts'

const DELAY_MIN_MS = 100
const READ_MS = 10_000

/** Records the events of one container that the invariants depend on. */
type History = {
  isUp: boolean
  exitMs: number
  /** Whether a user's stop has succeeded, and nobody has asked for a start since. */
  isStopped: boolean
  /** Whether the latest run ended by itself, and nobody has tried to stop or start it since. */
  isAbandoned: boolean
  /** Whether a user may have asked for the end of the current run. */
  mayBeEnding: boolean
  hasFailedRemoval: boolean
  /** When each reader attached, by request. */
  readonly readers: Map<number, number>
}

export class Checker {
  readonly #machine: ContainerMachine
  readonly #host: ModelHost
  readonly #histories = new Map<string, History>()
  readonly #requests = new Map<number, Request>()
  /** The stop requests that no start request has overlapped. */
  readonly #lastWords = new Set<number>()
  readonly #calls = new Map<number, Call>()
  readonly #probes = new Map<number, string>()
  /** When the daemon was ready. It starts the containers that exited before without a delay. */
  #openedMs = Number.POSITIVE_INFINITY

  constructor(machine: ContainerMachine, host: ModelHost) {
    this.#machine = machine
    this.#host = host
  }

  noteInput(input: Input): void {
    if (input.kind === 'request') this.#noteRequest(input.number, input.request)
    if (input.kind === 'probe-done') this.#probes.delete(input.probeId)
    if (input.kind === 'request-closed') {
      this.#requests.delete(input.number)
      this.#of(input.id).readers.delete(input.number)
    }
    if (input.kind === 'call-done') {
      const call = this.#calls.get(input.job)
      this.#calls.delete(input.job)
      if (input.result.kind === 'failed' && call?.kind === 'remove')
        this.#of(call.id).hasFailedRemoval = true
    }
  }

  checkEffect(effect: Effect): void {
    if (effect.kind === 'call') this.#checkCall(effect.job, effect.call)
    if (effect.kind === 'event') this.#checkEvent(effect.event)
    if (effect.kind === 'probe') this.#probes.set(effect.probeId, effect.id)
    if (effect.kind === 'cancel-probe') this.#probes.delete(effect.probeId)
    if (effect.kind === 'save')
      assert(this.#host.records.has(effect.container.id), 'an erased record stays erased')
    if (effect.kind === 'refused')
      assert(effect.error instanceof SwarmError, 'a refusal is no bug', effect)
    if (effect.kind !== 'answered' && effect.kind !== 'refused') return
    const request = defined(this.#requests.get(effect.number), 'a request is answered only once')
    this.#requests.delete(effect.number)
    if (request.kind === 'recover') this.#openedMs = this.#host.nowMs
    if (effect.kind === 'refused' || !('id' in request)) return
    if (this.#lastWords.delete(effect.number)) this.#of(request.id).isStopped = true
    if (request.kind === 'remove' || (request.kind === 'wait' && request.condition === 'removed'))
      assert(!this.#host.containers.has(request.id), 'a removed container is gone')
  }

  /** Checks what must hold after every input. */
  checkState(): void {
    const containers = this.#machine.list()
    const addresses = containers.flatMap(
      ({ task }) => task?.networks.find(({ networkId }) => networkId === LOCAL.id)?.addresses ?? [],
    )
    assert(new Set(addresses).size === addresses.length, 'no address is given twice')
    assert(new Set(containers.map(({ name }) => name)).size === containers.length, 'names differ')
    for (const container of containers) {
      const stored = this.#host.records.get(container.id) ?? container
      assert(stored === container, 'every change is saved')
    }
    for (const id of this.#probes.values())
      assert(
        statusOf(this.#machine.get(id)).state === 'running',
        'only running containers are probed',
      )
  }

  /** Checks what must hold once the faults and the requests have ceased for long enough. */
  checkRest(): void {
    for (const request of this.#requests.values()) {
      assert(
        request.kind === 'wait' || request.kind === 'attach',
        'a request gets an answer',
        request,
      )
      const status = statusOf(this.#machine.get(request.id))
      const isMet =
        request.kind === 'attach'
          ? status.runs > request.runs
          : request.condition === 'not-running' && !isAlive(status)
      assert(!isMet, 'a wait ends when its condition is met')
    }
    for (const container of this.#machine.list()) this.#checkAtRest(container)
    for (const { containerId } of this.#machine.listAttachments())
      assert(
        this.#host.isRunning(containerId) && isOnSwarm(this.#machine.get(containerId)),
        'unused addresses go back to the managers',
      )
    for (const id of this.#host.containers.keys())
      assert(
        this.#host.records.has(id) || this.#of(id).hasFailedRemoval,
        'the runtime keeps no container without a record',
      )
  }

  #checkAtRest(container: StandaloneContainer): void {
    const { id, options } = container
    const status = statusOf(container)
    const { isAbandoned, hasFailedRemoval } = this.#of(id)
    assert(isAlive(status) === this.#host.isRunning(id), 'the record and the runtime agree')
    // Some starts fail forever, for example if another container has the static address.
    const isBlocked = status.error !== '' && status.error !== RANDOM_FAULT
    assert(status.state !== 'restarting' || isBlocked, 'a scheduled restart takes place')
    assert(
      !isAbandoned || status.error !== '' || options?.restart !== 'always',
      'the restart policy is applied',
    )
    assert(
      status.state !== 'exited' || options?.autoRemove !== true || hasFailedRemoval,
      'an exited --rm container is removed',
    )
    const isReported = this.#machine.listAttachments().some((each) => each.containerId === id)
    assert(
      isReported || !isAlive(status) || !isOnSwarm(container),
      'a running container keeps its addresses',
    )
  }

  #noteRequest(number: number, request: Request): void {
    this.#requests.set(number, request)
    if (request.kind === 'recover')
      for (const { taskId, state } of request.found.containers)
        this.#of(taskId).isUp = state === 'running'
    if (!('id' in request)) return
    const history = this.#of(request.id)
    if (request.kind === 'attach') history.readers.set(number, this.#host.nowMs)
    if (request.kind === 'stop' && !this.#isAsked(request.id, 'start', 'restart'))
      this.#lastWords.add(number)
    if (request.kind === 'stop' || request.kind === 'signal' || request.kind === 'remove') {
      history.isAbandoned = false
      history.mayBeEnding = true
    }
    if (request.kind !== 'start' && request.kind !== 'restart') return
    history.isStopped = false
    if (request.kind === 'restart') history.mayBeEnding = true
    for (const [other, each] of this.#requests)
      if ('id' in each && each.id === request.id) this.#lastWords.delete(other)
  }

  #checkCall(job: number, call: Call): void {
    const id = findExclusiveId(call)
    const isAlone = id === undefined || ![...this.#calls.values()].map(findExclusiveId).includes(id)
    assert(isAlone, 'changes to one container do not overlap', call)
    this.#calls.set(job, call)
    if (id === undefined) return
    const history = this.#of(id)
    const sinceExitMs = this.#host.nowMs - history.exitMs
    if (call.kind === 'start') {
      assert(!history.isStopped, 'a stopped container stays stopped')
      history.isAbandoned = false
      history.mayBeEnding = this.#isAsked(id, 'stop', 'signal', 'remove', 'restart')
      if (this.#isAsked(id, 'start', 'restart')) return
      assert(call.options.restart !== 'no', 'only a user starts a container without a policy')
      assert(
        sinceExitMs >= DELAY_MIN_MS || history.exitMs <= this.#openedMs,
        'a restart is delayed',
      )
    }
    if (call.kind !== 'remove' || this.#isAsked(id, 'remove', 'start', 'restart')) return
    const isRead = [...history.readers.values()].every((sinceMs) => sinceMs >= history.exitMs)
    assert(isRead || sinceExitMs >= READ_MS, 'a --rm container waits for its readers')
  }

  #checkEvent({ action, container }: StandaloneEvent): void {
    const { id } = container
    const history = this.#of(id)
    if (action === 'start' || action === 'die') {
      assert(history.isUp === (action === 'die'), 'starts and exits alternate')
      history.isUp = action === 'start'
    }
    if (action !== 'die') return
    history.exitMs = this.#host.nowMs
    history.isAbandoned = !history.mayBeEnding
  }

  #isAsked(id: string, ...kinds: readonly Request['kind'][]): boolean {
    return [...this.#requests.values()].some(
      (request) => 'id' in request && request.id === id && kinds.includes(request.kind),
    )
  }

  #of(id: string): History {
    const history = this.#histories.get(id) ?? {
      isUp: false,
      exitMs: Number.NEGATIVE_INFINITY,
      isStopped: false,
      isAbandoned: false,
      mayBeEnding: false,
      hasFailedRemoval: false,
      readers: new Map(),
    }
    this.#histories.set(id, history)
    return history
  }
}

/** Returns the container of a call that must not overlap with another such call. */
function findExclusiveId(call: Call): string | undefined {
  if ('task' in call) return call.task.id
  return call.kind === 'pause' || call.kind === 'resume' || call.kind === 'remove'
    ? call.id
    : undefined
}
