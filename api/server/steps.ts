/**
 * Runs every route within the budget of processor time (`manager/store/work-budget.ts`). A step is the
 * code of a route from one awaited result of the backend to the next. `stepped-api.ts` hands those
 * results to the queue here, which delivers each under a time limit, and at once runs the promise jobs
 * that follow from it. No other job is waiting then, so a step that is broken off takes none with it.
 */
import { setImmediate, setTimeout } from 'node:timers'
import { defined } from '../../lib/assert.ts'
import { SECOND_MS } from '../../lib/clock.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  newTooLong,
  type Spender,
  STEP_MAX_MS,
  STEP_MS,
  type WorkBudget,
} from '../../manager/store/work-budget.ts'

/** The processor time for all steps of a request together. */
const REQUEST_MS = 20 * SECOND_MS
/** Quick steps share one time limit. After this long, the rest waits for the next turn of the event loop. */
const TURN_MS = 10

type Step = {
  readonly request: SteppedRequest
  readonly attempt: Attempt
  readonly work: () => void
  /** A plan has a time limit of its own, because it can be repeated alone. */
  readonly isPlan: boolean
}

/** One run of a route. */
type Attempt = {
  /** Only a route that has done nothing but read can start again, so the others get the longest limit. */
  limitMs: number
  hasActed: boolean
  /** Nothing is delivered to a route that was broken off. */
  isEnded: boolean
  readonly end: (outcome: SwarmError | { readonly limitMs: number }) => void
}

type Outcome<T> = { readonly result: T } | { readonly limitMs: number }

export class StepQueue {
  readonly budget: WorkBudget
  #steps: Step[] = []
  /** The calls that the running steps have made. Undefined between steps. */
  #calls: (() => void)[] | undefined
  #isScheduled = false
  #timer: NodeJS.Timeout | undefined

  constructor(budget: WorkBudget) {
    this.budget = budget
  }

  add(step: Step): void {
    this.outside(() => {
      this.#steps.push(step)
      this.#schedule()
    })
  }

  /** Makes a call where it cannot be broken off. */
  outside(call: () => void): void {
    if (this.#calls === undefined) call()
    else this.#calls.push(call)
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      this.#turn()
    })
  }

  #turn(): void {
    for (const { request, attempt } of this.#steps) {
      const bar = attempt.hasActed ? undefined : this.budget.findBar(request.spender)
      const refusal = request.spentMs > REQUEST_MS ? newTooLong() : bar
      if (refusal !== undefined) attempt.end(refusal)
    }
    const steps = this.#steps.filter(({ attempt }) => !attempt.isEnded)
    const first = steps.find((step) => this.#getRestMs(step) === 0)
    const taken = new Set<Step>()
    this.#steps = []
    if (first?.isPlan) {
      taken.add(first)
      first.work()
    } else if (first !== undefined) this.#runLimited(steps, first.attempt.limitMs, taken)
    this.#steps = [...steps.filter((step) => !taken.has(step)), ...this.#steps]
    if (this.#steps.length === 0) return
    const restMs = this.#steps.reduce(
      (ms, step) => Math.min(ms, this.#getRestMs(step)),
      STEP_MAX_MS,
    )
    clearTimeout(this.#timer)
    if (restMs === 0) this.#schedule()
    else this.#timer = setTimeout(() => this.#schedule(), restMs)
  }

  #getRestMs({ request }: Step): number {
    return this.budget.getRestMs(request.spender)
  }

  #runLimited(steps: readonly Step[], limitMs: number, taken: Set<Step>): void {
    const { watch } = this.budget
    const untilMs = watch.monotonicMs() + TURN_MS
    const fitting = steps.filter(
      (step) => !step.isPlan && step.attempt.limitMs === limitMs && this.#getRestMs(step) === 0,
    )
    const runs: { readonly step: Step; readonly startMs: number; isDone: boolean }[] = []
    const calls: (() => void)[] = []
    this.#calls = calls
    watch.runFor(limitMs, () => {
      for (const step of fitting) {
        const run = { step, startMs: watch.cpuMs(), isDone: false }
        runs.push(run)
        step.work()
        runPromiseJobs()
        run.isDone = true
        if (watch.monotonicMs() > untilMs) break
      }
    })
    this.#calls = undefined
    const endMs = watch.cpuMs()
    for (const [at, { step, startMs, isDone }] of runs.entries()) {
      const { request, attempt } = step
      const cpuMs = (runs[at + 1]?.startMs ?? endMs) - startMs
      taken.add(step)
      this.budget.charge(request.spender, cpuMs)
      request.spentMs += cpuMs
      if (isDone) continue
      const verdict = this.budget.judge(request.spender, limitMs, cpuMs)
      attempt.end(verdict instanceof SwarmError ? verdict : { limitMs: verdict })
    }
    for (const call of calls) call()
  }
}

/** The steps of one request. Outside of `run`, as in a stream, calls go straight to the backend. */
export class SteppedRequest {
  readonly spender: Spender
  spentMs = 0
  readonly #queue: StepQueue
  #attempt: Attempt | undefined

  constructor(queue: StepQueue, spender: Spender) {
    this.#queue = queue
    this.spender = spender
  }

  /** Runs a route. Throws SwarmError `resource-exhausted` if it takes too long. */
  async run<T>(route: () => Promise<T>, isRepeatable: boolean): Promise<T> {
    let outcome: Outcome<T> = { limitMs: isRepeatable ? STEP_MS : STEP_MAX_MS }
    while ('limitMs' in outcome) outcome = await this.#try(route, outcome.limitMs)
    return outcome.result
  }

  #try<T>(route: () => Promise<T>, limitMs: number): Promise<Outcome<T>> {
    const { promise, resolve, reject } = Promise.withResolvers<Outcome<T>>()
    const finish = (settle: () => void): void =>
      this.#queue.outside(() => {
        if (attempt !== this.#attempt) return
        this.#attempt = undefined
        settle()
      })
    const end: Attempt['end'] = (outcome) =>
      finish(() => {
        attempt.isEnded = true
        if (!(outcome instanceof SwarmError)) resolve(outcome)
        else reject(attempt.hasActed ? withUnknownOutcome(outcome) : outcome)
      })
    const attempt: Attempt = { limitMs, hasActed: false, isEnded: false, end }
    const work = (): void =>
      void begin(route).then(
        (result) => finish(() => resolve({ result })),
        (error: unknown) => finish(() => reject(error)),
      )
    this.#attempt = attempt
    this.#queue.add({ request: this, attempt, work, isPlan: false })
    return promise
  }

  /** Calls the backend after the running step, and delivers the result in a later one. */
  call<T>(call: () => Promise<T>, kind: 'read' | 'plan' | 'action'): Promise<T> {
    const attempt = this.#attempt
    if (attempt === undefined) return call()
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    const add = (work: () => void, isPlan = false): void =>
      this.#queue.add({ request: this, attempt, work, isPlan })
    const start = (): void =>
      void begin(call).then(
        (result) => add(() => resolve(result)),
        (error: unknown) => add(() => reject(error)),
      )
    this.#queue.outside(() => {
      if (attempt.isEnded) return
      if (kind === 'action') Object.assign(attempt, { hasActed: true, limitMs: STEP_MAX_MS })
      if (kind === 'plan') add(start, true)
      else start()
    })
    return promise
  }

  /** Runs the work of a plan. */
  limit<T>(work: () => T): T {
    const { budget } = this.#queue
    const startMs = budget.watch.cpuMs()
    try {
      return budget.run(this.spender, work, this.#attempt?.hasActed)
    } finally {
      this.spentMs += budget.watch.cpuMs() - startMs
    }
  }
}

/** Turns what the function throws at once into a rejection. */
async function begin<T>(work: () => Promise<T>): Promise<T> {
  return work()
}

function withUnknownOutcome({ code, message }: SwarmError): SwarmError {
  return new SwarmError(code, `${message}. It may have taken effect, so check the result first`)
}

/** Node.js has no documented way to run the waiting promise jobs at once. */
function runPromiseJobs(): void {
  defined(Reflect.get(process, '_tickCallback'), 'the function that runs promise jobs')()
}
