/**
 * Lists the CPU, memory, generic resources and host ports that each service has reserved on a node.
 * The list shows users why a task is waiting for a node. It is computed from a view of the store.
 * The scheduler follows the same rules, but updates its own totals incrementally.
 */
import type { Task } from '../../proto/gen/objects.ts'
import type { PortConfig, Resources } from '../../proto/gen/types.ts'
import { emptyResources } from '../../proto/gen/types.ts'
import { compareTaskState, isTerminal } from '../../proto/task-state.ts'
import type { View } from '../store/view.ts'
import { addResources, getReservations } from './resources.ts'

export type Reservation = {
  readonly serviceId: string
  readonly serviceName: string
  readonly tasks: number
  readonly resources: Resources
  /** The reserved ports, such as `tcp/8080`. */
  readonly ports: readonly string[]
}

/**
 * Returns whether the task holds resources on its node, which it does from the time it is placed
 * until it ends.
 */
export function isHolding(task: Task): boolean {
  const state = task.status?.state ?? 'new'
  return task.nodeId !== '' && compareTaskState(state, 'assigned') >= 0 && !isTerminal(state)
}

/**
 * Returns the task's host-mode ports, which are open only on its own node. Ports whose number is
 * assigned later are omitted.
 */
export function hostPortsOf(task: Pick<Task, 'endpoint'>): readonly string[] {
  const ports = task.endpoint?.ports
  return ports === undefined || ports.length === 0 ? NONE : ports.filter(isHostPort).map(portKey)
}

/**
 * Returns the resources and ports that tasks have reserved on a node, with one entry per service,
 * sorted by service name.
 */
export function listReservations(view: View, nodeId: string): readonly Reservation[] {
  const byService = new Map<string, Reservation>()
  for (const task of view.tasks.by('node', nodeId)) {
    if (!isHolding(task)) continue
    const known = byService.get(task.serviceId)
    byService.set(task.serviceId, {
      serviceId: task.serviceId,
      serviceName: task.serviceAnnotations?.name ?? '',
      tasks: (known?.tasks ?? 0) + 1,
      resources: addResources(known?.resources ?? emptyResources, getReservations(task)),
      ports: [...new Set([...(known?.ports ?? []), ...hostPortsOf(task)])],
    })
  }
  return [...byService.values()].toSorted((a, b) => (a.serviceName < b.serviceName ? -1 : 1))
}

export function sumReservations(reservations: readonly Reservation[]): Resources {
  return reservations.reduce((sum, { resources }) => addResources(sum, resources), emptyResources)
}

const NONE: readonly string[] = []

function isHostPort(port: PortConfig): boolean {
  return port.publishMode === 'host' && port.publishedPort !== 0
}

function portKey(port: PortConfig): string {
  return `${port.protocol}/${port.publishedPort}`
}
