/**
 * Decides on which ports a task without a health check must listen: on those of its routes, or else
 * where the task before it did. `settling.ts` waits for them.
 */

import type { Task } from '../proto/gen/objects.ts'
import { listDeclaredPorts, listRoutePorts } from '../rules/routes/declared-ports.ts'
import { isRouted } from '../rules/routes/service-routes.ts'
import { sharesNetwork } from '../rules/stack/shared-network.ts'

/** The kernel chooses from here on for a program that asks for any port. */
const EPHEMERAL_MIN = 32_768
/** The usual ports of Delve, the JVM's debugger, pprof and the inspector of Node.js. */
const DEBUG_PORTS: readonly number[] = [2_345, 5_005, 6_060, 9_229]

export type AwaitedPorts = {
  /** The task is ready when all of these are open. If there are none, any port will do. */
  readonly all: readonly number[]
  /** A task may have given up some ports. One of these is enough after a while. */
  readonly some: readonly number[]
  /** The same holds if all of these are open, although no route leads to them. */
  readonly former: readonly number[]
}

/** Returns undefined if the task need not listen, as a worker. The task must have started. */
export function findAwaitedPorts(task: Task): AwaitedPorts | undefined {
  // The borrowers open the ports, and they wait for this task.
  if (sharesNetwork(task.spec)) return undefined
  const routed = listRoutePorts(task)
  const declared = listDeclaredPorts(task)
  const former = listFormerPorts(task, declared)
  if (routed.length > 0) return { all: routed, some: routed, former }
  const named = former.filter((port) => declared.includes(port))
  const hasListened = (task.succession?.listeningPorts.length ?? 0) > 0
  return hasListened || isRouted(task.serviceAnnotations?.labels)
    ? { all: former, some: named.length > 0 ? named : former, former: [] }
    : undefined
}

/** Returns the earlier task's lasting ports. One that the service has exchanged counts as the new one. */
function listFormerPorts({ succession }: Task, declared: readonly number[]): readonly number[] {
  const { listeningPorts = [], declaredPorts: before = [] } = succession ?? {}
  const lasting = listeningPorts.filter(
    (port) => before.includes(port) || (port < EPHEMERAL_MIN && !DEBUG_PORTS.includes(port)),
  )
  const added = declared.filter((port) => !before.includes(port))
  const kept = lasting.filter((port) => declared.includes(port) || !before.includes(port))
  const isExchanged = added.length > 0 && kept.length < lasting.length
  return isExchanged ? [...new Set([...kept, ...added])] : lasting
}

export function matchPorts(
  { all, some, former }: AwaitedPorts,
  open: readonly number[],
): 'all' | 'some' | 'none' {
  const isOpen = (port: number): boolean => open.includes(port)
  if (open.length === 0) return 'none'
  if (all.every(isOpen)) return 'all'
  return some.some(isOpen) || (former.length > 0 && former.every(isOpen)) ? 'some' : 'none'
}
