/** Lists the routes whose errors the managers watch (docs/failing-sites.md). */
import type { Service } from '../../../proto/gen/objects.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { isStream } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { getReplicas } from '../autoscaling/replicas.ts'
import { listRoutes } from './routes.ts'

const PERCENT_DEFAULT = 25

/** `percent` is the share of errors at which the route fails. */
export type WatchedRoute = { readonly route: Route; readonly percent: number }

export function listWatchedRoutes(view: View, service: Service): readonly WatchedRoute[] {
  const isStopped = service.spec?.mode?.kind === 'replicated' && getReplicas(service) === 0
  return (isStopped ? [] : listRoutes(view, service.spec))
    .map((route) => ({ route, percent: route.alertPercent ?? PERCENT_DEFAULT }))
    .filter(({ percent }) => percent > 0)
}

/**
 * Returns the path at which the managers probe the route, or undefined if they do not. A task may
 * refuse a made-up host, so a wildcard is probed only on request.
 */
export function findProbePath(route: Route): string | undefined {
  const { host, path, probePath, redirect } = route
  if (isStream(route) || redirect !== undefined) return undefined
  if (probePath !== undefined) return probePath || undefined
  return host.includes('*') ? undefined : path || '/'
}
