/** Names the routes and published ports without a guard that a service gains. `data-notes.ts` calls it. */
import { listServiceOpenings, toServedSite } from '../../manager/model/routes/sites.ts'
import { isOnLoopback } from '../../manager/model/specs/private-ports.ts'
import { readSettings } from '../../manager/model/stack-settings/settings.ts'
import { findStackName } from '../../manager/model/stacks.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { listEntrances } from '../../rules/routes/entrances.ts'
import { hasGuard } from '../../rules/routes/guards.ts'
import { getRouteName } from '../../rules/routes/parse-route.ts'
import type { Side } from './protection-notes.ts'

export function listNewEntrances(before: Side, later: Side): readonly string[] {
  return later.services.flatMap((service) => {
    const was = before.view.services.get(service.id)
    if (was === undefined || was.spec === service.spec) return []
    const known = new Set(listEntrances(toServedSite(before.view, was)).map(({ name }) => name))
    const added = listEntrances(toServedSite(later.view, service)).filter(
      ({ name, route, limit }) =>
        !known.has(name) &&
        !hasGuard(route) &&
        route.redirect === undefined &&
        !limit.isPrivate &&
        !isOnLoopback({ ...emptyPortConfig, ...limit }),
    )
    if (added.length === 0) return []
    // The warnings name the ways around a guard, and other notes the remembered routes.
    const named = new Set([
      ...listServiceOpenings(before.view, later.view, [service.id]).map(
        (opening) => (opening.kind === 'wider' ? opening.is : opening.was).name,
      ),
      ...readSettings(later.view, findStackName(service) ?? '').routes.map(
        ({ text }) => `route ${getRouteName(text)}`,
      ),
    ])
    return added
      .filter(({ name }) => !named.has(name))
      .map((each) => `${each.name} of ${each.service} opens, and has no guard`)
  })
}
