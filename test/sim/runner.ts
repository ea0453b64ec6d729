/**
 * Runs a range of simulator seeds with one worker thread per core, and reports the results in seed
 * order. Some seeds run twice, in different workers, and fail if the two traces differ: a
 * nondeterministic run cannot be replayed. If a worker crashes or hangs, its seed fails and the
 * worker is replaced.
 */
import { availableParallelism } from 'node:os'
import type { Worker } from 'node:worker_threads'
import { startThread } from '../../lib/io/thread.ts'
import type { RunReport } from './runner-worker.ts'
import type { RunOutcome } from './simulator.ts'

/** The CPU time limit for one seed, in milliseconds. A run that exceeds it is considered stuck. */
const SEED_CPU_MAX_MS = 120_000
const LOOK_EVERY_MS = 20_000
/**
 * The size of V8's young generation. Most objects in a run are short-lived, so a larger size means
 * that the garbage collector copies fewer of them.
 */
const NURSERY_MB = 64

/** The runner needs these parts of an outcome. Only a seed that runs twice needs a hash. */
type Outcome = { readonly violations: readonly string[]; readonly hash?: string }

export type SeedResult<O = RunOutcome> = {
  readonly seed: number
  /**
   * The outcome of the run. It is undefined if the run did not finish, for example because its
   * worker thread crashed. `problems` then contains the reason.
   */
  readonly outcome: O | undefined
  readonly problems: readonly string[]
  readonly cpuMs: number
}

export type RangeOptions<O = RunOutcome> = {
  /** The program of the threads. The default runs the main simulation. */
  readonly worker?: URL
  /**
   * Returns true if the simulation should be run twice with this seed, to check that both runs
   * produce the same trace.
   */
  readonly isTwice: (seed: number) => boolean
  /** Receives the results in seed order. Returning false stops the run. */
  readonly onResult: (result: SeedResult<O>) => boolean
  /** Node.js options for the worker threads, for example to load a module hook. */
  readonly execArgv?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
}

/** Resolves when all seeds have run or `onResult` has returned false. */
export function runRange<O extends Outcome = RunOutcome>(
  seeds: readonly number[],
  options: RangeOptions<O>,
): Promise<void> {
  return new Promise((resolve) => new Range(seeds, options, resolve).start())
}

type Job = { readonly seed: number; readonly isSecond: boolean; readonly notBy: Lane | undefined }

/**
 * One slot of the worker pool: its thread, its current job and the job's watchdog timer. If the
 * thread exits, a new one takes over the slot.
 */
type Lane = { worker: Worker | undefined; job: Job | undefined; timer: NodeJS.Timeout | undefined }

type Run<O> = RunReport<O> | { readonly problem: string }

class Range<O extends Outcome> {
  #options: RangeOptions<O>
  #seeds: readonly number[]
  /** Seeds that no worker has started yet. */
  #jobs: Job[]
  /**
   * Buffers each seed's finished runs until its result is reported. Some seeds run twice, so that
   * the two runs can be compared.
   */
  #runs = new Map<number, { first?: Run<O>; second?: Run<O> }>()
  #reported = 0
  #lanes: Lane[] = []
  #done: () => void

  constructor(seeds: readonly number[], options: RangeOptions<O>, done: () => void) {
    this.#seeds = seeds
    this.#options = options
    this.#done = done
    this.#jobs = seeds.map((seed) => ({ seed, isSecond: false, notBy: undefined }))
  }

  start(): void {
    const second = this.#seeds.some((seed) => this.#options.isTwice(seed)) ? 1 : 0
    const count = Math.min(Math.max(2, availableParallelism()), this.#seeds.length + second)
    this.#lanes = Array.from({ length: count }, () => ({
      worker: undefined,
      job: undefined,
      timer: undefined,
    }))
    if (this.#seeds.length === 0) this.#done()
    this.#startIdle()
  }

  #startIdle(): void {
    for (const lane of this.#lanes) if (lane.job === undefined) this.#startNext(lane)
  }

  #startNext(lane: Lane): void {
    const at = this.#jobs.findIndex((job) => job.notBy !== lane)
    const [job] = at < 0 ? [] : this.#jobs.splice(at, 1)
    if (job === undefined) return
    lane.job = job
    if (!job.isSecond && this.#options.isTwice(job.seed))
      this.#jobs.unshift({ seed: job.seed, isSecond: true, notBy: lane })
    lane.worker ??= this.#newWorker(lane)
    lane.worker.postMessage(job.seed)
    this.#watch(lane, lane.worker)
  }

  /**
   * Aborts a seed that exceeds its time limit. The limit is in CPU time, because other programs may
   * slow down the machine.
   */
  #watch(lane: Lane, worker: Worker): void {
    const { job } = lane
    let before: NodeJS.CpuUsage | undefined
    lane.timer = setInterval(() => {
      worker.cpuUsage(before).then(
        (usage) => {
          const isOver = before !== undefined && usage.user + usage.system > SEED_CPU_MAX_MS * 1_000
          before ??= usage
          if (isOver && lane.job === job)
            this.#finish(lane, { problem: `no end after ${SEED_CPU_MAX_MS / 1_000} s of a CPU` })
        },
        () => undefined,
      )
    }, LOOK_EVERY_MS)
  }

  #newWorker(lane: Lane): Worker {
    const program = this.#options.worker ?? new URL('./runner-worker.ts', import.meta.url)
    const worker = startThread(program, {
      execArgv: [...process.execArgv, ...(this.#options.execArgv ?? [])],
      env: { ...process.env, ...this.#options.env },
      resourceLimits: { maxYoungGenerationSizeMb: NURSERY_MB },
    })
    const isCurrent = (): boolean => lane.worker === worker
    worker.on('message', (report: RunReport<O>) => {
      if (isCurrent()) this.#finish(lane, report)
    })
    worker.on('error', (error: unknown) => {
      const text = error instanceof Error ? (error.stack ?? error.message) : String(error)
      if (isCurrent()) this.#finish(lane, { problem: `its worker ended: ${text}` })
    })
    worker.on('exit', (code) => {
      if (isCurrent()) this.#finish(lane, { problem: `its worker ended with ${code}` })
    })
    return worker
  }

  #finish(lane: Lane, run: Run<O>): void {
    const { job, worker } = lane
    clearInterval(lane.timer)
    lane.job = undefined
    if ('problem' in run) {
      lane.worker = undefined
      void worker?.terminate()
    }
    if (job === undefined) return
    const runs = this.#runs.get(job.seed) ?? {}
    this.#runs.set(job.seed, job.isSecond ? { ...runs, second: run } : { ...runs, first: run })
    if (this.#report()) this.#startIdle()
    else this.#end()
  }

  /**
   * Passes the results of finished runs to `onResult`, in seed order. Returns whether to keep
   * running more seeds.
   */
  #report(): boolean {
    for (;;) {
      const seed = this.#seeds[this.#reported]
      if (seed === undefined) return false
      const { first, second } = this.#runs.get(seed) ?? {}
      const isWhole = first !== undefined && (second !== undefined || !this.#options.isTwice(seed))
      if (!isWhole) return true
      this.#runs.delete(seed)
      this.#reported++
      if (!this.#options.onResult(resultOf(seed, first, second))) return false
    }
  }

  #end(): void {
    for (const lane of this.#lanes) {
      const { worker } = lane
      lane.worker = undefined
      clearInterval(lane.timer)
      void worker?.terminate()
    }
    this.#done()
  }
}

function resultOf<O extends Outcome>(
  seed: number,
  first: Run<O>,
  second: Run<O> | undefined,
): SeedResult<O> {
  const outcome = 'outcome' in first ? first.outcome : undefined
  return {
    seed,
    outcome,
    problems: [
      ...('problem' in first ? [first.problem] : first.outcome.violations),
      ...(second === undefined ? [] : replayProblems(outcome, second)),
    ],
    cpuMs: ('cpuMs' in first ? first.cpuMs : 0) + (second && 'cpuMs' in second ? second.cpuMs : 0),
  }
}

function replayProblems(outcome: Outcome | undefined, second: Run<Outcome>): readonly string[] {
  if ('problem' in second) return [`its second run: ${second.problem}`]
  return outcome === undefined || outcome.hash === second.outcome.hash
    ? []
    : [`two runs of the seed differ: ${outcome.hash} and ${second.outcome.hash}`]
}
