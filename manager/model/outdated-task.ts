/**
 * Determines whether a task is out of date and must be replaced by an update, by comparing its spec
 * with the service's current spec. Comparing spec version numbers is not enough, because scaling or
 * relabelling a service bumps the version while its tasks stay up to date.
 *
 * As in SwarmKit, there are two exceptions. A placement change does not affect a task whose node
 * still satisfies the constraints. A change of registry credentials does not affect a task whose
 * node already has the image.
 */

import { isEqual } from '../../lib/equal.ts'
import type { Node, Service, Task } from '../../proto/gen/objects.ts'
import { emptyTaskSpec, type TaskSpec } from '../../proto/gen/specs.ts'
import { compareTaskState } from '../../proto/task-state.ts'
import { matchesConstraints, parseConstraints } from './constraint.ts'
import { usesIngress } from './networks.ts'
import { getState } from './task.ts'

type SpecDifference = {
  readonly placement: boolean
  readonly registryAuth: boolean
  /**
   * Whether the task's spec and the service's current spec differ in any field other than the
   * placement and the registry credentials.
   */
  readonly more: boolean
}

function compareSpecs(task: Task, service: Service): SpecDifference {
  if (task.specVersion === service.specVersion)
    return { placement: false, registryAuth: false, more: false }
  const old = task.spec ?? emptyTaskSpec
  const wanted = service.spec?.task ?? emptyTaskSpec
  return {
    placement: !isEqual(old.placement, wanted.placement),
    registryAuth: old.container?.registryAuth !== wanted.container?.registryAuth,
    more:
      !isEqual(task.endpoint, service.spec?.endpoint) ||
      !isEqual(getRest(old), getRest(wanted)) ||
      lacksIngress(task, service),
  }
}

/** A service's first route is the only label that needs new tasks, because routers must reach them. */
function lacksIngress(task: Task, { spec }: Service): boolean {
  return (
    usesIngress(spec?.annotations, spec?.endpoint) &&
    !usesIngress(task.serviceAnnotations, task.endpoint)
  )
}

function getRest({ container, ...spec }: TaskSpec): TaskSpec {
  return {
    ...spec,
    placement: undefined,
    container: container && { ...container, registryAuth: '' },
  }
}

/**
 * Returns whether the task no longer matches its service's current spec and must be replaced by an
 * update. `node` is undefined if the task has no node or its node was removed.
 */
export function isTaskDirty(task: Task, service: Service, node: Node | undefined): boolean {
  return isDirtyBy(compareSpecs(task, service), task, { service, node })
}

/**
 * Returns a function that tells whether a task is outdated and must be replaced. The function is
 * faster than `isTaskDirty` for many tasks of one service. It compares each spec version with the
 * service's current spec only once, and reuses the result.
 */
export function newDirtyTest(
  service: Service,
  findNode: (id: string) => Node | undefined,
): (task: Task) => boolean {
  const differences = new Map<number, SpecDifference>()
  return (task) => {
    const difference = differences.getOrInsertComputed(task.specVersion, () =>
      compareSpecs(task, service),
    )
    return isDirtyBy(difference, task, { service, node: findNode(task.nodeId) })
  }
}

function isDirtyBy(
  difference: SpecDifference,
  task: Task,
  at: { readonly service: Service; readonly node: Node | undefined },
): boolean {
  if (difference.more) return true
  // A program that has done its work needs neither its node nor its image any more.
  const isDone = getState(task) === 'complete' && (task.spec?.restart?.condition ?? 'any') !== 'any'
  if (isDone) return false
  if (difference.registryAuth && !hasImage(task)) return true
  return difference.placement && (at.node === undefined || !matchesPlacement(at.service, at.node))
}

/**
 * Returns whether the task's spec matches the service's current spec, ignoring placement and
 * registry credentials. If so, a replacement task would run the same program with the same
 * settings.
 */
export function isSameProgram(task: Task, service: Service): boolean {
  return !compareSpecs(task, service).more
}

/**
 * Returns whether a change to the node, such as a new label, has made the node unsuitable for the
 * task. The node must violate the constraints in both the task's spec and the service's current
 * spec. Always false for paused or drained nodes.
 */
export function isMisplaced(task: Task, service: Service, node: Node): boolean {
  return (
    node.spec?.availability === 'active' &&
    node.description !== undefined &&
    !matchesPlacement(service, node) &&
    !matchesConstraints(parseConstraints(task.spec?.placement), node)
  )
}

/** Returns whether the node satisfies the constraints of the service's current spec. */
export function matchesPlacement(service: Service, node: Node): boolean {
  return matchesConstraints(parseConstraints(service.spec?.task?.placement), node)
}

function hasImage(task: Task): boolean {
  if (task.runningClusterMs > 0) return true
  const state = getState(task)
  return compareTaskState(state, 'ready') >= 0 && compareTaskState(state, 'running') <= 0
}
