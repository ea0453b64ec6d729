/** Says why routes with a login answer 503, for `route ls`, `doctor` and the dashboard. */

import type { Service } from '../../../proto/gen/objects.ts'
import type { RouteLogin } from '../../../proto/gen/routes.ts'
import { stripStack } from '../../../rules/stack/export/names.ts'
import type { View } from '../../store/view.ts'
import { findLoginService } from './logins.ts'
import { listRoutedServices } from './routes.ts'
import { formatNames, isServing, type RouteStatus } from './status.ts'

const MISSING = {
  cause: 'does not exist, or has no route',
  fix: 'deploy it with a route of its own, or correct the name',
}

export type LoginFault = {
  readonly key: string
  /** A service with such a route, if the fault lies within its stack. */
  readonly service: Service | undefined
  readonly login?: RouteLogin
  readonly message: string
  readonly fix: string
}

/** Unless the view `isWhole`, a login service outside of the route's stack may only be hidden. */
export function listLoginFaults(
  view: View,
  statuses: readonly RouteStatus[],
  isWhole: boolean,
): readonly LoginFault[] {
  const uses = statuses.flatMap((status) => status.logins.map((login) => ({ ...status, login })))
  const groups = Map.groupBy(uses, ({ login }) => `${login.stack}/${login.service}`)
  return [...groups].flatMap(([key, group]): readonly LoginFault[] => {
    const [first] = group
    if (first === undefined || (first.login.stack === '' && !isWhole)) return []
    const { cause, fix } = findCause(view, first.login) ?? {}
    if (cause === undefined || fix === undefined) return []
    const names = formatNames([...new Set(group.map((each) => each.key))])
    const message = `the visitors of ${names} get 503: the login service ${first.login.service} ${cause}`
    const { login } = first
    return [{ key, service: login.stack === '' ? undefined : first.service, login, message, fix }]
  })
}

/** Says that routers cannot find the service of a login, and what to do. */
export function describeMissingLogin(view: View, login: RouteLogin): string | undefined {
  if (findLoginService(view, login) !== undefined) return undefined
  return `the login service ${login.service} ${MISSING.cause}: ${MISSING.fix}${suggestLoginService(view, login)}`
}

/** Returns the end of a message, or ''. It names another stack's service, so pass the reader's view. */
export function suggestLoginService(view: View, login: RouteLogin): string {
  if (findLoginService(view, login) !== undefined) return ''
  const ending = `_${stripStack(login.service, login.stack)}`
  const names = [...listRoutedServices(view)]
    .map(({ spec }) => spec?.annotations?.name ?? '')
    .filter((name) => name.endsWith(ending) && name !== login.service)
  return names.length === 0 ? '' : `; did you mean ${names.sort().slice(0, 3).join(' or ')}?`
}

function findCause(
  view: View,
  login: RouteLogin,
): { readonly cause: string; readonly fix: string } | undefined {
  const service = findLoginService(view, login)
  if (service === undefined) return MISSING
  const tasks = [...view.tasks.by('service', service.id)]
  if (tasks.some((task) => task.desiredState === 'running' && isServing(view, task)))
    return undefined
  return { cause: 'has no healthy task', fix: `see tsswarm service ps --no-trunc ${login.service}` }
}
