/**
 * Arithmetic on reserved and available resources, used to check whether a node has room for its
 * tasks. A result can be negative if the tasks reserve more than the node has, for example after
 * its capacity is reduced.
 */
import type { Task } from '../../proto/gen/objects.ts'
import {
  emptyGenericResource,
  emptyResources,
  type GenericResource,
  type Resources,
} from '../../proto/gen/types.ts'

/**
 * Returns the resources that the task's spec reserves. Limits only cap usage and are not included.
 */
export function getReservations(task: Task): Resources {
  return task.spec?.resources?.reservations ?? emptyResources
}

export function addResources(left: Resources, right: Resources): Resources {
  return {
    ...emptyResources,
    nanoCpus: left.nanoCpus + right.nanoCpus,
    memoryBytes: left.memoryBytes + right.memoryBytes,
    generic: sumGeneric(left.generic, right.generic, 1),
  }
}

export function subtractResources(left: Resources, right: Resources): Resources {
  return {
    ...emptyResources,
    nanoCpus: left.nanoCpus - right.nanoCpus,
    memoryBytes: left.memoryBytes - right.memoryBytes,
    generic: sumGeneric(left.generic, right.generic, -1),
  }
}

/** Returns `left` minus `right` for each resource, clamped at zero. */
export function getExcess(left: Resources, right: Resources): Resources {
  const { nanoCpus, memoryBytes, generic } = subtractResources(left, right)
  return {
    ...emptyResources,
    nanoCpus: Math.max(0, nanoCpus),
    memoryBytes: Math.max(0, memoryBytes),
    generic: generic.filter(({ count }) => count > 0),
  }
}

/** Returns whether the amounts in `wanted` are available. An amount of 0 is always available. */
export function fitsResources(wanted: Resources, available: Resources): boolean {
  return (
    (wanted.nanoCpus === 0 || wanted.nanoCpus <= available.nanoCpus) &&
    (wanted.memoryBytes === 0 || wanted.memoryBytes <= available.memoryBytes) &&
    wanted.generic.every(
      ({ kind, count }) => count === 0 || count <= countGeneric(available.generic, kind),
    )
  )
}

/** Counts the generic resources of this kind in the list, both named and unnamed. */
export function countGeneric(resources: readonly GenericResource[], kind: string): number {
  return resources.reduce((sum, each) => (each.kind === kind ? sum + each.count : sum), 0)
}

/**
 * Adds two lists of generic resources (such as GPUs), or subtracts `right` if `sign` is -1. The
 * result has only a count for each kind. Individual units, such as a specific GPU, are chosen
 * later.
 */
function sumGeneric(
  left: readonly GenericResource[],
  right: readonly GenericResource[],
  sign: 1 | -1,
): readonly GenericResource[] {
  if (right.length === 0) return left
  const kinds = new Set([...left, ...right].map(({ kind }) => kind))
  return [...kinds].map((kind) => ({
    ...emptyGenericResource,
    kind,
    count: countGeneric(left, kind) + sign * countGeneric(right, kind),
  }))
}
