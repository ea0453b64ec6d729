/**
 * Measures what the services in a token's scope use, and enforces the token's quota
 * (docs/access.md). The usage is computed from the services, so nothing is stored for it, and it
 * does not matter who created a service.
 */

import { Refusals } from '../../../lib/compose/faults/refusal-list.ts'
import type { Quota } from '../../../proto/gen/access.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import type { ServiceSpec, TaskSpec } from '../../../proto/gen/specs.ts'
import { isActive } from '../../../proto/task-state.ts'
import { formatQuota } from '../../../rules/quota.ts'
import type { View } from '../../store/view.ts'
import { getMostReplicas } from '../autoscaling/replicas.ts'
import { matchesConstraints, parseConstraints } from '../constraint.ts'
import { isScheduled } from '../mode.ts'
import { countCanaryTasks } from '../routes/canary.ts'
import { RUNS_AT_ONCE_MAX } from '../schedules/runs.ts'
import { getState } from '../task.ts'
import { findFallback } from '../workload.ts'
import { type ApiCaller, isInScope, newDenial, type Scope } from './access.ts'

type Resource = 'tasks' | 'nanoCpus' | 'memoryBytes'

export const RESOURCES: readonly Resource[] = ['tasks', 'nanoCpus', 'memoryBytes']

/** The names of the limit that a service needs under a quota: its flag, and its Compose key. */
const LIMITS = { nanoCpus: ['--limit-cpu', 'cpus'], memoryBytes: ['--limit-memory', 'memory'] }

/** Returns a function that tells what the services in a scope count toward a quota. */
export function newUsageMeter(view: View): (scope: Scope) => Quota {
  const known = new Map<string, Quota>()
  return (scope) => {
    const key = JSON.stringify([scope.stacks, [...scope.labels]])
    return known.getOrInsertComputed(key, () => measureUsage(view, listServices(view, scope)))
  }
}

function measureUsage(view: View, services: readonly Service[]): Quota {
  const measure = (resource: Resource): number => sum(view, services, resource).held
  return {
    tasks: measure('tasks'),
    nanoCpus: measure('nanoCpus'),
    memoryBytes: measure('memoryBytes'),
  }
}

/**
 * Throws SwarmError `permission-denied` if a write takes the caller above its quota, or further
 * above it. `before` and `after` are the states around the write.
 */
export function checkQuota(caller: ApiCaller, before: View, after: View): void {
  const { quota } = caller
  if (quota === undefined) return
  const [old, services] = [listServices(before, caller), listServices(after, caller)]
  const refusals = new Refusals()
  for (const resource of RESOURCES.filter((each) => quota[each] > 0)) {
    if (resource !== 'tasks')
      for (const service of services)
        refusals.attempt(() => checkLimited(caller, { before, after, service }, resource))
    const [was, is] = [sum(before, old, resource), sum(after, services, resource)]
    if (is.held <= Math.max(quota[resource], was.held)) continue
    // One deployment may move resources between services, although the old tasks keep theirs for a
    // while. The next one must wait for those tasks, or paused updates could add up without end.
    const isMove = was.held === was.asked && is.held <= was.asked + is.asked
    if (isMove && is.asked <= Math.max(quota[resource], was.asked)) continue
    const [max, wanted] = [quota[resource], is.held].map((each) =>
      formatQuota({ [resource]: each }),
    )
    const advice =
      is.asked > quota[resource]
        ? 'scale down or remove services, or ask an administrator for a larger quota'
        : 'wait until the updates of its services have completed'
    refusals.add(
      newDenial(caller, `has a quota of ${max}, and its services would use ${wanted}: ${advice}`),
    )
  }
  refusals.throwAny()
}

/** Refuses more tasks without a limit, because each of them could use a whole node. */
function checkLimited(
  caller: ApiCaller,
  { before, after, service }: { before: View; after: View; service: Service },
  resource: keyof typeof LIMITS,
): void {
  const count = (view: View, each: Service | undefined): number => {
    const specs = each === undefined ? [] : [each.spec, findFallback(each)]
    const unlimited = specs.filter((spec) => !spec?.task?.resources?.limits?.[resource])
    return Math.max(0, ...unlimited.map((spec) => countTasks(view, spec)))
  }
  if (count(after, service) <= count(before, before.services.get(service.id))) return
  const [flag, key] = LIMITS[resource]
  throw newDenial(
    caller,
    `has a quota, so service ${service.spec?.annotations?.name} needs a limit: set ${flag}, or deploy.resources.limits.${key} in a Compose file`,
  )
}

function listServices(view: View, scope: Scope): readonly Service[] {
  return [...view.services.list()].filter(({ spec }) => isInScope(scope, spec?.annotations?.labels))
}

/**
 * Returns how much of a resource the services' specs ask for, and how much the services hold. They
 * hold more while larger tasks still run, or while a failure could roll them back to a larger spec.
 * The tasks of a canary come on top.
 */
function sum(
  view: View,
  services: readonly Service[],
  resource: Resource,
): { readonly asked: number; readonly held: number } {
  let [asked, held] = [0, 0]
  for (const service of services) {
    const count = countTasks(view, service.spec)
    const wanted = count * amountOf(service.spec?.task, resource)
    const fallback = findFallback(service)
    const restored = countTasks(view, fallback) * amountOf(fallback?.task, resource)
    // An update of a scheduled job stops no task, so all of its tasks count.
    const keepsTasks = isScheduled(service)
    const running = (
      resource === 'tasks' && !keepsTasks ? [] : [...view.tasks.by('service', service.id)]
    )
      .filter((task) => isActive(task.desiredState, getState(task)))
      .map(({ spec }) => amountOf(spec, resource))
      .sort((left, right) => right - left)
      .slice(0, keepsTasks ? undefined : count)
      .reduce((total, amount) => total + amount, 0)
    const beside = countCanaryTasks(service, count) * amountOf(service.spec?.task, resource)
    asked += wanted + beside
    held += Math.max(wanted, restored, running) + beside
  }
  return { asked, held }
}

function amountOf(task: TaskSpec | undefined, resource: Resource): number {
  if (resource === 'tasks') return 1
  const { limits, reservations } = task?.resources ?? {}
  return Math.max(limits?.[resource] ?? 0, reservations?.[resource] ?? 0)
}

/** Returns how many tasks a service with this spec can run at the same time. */
export function countTasks(view: View, spec: ServiceSpec | undefined): number {
  return countTasksOfRun(view, spec) * (spec?.schedule?.overlap === 'allow' ? RUNS_AT_ONCE_MAX : 1)
}

/** Like `countTasks`, but it reads no nodes, and so counts all of them for a global service. */
export function countMostTasks(view: View, spec: ServiceSpec | undefined): number {
  const kind = spec?.mode?.kind
  return kind === 'global' || kind === 'globalJob' ? view.nodes.size : countTasks(view, spec)
}

function countTasksOfRun(view: View, spec: ServiceSpec | undefined): number {
  const { mode, task } = spec ?? {}
  if (mode === undefined) return 0
  if (mode.kind === 'replicated') return getMostReplicas(spec)
  if (mode.kind === 'replicatedJob')
    return Math.min(mode.replicatedJob.maxConcurrent, mode.replicatedJob.totalCompletions)
  // Nodes that are down or drained count too, because they can return without a request.
  const constraints = parseConstraints(task?.placement)
  return [...view.nodes.list()].filter((node) => matchesConstraints(constraints, node)).length
}
