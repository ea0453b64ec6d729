/** Runs a manager's search for problems (`manager/problems/problem-watch.ts`) in the main loop. */
import { readThreadCpuMs, systemClock } from '../../lib/io/clock.ts'
import { LivedTime } from '../../lib/lived-time.ts'
import type { Reports } from '../../manager/problems/facts.ts'
import type { ListTime } from '../../manager/problems/problem-list.ts'
import { ProblemWatch } from '../../manager/problems/problem-watch.ts'
import type { Runner } from '../../manager/store/runner.ts'
import type { View } from '../../manager/store/view.ts'
import type { HostHealth, RaftHealth } from '../../proto/gen/container-streams.ts'

const JOB = 'problems'
const CHECK_MS = 500

export type ProblemShellOptions = {
  readonly nodeId: string
  readonly runner: Runner
  readonly view: () => View
  readonly readRaft: () => RaftHealth
}

export class ProblemShell {
  readonly watch: ProblemWatch
  readonly #options: ProblemShellOptions
  /** A manager that was suspended must not count that time against the nodes. */
  readonly #time = new LivedTime(systemClock.monotonicMs())
  #checkedMs = Number.NEGATIVE_INFINITY

  constructor(options: ProblemShellOptions) {
    this.#options = options
    this.watch = new ProblemWatch(options.nodeId, options.runner)
  }

  report(nodeId: string, health: HostHealth): void {
    this.watch.noteHealth(nodeId, health, this.#now())
  }

  getReports(): Reports {
    this.watch.noteRaft(this.#options.readRaft())
    return this.watch.getReports(this.#now().monotonicMs)
  }

  round({ monotonicMs }: ListTime): void {
    if (monotonicMs - this.#checkedMs < CHECK_MS) return
    this.#checkedMs = monotonicMs
    const time = this.#now()
    this.watch.noteRaft(this.#options.readRaft())
    if (!this.watch.isDue(time.monotonicMs)) return
    // The elapsed time could include a suspension, which would then delay the next search.
    const startMs = readThreadCpuMs()
    const { runner, view } = this.#options
    if (runner.takeBehind(JOB)) this.watch.applied(undefined)
    // All managers search, so they would all stall at once without a time limit.
    runner.limitNext(JOB)
    runner.run(JOB, () => {
      this.watch.search(view(), time)
      this.watch.noteCost(readThreadCpuMs() - startMs)
    })
  }

  #now(): ListTime {
    return { monotonicMs: this.#time.at(systemClock.monotonicMs()), wallMs: systemClock.wallMs() }
  }
}
