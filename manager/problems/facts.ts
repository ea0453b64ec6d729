/** Defines what a manager knows when it looks for problems. None of it needs a leader. */
import type { HostHealth, RaftHealth } from '../../proto/gen/container-streams.ts'
import type { Service } from '../../proto/gen/objects.ts'
import type { Runner } from '../store/runner.ts'
import type { View } from '../store/view.ts'
import type { Problem } from './problem.ts'

export type Facts = {
  /** The stored state. It may be limited to what one caller can read. */
  readonly view: View
  readonly wallMs: number
  /** The services that have changed since the last search, or that had a problem in it. */
  readonly suspects: readonly Service[]
  readonly reports?: Reports
}

/** What a manager knows beside the stored state. */
export type Reports = {
  /** The ID of this manager's node, and its own connections. */
  readonly nodeId: string
  readonly raft: RaftHealth
  /** The last report of each node, by its ID. */
  readonly hosts: ReadonlyMap<string, Host>
  /** Keeps a search for a caller away from the objects that are set aside. */
  readonly runner?: Pick<Runner, 'spare'> | undefined
}

export type Host = HostHealth & {
  /** How far the node's clock is ahead of this manager's. A slow report seems to be behind. */
  readonly aheadMs: number
  /** Whether the report is so new that the node's daemon must still run. */
  readonly isAlive: boolean
}

/** Returns the problems that exist now. It runs up to once a second, so it must not list all tasks. */
export type FindProblems = (facts: Facts) => readonly Problem[]

/** Returns the facts for a search that looks at all services. */
export function newFacts(view: View, wallMs: number): Facts {
  return { view, wallMs, suspects: [...view.services.list()] }
}
