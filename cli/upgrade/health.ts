/** Decides whether a node is healthy after the restart of its daemon and its keeper. */
import { type Json, numberAt, textAt } from '../../lib/json/json.ts'
import { shortId } from '../text/table.ts'
import { isManager, isReachable, versionOf } from './plan.ts'
import type { HostState } from './trial-script.ts'

/** The reports of the host and of the managers about a node at one moment. */
export type Sight =
  | { readonly kind: 'silent'; readonly reason: string }
  | { readonly kind: 'unseen'; readonly reason: string }
  | {
      readonly kind: 'seen'
      readonly node: Json
      readonly tasks: readonly Json[]
      readonly state: Pick<HostState, 'closedPorts' | 'endedPids'>
    }

export type Wanted = {
  readonly version: string
  /** The tasks that ran on the node before the restart. */
  readonly tasks: readonly Json[]
  readonly services: readonly Json[]
  /** Whether the node has been healthy since the restart. */
  readonly wasHealthy: boolean
}

/** A node that is `waiting` may still become healthy. One that is `broken` is taken back at once. */
export type Health =
  { readonly kind: 'healthy' } | { readonly kind: 'waiting' | 'broken'; readonly reason: string }

export function judgeHealth(sight: Sight, wanted: Wanted): Health {
  const waiting = (reason: string): Health => ({ kind: 'waiting', reason })
  // The managers replace the tasks of a daemon that hangs, so there is no time to wait for it.
  if (sight.kind === 'silent' && wanted.wasHealthy) return { kind: 'broken', reason: sight.reason }
  if (sight.kind !== 'seen') return waiting(sight.reason)
  const { node, state } = sight
  const running = new Set(listRunning(sight.tasks).map((task) => textAt(task, 'ID')))
  const lost = wanted.tasks
    .filter((task) => !running.has(textAt(task, 'ID')) || state.endedPids.includes(pidOf(task)))
    .map((task) => nameOfTask(task, wanted.services))
  if (lost.length > 0)
    return { kind: 'broken', reason: `these tasks no longer run: ${lost.join(', ')}` }
  const status = textAt(node, 'Status', 'State')
  if (status !== 'ready') return waiting(`the node is ${status}`)
  if (versionOf(node) !== wanted.version) return waiting(`the node reports ${versionOf(node)}`)
  if (isManager(node) && !isReachable(node)) return waiting('the manager is unreachable')
  if (state.closedPorts.length > 0)
    return waiting(`the keeper has not opened ${state.closedPorts.join(', ')}`)
  return { kind: 'healthy' }
}

/** Returns the tasks that run and are meant to go on. Those of jobs are meant to complete. */
export function listRunning(tasks: readonly Json[]): readonly Json[] {
  return tasks.filter(
    (task) =>
      textAt(task, 'DesiredState') === 'running' && textAt(task, 'Status', 'State') === 'running',
  )
}

/** Returns a name such as `shop_db.1 (ID)`. A global service's task has no slot. */
export function nameOfTask(task: Json, services: readonly Json[]): string {
  const id = shortId(textAt(task, 'ID'))
  const service = services.find((each) => textAt(each, 'ID') === textAt(task, 'ServiceID'))
  const slot = numberAt(task, 'Slot')
  return service ? `${textAt(service, 'Spec', 'Name')}${slot ? `.${slot}` : ''} (${id})` : id
}

export function pidOf(task: Json): number {
  return numberAt(task, 'Status', 'ContainerStatus', 'PID')
}
