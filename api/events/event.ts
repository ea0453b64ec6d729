/**
 * SwarmEvent is an event about one change in the swarm, with the same data as Docker's events.
 * `event-translator.ts`, `task-events.ts`, `volume-events.ts` and `backup-events.ts` decide which
 * changes create events.
 */
import type { CommitState } from '../../proto/gen/branches.ts'
import type { RunResult } from '../../proto/gen/schedules.ts'
import type { OperationKind } from '../../proto/gen/volumes.ts'

type DataAction = 'home' | `${OperationKind}: ${'started' | 'succeeded' | 'failed'}`

type RunAction = `run: ${'started' | Exclude<RunResult, 'running'>}`

type StackAction =
  'follow' | 'variables' | 'routes' | 'expiry' | 'keep' | 'expire' | `commit: ${CommitState}`

export type SwarmEvent = {
  readonly type:
    | 'service'
    | 'stack'
    | 'node'
    | 'secret'
    | 'config'
    | 'network'
    | 'task'
    | 'data'
    | 'cluster'
    | 'registry'
  readonly action:
    | 'create'
    | 'update'
    | 'remove'
    | `renew: ${'succeeded' | 'failed'}`
    | StackAction
    | DataAction
    | `notify: ${'added' | 'removed' | 'failing' | 'resumed'}`
    | RunAction
  readonly id: string
  readonly attributes: Attributes
  /**
   * The labels of the changed object, or of its container if the object is a task. Clients can
   * filter events by label.
   */
  readonly labels: ReadonlyMap<string, string>
  /**
   * The labels of the task's service, which decide who may see the event. Only set for task events.
   */
  readonly serviceLabels?: ReadonlyMap<string, string>
  /**
   * For a task event, what happened to the task's container. Undefined if the event involves no
   * container.
   */
  readonly container: ContainerActions | undefined
}

/**
 * An event's attributes, such as `exitCode`. A plain object is used because many events are kept in
 * memory and a Map is several times larger.
 */
export type Attributes = Readonly<Record<string, string>>

export type ContainerActions = {
  readonly id: string
  /**
   * The events that one task change caused for its container, in order, such as `create` and
   * `start`.
   */
  readonly actions: readonly string[]
}

export const NO_LABELS: ReadonlyMap<string, string> = new Map()
export const NO_FACTS: Attributes = {}

/**
 * Returns the old and new values of each changed attribute. If nothing changed, returns the shared
 * `NO_FACTS` object to save memory.
 */
export function listChanged(was: Attributes, is: Attributes): Attributes {
  let changed: Record<string, string> | undefined
  for (const [key, value] of Object.entries(is)) {
    const before = was[key] ?? ''
    if (value === before) continue
    changed ??= {}
    if (value !== '') changed[`${key}.new`] = value
    if (before !== '') changed[`${key}.old`] = before
  }
  return changed ?? NO_FACTS
}
