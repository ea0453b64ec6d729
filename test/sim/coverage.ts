/**
 * Counts how often a range of simulator seeds hit each fault class and each landmark (an important
 * event, such as an election or a snapshot). The check fails if a required one was never hit,
 * because the runs then did not test that case.
 */
import { FAULT_CLASSES, type FaultClass } from './faults/fault.ts'
import type { RunOutcome } from './simulator.ts'

/**
 * Important events that the simulator must cover, in addition to the faults. Each event must occur
 * in at least one run of a range of seeds.
 */
export const LANDMARKS = [
  'elections',
  'torn tails',
  'overwritten suffixes',
  'snapshots installed',
  'joint changes',
  'agents moved',
  'damage refused',
  'cores',
  'unhealthy tasks stopped',
  'job slots done',
  'jobs started again',
  'job tasks retried',
  'runs succeeded',
  'runs skipped',
  'global jobs on later nodes',
  'fenced',
  'updates rolled back',
  'verdicts rolled back',
  'rollbacks paused',
  'named resources given',
  'affinities used',
  'secrets and configs replaced',
  'events continued elsewhere',
  'tasks shared a network',
  'stacks deployed',
  'canaries promoted',
  'canaries judged',
  'services grown',
  'services shrunk',
  'tags followed',
  'logins renewed',
  'clusters upgraded',
  'volumes moved',
  'volumes drained',
  'volumes failed over',
  'standbys promoted',
  'volumes backed up',
  'backups on schedule',
  'volumes restored',
  'copies adopted',
  'volume operations failed',
  'kept copies deleted',
] as const

/**
 * The name of a row in the coverage table: a fault class or a landmark (an important event that the
 * runs must hit).
 */
export type Line = FaultClass | (typeof LANDMARKS)[number]

/** The rows that the seeds about volumes must hit by themselves. */
export const VOLUME_LINES: readonly Line[] = [
  ...LANDMARKS.slice(LANDMARKS.indexOf('volumes moved')),
  'B1',
  'B2',
  'B3',
]

/** Fault classes that the simulator does not have to cover, each with the reason. */
export const NOT_REACHED: ReadonlyMap<FaultClass, string> = new Map([
  ['I4', 'tested with real daemons'],
])

const ALL_LINES = [...LANDMARKS, ...FAULT_CLASSES.filter((name) => !NOT_REACHED.has(name))]

export class Coverage {
  #lines = new Map<Line, number>()
  #seeds = 0
  #simulatedMs = 0

  constructor(required: readonly Line[] = ALL_LINES) {
    for (const name of required) this.#lines.set(name, 0)
  }

  add(outcome: RunOutcome): void {
    this.#seeds++
    this.#simulatedMs += outcome.simulatedMs
    for (const [name, count] of outcome.reached)
      this.#lines.set(name, (this.#lines.get(name) ?? 0) + count)
  }

  get simulatedMs(): number {
    return this.#simulatedMs
  }

  /**
   * Formats the coverage table, with one row for each fault class and each landmark (an important
   * event, such as an election).
   */
  format(): string {
    const width = Math.max(...[...this.#lines.keys()].map((name) => name.length))
    const lines = [...this.#lines].map(([name, count]) => `  ${name.padEnd(width)}  ${count}`)
    return [`coverage of ${this.#seeds} seeds`, ...lines].join('\n')
  }

  /**
   * Returns the fault classes and landmarks (important events, such as an election) that no run
   * hit.
   */
  missing(): readonly string[] {
    return [...this.#lines].filter(([, count]) => count === 0).map(([name]) => name)
  }
}
