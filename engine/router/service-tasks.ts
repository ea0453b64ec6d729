/**
 * Groups the tasks that may get requests by their service. The list of a service keeps its identity
 * until one of its tasks changes, so that `servers.ts` plans only the backends of that service again.
 */
import type { Endpoint } from '../../proto/gen/dispatcher.ts'
import { isPlainId } from './route-plan.ts'

export type ServiceTasks = {
  readonly endpoints: readonly Endpoint[]
  /** Each list is sorted by ID. */
  readonly byService: ReadonlyMap<string, readonly Endpoint[]>
}

export const NO_TASKS: ServiceTasks = { endpoints: [], byService: new Map() }

/** It is fast if the endpoints have kept their identity and order since `last`. */
export function groupTasks(
  endpoints: readonly Endpoint[],
  last: ServiceTasks = NO_TASKS,
): ServiceTasks {
  if (endpoints === last.endpoints) return last
  const gone = new Set<Endpoint>()
  const fresh: Endpoint[] = []
  let at = 0
  for (const before of last.endpoints) {
    const now = endpoints[at]
    if (now !== before) gone.add(before)
    if (now !== before && now?.id !== before.id) continue
    if (now !== before) fresh.push(now)
    at++
  }
  const added = Map.groupBy([...fresh, ...endpoints.slice(at)].filter(isReady), getServiceId)
  const byService = new Map(last.byService)
  for (const id of new Set([...added.keys(), ...[...gone].map(getServiceId)])) {
    const kept = (byService.get(id) ?? []).filter((each) => !gone.has(each))
    const tasks = [...kept, ...(added.get(id) ?? [])].sort((a, b) => (a.id < b.id ? -1 : 1))
    if (tasks.length === 0) byService.delete(id)
    else byService.set(id, tasks)
  }
  return { endpoints, byService }
}

function isReady({ id, serving, canary }: Endpoint): boolean {
  return (serving || canary) && isPlainId(id)
}

function getServiceId({ serviceId }: Endpoint): string {
  return serviceId
}
