/** Finds the ports on which a task is meant to listen. Managers and agents compare them between tasks. */
import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import type { Task } from '../../proto/gen/objects.ts'
import type { PortConfig } from '../../proto/gen/types.ts'
import { listOwnRoutes } from './exposed-port.ts'

/** A program that listens counts as a server after this time. Some migrations open a port for a moment. */
export const SERVES_MS: number = 30 * SECOND_MS
/** A running program gets this long to open a published port for the first time. */
export const FIRST_ANSWER_MS: number = 5 * MINUTE_MS
/** A task has at most this many declared ports, of which those of its routes come first. */
const DECLARED_PORTS_MAX = 64
/** Parsing routes is slow, and all tasks of a version share their labels. */
const known = new WeakMap<object, readonly number[]>()

/** Returns the ports to which the task's routes lead, apart from those that use a middleware. */
export function listRoutePorts({ serviceAnnotations, status }: Task): readonly number[] {
  const labels = serviceAnnotations?.labels
  if (labels === undefined) return []
  const named = known.getOrInsertComputed(labels, () =>
    listOwnRoutes(labels).flatMap(({ port, redirect }) => (redirect === undefined ? port : [])),
  )
  const exposed = status?.container?.exposedPorts ?? []
  return [...new Set(named.flatMap((port) => port || (exposed.length === 1 ? exposed : [])))]
}

/** Returns the TCP ports that the task's routes, its published ports and its image name. */
export function listDeclaredPorts(task: Task): readonly number[] {
  const ports = new Set([
    ...listRoutePorts(task),
    ...(task.status?.container?.exposedPorts ?? []),
    ...listPublishedTargets(task.endpoint?.ports ?? []),
  ])
  return [...ports].slice(0, DECLARED_PORTS_MAX)
}

/** Returns the TCP ports of a task to which these published ports lead. */
export function listPublishedTargets(ports: readonly PortConfig[]): readonly number[] {
  const ofTcp = ports.filter(({ protocol }) => protocol === 'tcp')
  return [...new Set(ofTcp.map(({ targetPort }) => targetPort))]
}
