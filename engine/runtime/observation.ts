/** A runtime reports a task's open ports with these types. `agent/observations.ts` schedules the checks. */
import type { Task } from '../../proto/gen/objects.ts'

export type Look = {
  readonly task: Task
  /** The container's first process. */
  readonly pid: number
}

export type Observation = {
  /** The TCP ports that others can reach. Undefined if the task has no network of its own. */
  readonly ports: readonly number[] | undefined
  /** The TCP ports that are open only on localhost. */
  readonly localPorts: readonly number[]
}

/** The result of a look that could not tell anything. */
export const NOTHING_OBSERVED: Observation = { ports: undefined, localPorts: [] }
