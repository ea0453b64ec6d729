/**
 * Finds the problem that explains why a service's routes fail, for `failure-judge.ts`. The choice is
 * made once and stored, so an old problem, such as a node that has been down for days, hides no new
 * failure, and all managers fold the failure under the same cause.
 */
import { MINUTE_MS } from '../../../lib/clock.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { findStackName } from '../../model/stacks.ts'
import type { View } from '../../store/view.ts'
import { keyOfNode, type ListedProblem, MTU_KEY, OVERLAY_KEY, type Problem } from '../problem.ts'
import { countReplicas } from '../task-failures.ts'

export type Listing = {
  readonly listed: readonly ListedProblem[]
  /** Whether a problem that is not listed has ended, and is not only unknown to this manager. */
  readonly isComplete: boolean
}

/** A site may work for a moment after its cause has begun, for example from a cache. */
const LEAD_MS = MINUTE_MS

/**
 * Returns the key of the cause, or ''. A problem is no cause if the route has worked well after it
 * began, last at the wall-clock time `workedMs`, or if the service was deployed since.
 */
export function findCause(
  view: View,
  { listed }: Listing,
  service: Service,
  workedMs: number,
): string {
  if (hasNoTask(view, service)) return keyOfTasks(service)
  const sinceMs = Math.max(workedMs, service.history[0]?.createdMs ?? 0) - LEAD_MS
  const recent = listed.filter((each) => each.sinceMs >= sinceMs).flatMap(withConsequences)
  if (recent.length === 0) return ''
  const related = listRelated(view, service)
  const keys = new Set([
    ...related.flatMap((each) => [keyOfTasks(each), `update ${each.id}`]),
    ...related
      .flatMap(({ id }) => [...view.tasks.by('service', id)])
      .map(({ nodeId }) => keyOfNode(nodeId)),
    `route-port ${service.id}`,
    OVERLAY_KEY,
    `${OVERLAY_KEY} encrypted`,
    MTU_KEY,
  ])
  const isCause = ({ key, severity }: Problem): boolean =>
    severity === 'problem' && (keys.has(key) || key.startsWith('routing routers'))
  return recent.find(isCause)?.key ?? ''
}

/** Returns whether the stored failure has a cause that has ended, or that a deployment has outdated. */
export function hasCauseEnded(view: View, listing: Listing, service: Service): boolean {
  const causeKey = service.routeFailure?.causeKey ?? ''
  if (causeKey === '' || !listing.isComplete) return false
  if (causeKey === keyOfTasks(service) && hasNoTask(view, service)) return false
  if (service.routeFailure?.trialMs !== (service.trial?.startedClusterMs ?? 0)) return true
  return !listing.listed.some((each) => withConsequences(each).some(({ key }) => key === causeKey))
}

/** Returns the service, and those that it may need: they share its stack or one of its networks. */
function listRelated(view: View, service: Service): readonly Service[] {
  const stack = findStackName(service)
  const listNetworks = ({ spec }: Service) => spec?.task?.networks.map(({ target }) => target) ?? []
  const networks = new Set(listNetworks(service))
  return [...view.services.list()].filter(
    (each) =>
      each.id === service.id ||
      (stack ? findStackName(each) === stack : listNetworks(each).some((id) => networks.has(id))),
  )
}

function hasNoTask(view: View, service: Service): boolean {
  const { running, desired } = countReplicas(service, view.tasks.by('service', service.id))
  return running === 0 && desired > 0
}

function keyOfTasks({ id }: Service): string {
  return `tasks ${id}`
}

function withConsequences(problem: ListedProblem): readonly Problem[] {
  return [problem, ...problem.consequences]
}
