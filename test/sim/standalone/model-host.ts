/**
 * A model of all that surrounds the state machine of `docker run` containers: the runtime, the
 * record files, the managers and the clock. Calls take a random time, and some of them fail.
 */

import type { Container } from '../../../engine/runtime/runtime.ts'
import type { Call, Found, Input, Result } from '../../../engine/standalone/lifecycle/messages.ts'
import { assert } from '../../../lib/assert.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { SeededRandom } from '../../../lib/random.ts'
import type { StandaloneContainer } from '../../../proto/gen/standalone.ts'
import { SIGKILL, SIGTERM } from '../../../rules/signal.ts'

export const RANDOM_FAULT = 'a random fault'

/** Something that will happen. If the daemon dies first, its own actions do not happen. */
type Action = { readonly atMs: number; readonly isOfDaemon: boolean; readonly run: () => void }

export class ModelHost {
  readonly containers: Map<string, Container> = new Map()
  readonly records: Map<string, StandaloneContainer> = new Map()
  nowMs = 0
  failureRate = 0.05
  /** The managers assign no addresses before this time. */
  managersBackMs = 0
  readonly #random: SeededRandom
  readonly #send: (input: Input) => void
  #actions: Action[] = []
  #lastPid = 0

  constructor(random: SeededRandom, send: (input: Input) => void) {
    this.#random = random
    this.#send = send
  }

  /** Returns the time of the next action, or Infinity. */
  findNextMs(): number {
    return this.#actions[0]?.atMs ?? Number.POSITIVE_INFINITY
  }

  runNext(): void {
    this.#actions.shift()?.run()
  }

  /** Runs an action of the daemon after a delay, which is usually short. */
  soon(run: () => void, isOfDaemon = true): void {
    const atMs = this.nowMs + this.#random.integer(this.#random.integer(8) === 0 ? 400 : 20)
    const at = this.#actions.findLastIndex((action) => action.atMs <= atMs) + 1
    this.#actions.splice(at, 0, { atMs, isOfDaemon, run })
  }

  killDaemon(): void {
    this.#actions = this.#actions.filter(({ isOfDaemon }) => !isOfDaemon)
  }

  /** Lists the containers now, and passes on the list when it may already be out of date. */
  list(onFound: (found: Found) => void): void {
    const containers = [...this.containers.values()]
    this.soon(() =>
      onFound({ containers, records: [...this.records.values()], damaged: new Map() }),
    )
  }

  isRunning(id: string): boolean {
    return this.containers.get(id)?.state === 'running'
  }

  end(id: string, exitCode: number): void {
    const container = this.containers.get(id)
    if (container?.state !== 'running') return
    const exit = { taskId: id, exitCode, oomKilled: false, error: '', atMs: this.nowMs }
    this.containers.set(id, { ...container, state: 'exited', pid: 0, exit })
    this.#send({ kind: 'exited', exit })
  }

  call(call: Call, onResult: (result: Result) => void): void {
    // The shell makes these calls at once, in the order of the effects.
    if (
      call.kind === 'create-record' ||
      call.kind === 'erase-record' ||
      call.kind === 'find-addresses'
    ) {
      const result = this.#apply(call)
      this.soon(() => onResult(result))
      return
    }
    this.soon(() => {
      const result =
        this.#random.fraction() < this.failureRate ? newFailure(RANDOM_FAULT) : this.#apply(call)
      this.soon(() => onResult(result))
    })
  }

  #apply(call: Call): Result {
    switch (call.kind) {
      case 'prepare': {
        const { id } = call.task
        const none = { pid: 0, exit: undefined, hostPorts: [] }
        this.containers.set(id, { taskId: id, containerId: id, state: 'created', ...none })
        break
      }
      case 'start':
        return this.#start(call.task.id)
      case 'stop':
        this.end(call.id, 128 + SIGTERM)
        break
      case 'signal':
        if (call.signal === SIGKILL || call.signal === SIGTERM)
          this.#endSoon(call.id, 128 + call.signal)
        break
      case 'pause':
      case 'resume':
        if (!this.isRunning(call.id)) return newFailure('not running')
        break
      case 'remove':
        this.end(call.id, 128 + SIGKILL)
        this.containers.delete(call.id)
        break
      case 'create-record':
        this.records.set(call.container.id, call.container)
        break
      case 'erase-record':
        this.records.delete(call.id)
        break
      case 'find-addresses': {
        const isAway = this.nowMs < this.managersBackMs || this.#random.integer(2) === 0
        const found = call.networks.map((networkId) =>
          isAway
            ? undefined
            : {
                networkId,
                addresses: [`10.0.1.${2 + [...this.records.keys()].indexOf(call.id)}/24`],
              },
        )
        return { kind: 'addresses', found }
      }
      default:
    }
    return { kind: 'done' }
  }

  #start(id: string): Result {
    const container = this.containers.get(id)
    if (container === undefined) return newFailure('no such container')
    assert(container.state !== 'running', 'a running container is not started')
    this.#lastPid += 1
    const pid = this.#lastPid
    this.containers.set(id, { ...container, state: 'running', pid, exit: undefined })
    // Some programs exit before the daemon knows that they have started.
    if (this.#random.fraction() < 2 * this.failureRate) this.#endSoon(id, 1)
    return { kind: 'started', started: { containerId: id, pid, hostPorts: [], address: '' } }
  }

  #endSoon(id: string, exitCode: number): void {
    const { pid } = this.containers.get(id) ?? {}
    this.soon(() => {
      if (this.containers.get(id)?.pid === pid) this.end(id, exitCode)
    }, false)
  }
}

function newFailure(reason: string): Result {
  return { kind: 'failed', error: new SwarmError('unavailable', reason) }
}
