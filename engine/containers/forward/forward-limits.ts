/** Limits the forwarded connections of a node, so that one caller leaves room for the others. */
import { SwarmError } from '../../../lib/errors.ts'

export type Forward = { readonly taskId: string; readonly caller: string }

export const CALLER_CONNECTIONS_MAX = 128
const CALLER_TASKS_MAX = 8
/** Each task needs a process. */
export const TASKS_MAX = 32

/** Throws SwarmError `resource-exhausted` if there is no room for another connection. */
export function checkRoom(open: readonly Forward[], wanted: Forward): void {
  const all = [...open, wanted]
  const own = all.filter(({ caller }) => caller === wanted.caller)
  const countTasks = (forwards: readonly Forward[]): number =>
    new Set(forwards.map(({ taskId }) => taskId)).size
  const refuse = (what: string): never => {
    throw new SwarmError('resource-exhausted', `${what}: close some and try again`)
  }
  if (own.length > CALLER_CONNECTIONS_MAX)
    refuse(`this caller already has ${CALLER_CONNECTIONS_MAX} forwarded connections on the node`)
  if (countTasks(own) > CALLER_TASKS_MAX)
    refuse(`this caller already forwards connections to ${CALLER_TASKS_MAX} tasks on the node`)
  if (countTasks(all) > TASKS_MAX)
    refuse(`the node already forwards connections to ${TASKS_MAX} tasks`)
}
