/**
 * Warns if the routes make each reload of the routers slow. Scopes have a share of that time, but
 * tokens without a scope have none, and older releases had none either.
 */
import { nameOf } from '../../../proto/object-name.ts'
import { measureRouterMs, ROUTER_MS_MAX } from '../../model/access/host-work.ts'
import { listRoutedServices } from '../../model/routes/routes.ts'
import type { View } from '../../store/view.ts'
import { ADMINISTRATORS, type Problem } from '../problem.ts'

/** The smallest shares of many scopes may add up to more than the swarm's limit. */
const SLOW_MS = 2 * ROUTER_MS_MAX

export function checkReloadTime(view: View): readonly Problem[] {
  const times = [...listRoutedServices(view)]
    .map((service) => ({ service, ms: measureRouterMs(view, service.spec) }))
    .sort((a, b) => b.ms - a.ms)
  const totalMs = times.reduce((sum, { ms }) => sum + ms, 0)
  if (totalMs <= SLOW_MS) return []
  return [
    {
      key: 'routing reloads',
      check: 'routes',
      severity: 'warning',
      subject: ADMINISTRATORS,
      title: `each change of a route takes about ${Math.round(totalMs / 1_000)} s longer`,
      cause: `the routers read the routes of service ${nameOf(times[0]?.service)} slowly`,
      fix: 'give it fewer routes and passwords, or quicker hashes: htpasswd -nB -C 5 NAME',
    },
  ]
}
