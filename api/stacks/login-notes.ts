/** Says where a change leaves a login without its service, or a way around a guard (docs/logins.md). */
import { isEqual } from '../../lib/equal.ts'
import { type ApiCaller, isScoped } from '../../manager/model/access/access.ts'
import { describeMissingLogin } from '../../manager/model/routes/login-faults.ts'
import { findLoginService, listLogins } from '../../manager/model/routes/logins.ts'
import { listRoutedServices, listRoutes } from '../../manager/model/routes/routes.ts'
import { toServedSite, toSite } from '../../manager/model/routes/sites.ts'
import { formatNames } from '../../manager/model/routes/status.ts'
import { listStackServices } from '../../manager/model/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { StackDeploy } from '../../proto/gen/control.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { hasGuard } from '../../rules/routes/guards.ts'
import { describeOpening, listOpenings } from '../../rules/routes/openings.ts'
import { getRouteKey } from '../../rules/routes/route.ts'
import type { Side } from './protection-notes.ts'

/** Warns of newly named login services that are missing, and of published ports. */
export function listLoginWarnings(caller: ApiCaller, before: Side, later: Side): readonly string[] {
  const known = before.services.flatMap(({ spec }) => listRoutes(before.view, spec))
  const warnings = later.services.flatMap(({ spec }) =>
    listRoutes(later.view, spec).flatMap((route) => {
      const key = getRouteKey(route)
      const isNew = !known.some(
        (old) => getRouteKey(old) === key && isEqual(old.logins, route.logins),
      )
      return (
        route.logins
          // A service of another stack may only be hidden from a token.
          .filter(({ stack }) => isNew && (stack !== '' || !isScoped(caller)))
          .flatMap((login) => describeMissingLogin(later.view, login) ?? [])
          .map((text) => `the visitors of ${key} get 503: ${text}`)
      )
    }),
  )
  const bypasses = later.services.flatMap(({ spec }) => listOpenPorts(later.view, spec))
  return [...new Set([...warnings, ...bypasses])]
}

/** Names the published ports that lead to the same port of the container as a guarded route. */
function listOpenPorts(view: View, spec: Service['spec']): readonly string[] {
  const site = toSite(view, spec)
  if (site.ports.length === 0) return []
  const guarded = { ...site, ports: [], publicPorts: [], routes: site.routes.filter(hasGuard) }
  return listOpenings([guarded], [{ ...guarded, ports: site.ports }])
    .filter((opening) => opening.kind === 'wider')
    .filter(({ was, is }) => is.protocol === 'tcp' && [0, is.route.port].includes(was.route.port))
    .map(
      ({ was, is }) =>
        `${site.service} also publishes its port ${is.route.port}, where the guards of ${was.name} do not apply: remove the published port`,
    )
}

/** Names the routes of other services whose logins ask one of the removed services. */
export function listStrandedLogins(before: View, removed: readonly Service[]): readonly string[] {
  if (removed.every(({ spec }) => listRoutes(before, spec).length === 0)) return []
  const ids = new Set(removed.map(({ id }) => id))
  const uses = [...listRoutedServices(before)]
    .filter(({ id }) => !ids.has(id))
    .flatMap((service) =>
      listRoutes(before, service.spec).flatMap((route) =>
        listLogins(before, service, route)
          .filter((login) => ids.has(findLoginService(before, login)?.id ?? ''))
          .map((login) => ({ name: login.service, key: getRouteKey(route) })),
      ),
    )
  return [...Map.groupBy(uses, ({ name }) => name)].map(
    ([name, group]) =>
      `the visitors of ${formatNames(group.map(({ key }) => key))} get 503 until their login service ${name} is deployed again`,
  )
}

/** Warns of the routes that a preview has in place of the file's, if they lack its guards. */
export function listOpenPreviews(after: View, { name, services }: StackDeploy): readonly string[] {
  return listStackServices(after, name).flatMap((service) => {
    const site = toServedSite(after, service)
    const given = services.find((each) => each.annotations?.name === site.service)
    return listOpenings([{ ...toSite(after, given), ports: [] }], [{ ...site, ports: [] }])
      .filter((opening) => opening.kind === 'wider' && !hasGuard(opening.is.route))
      .map(
        (opening) =>
          `in the preview, ${describeOpening(opening)}: give it again with --route, or protect all previews with "tsswarm route update --preview-login"`,
      )
  })
}
