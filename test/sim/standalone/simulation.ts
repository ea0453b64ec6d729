/**
 * Drives the state machine of `docker run` containers from a seed, in the place of its shell.
 * Requests, exits, failed calls and daemon restarts come at random times. `checker.ts` has the
 * invariants.
 */

import { ContainerMachine } from '../../../engine/standalone/lifecycle/machine.ts'
import type { Effect, Input, Request } from '../../../engine/standalone/lifecycle/messages.ts'
import { assert } from '../../../lib/assert.ts'
import { messageOf } from '../../../lib/errors.ts'
import { silentLog } from '../../../lib/log.ts'
import { newSeededRandom, type SeededRandom } from '../../../lib/random.ts'
import { Checker } from './checker.ts'
import { ModelHost } from './model-host.ts'
import { drawRequest, LOCAL, pick } from './workload.ts'

const ROUNDS = 4
const ACTIONS_PER_ROUND = 30
/** Long enough for the slowest restart of a run, and for the readers of a `--rm` container. */
const REST_MS = 30_000

export class Simulation {
  /** The inputs and effects so far. */
  readonly trace: (readonly [number, Input | Effect])[] = []
  readonly #random: SeededRandom
  readonly #host: ModelHost
  #daemon: { readonly machine: ContainerMachine; readonly checker: Checker }
  #isOpen = false
  #lastNumber = 0

  constructor(seed: number) {
    this.#random = newSeededRandom(seed)
    this.#host = new ModelHost(this.#random.split('host'), (input) => this.#step(input))
    this.#daemon = this.#startDaemon()
  }

  /** Throws an AssertionError if an invariant does not hold. */
  run(): void {
    const host = this.#host
    for (let round = 0; round < ROUNDS; round++) {
      host.failureRate = pick(this.#random, [0, 0.05, 0.2])
      for (let count = 0; count < ACTIONS_PER_ROUND; count++) {
        this.#pass(this.#random.integer(pick(this.#random, [5, 50, 300])))
        if (this.#isOpen) this.#act()
      }
      host.failureRate = 0
      this.#pass(REST_MS)
      this.#daemon.checker.checkRest()
    }
  }

  #act(): void {
    const random = this.#random
    const host = this.#host
    const containers = this.#daemon.machine.list()
    const draw = random.integer(100)
    if (draw < 2) this.#daemon = this.#startDaemon()
    else if (draw < 4) host.managersBackMs = host.nowMs + random.integer(1_000)
    else if (draw > 30 || containers.length === 0) this.#ask(drawRequest(random, containers))
    else if (draw < 6)
      this.#step({ kind: 'oom-killed', id: pick(random, containers).id, atMs: host.nowMs })
    else host.end(pick(random, containers).id, random.integer(2))
  }

  /** Kills the daemon, if there is one, and starts another. */
  #startDaemon(): { readonly machine: ContainerMachine; readonly checker: Checker } {
    const machine = new ContainerMachine({
      listNetworks: () => [LOCAL],
      checkDescription: () => undefined,
      log: { ...silentLog, error: ({ error }) => assert(error === undefined, messageOf(error)) },
    })
    this.#isOpen = false
    this.#host.killDaemon()
    this.#host.list((found) => this.#ask({ kind: 'recover', found }))
    return { machine, checker: new Checker(machine, this.#host) }
  }

  #pass(durationMs: number): void {
    const host = this.#host
    const endMs = host.nowMs + durationMs
    for (;;) {
      const dueMs = this.#daemon.machine.findDueMs()
      assert(dueMs >= host.nowMs, 'no deadline is missed')
      host.nowMs = Math.min(endMs, dueMs, host.findNextMs())
      if (host.nowMs === host.findNextMs()) host.runNext()
      else if (host.nowMs === dueMs) this.#step({ kind: 'tick' })
      else return
    }
  }

  #ask(request: Request): void {
    const number = ++this.#lastNumber
    this.#step({ kind: 'request', number, request })
    // Some clients never leave.
    if ((request.kind === 'attach' || request.kind === 'wait') && this.#random.integer(2) === 0)
      this.#host.soon(() => this.#step({ kind: 'request-closed', number, id: request.id }))
  }

  #step(input: Input): void {
    const { machine, checker } = this.#daemon
    const { nowMs } = this.#host
    this.trace.push([nowMs, input])
    checker.noteInput(input)
    for (const effect of machine.step(input, { nowMs, wallMs: nowMs })) {
      this.trace.push([nowMs, effect])
      checker.checkEffect(effect)
      this.#carryOut(effect)
    }
    checker.checkState()
  }

  #carryOut(effect: Effect): void {
    const host = this.#host
    if (effect.kind === 'save') host.records.set(effect.container.id, effect.container)
    // The first answer of a daemon is that to its `recover` request.
    if (effect.kind === 'answered') this.#isOpen = true
    if (effect.kind === 'call')
      host.call(effect.call, (result) => this.#step({ kind: 'call-done', job: effect.job, result }))
    if (effect.kind === 'probe') {
      const result = { kind: 'exited', exitCode: this.#random.integer(2), output: '' } as const
      host.soon(() =>
        this.#step({ kind: 'probe-done', id: effect.id, probeId: effect.probeId, result }),
      )
    }
  }
}
