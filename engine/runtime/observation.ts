/** A runtime reports a task's open ports with these types. `agent/observations.ts` schedules the checks. */
import type { Task } from '../../proto/gen/objects.ts'

export type Look = {
  readonly task: Task
  /** The container's first process. */
  readonly pid: number
  /** The runtime connects to these TCP ports from outside of the container. */
  readonly untried: readonly number[]
}

export type Observation = {
  /** The TCP ports that others can reach. Undefined if the task has no network of its own. */
  readonly ports: readonly number[] | undefined
  /** The TCP ports that are open only on localhost. */
  readonly localPorts: readonly number[]
  /** Absent if the runtime has tried no port. `listeners` has addresses such as `127.0.0.1:3000`. */
  readonly trial?: { readonly answered: readonly number[]; readonly listeners: readonly string[] }
}

/** The result of a look that could not tell anything. */
export const NOTHING_OBSERVED: Observation = { ports: undefined, localPorts: [] }
