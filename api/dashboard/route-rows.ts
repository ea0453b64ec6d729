/** Converts the routes and their problems to their rows of the dashboard's overview. */
import { listRouteStatuses, type RouteStatus } from '../../manager/model/routes/status.ts'
import type { View } from '../../manager/store/view.ts'
import { checkRoutes } from '../doctor/route-findings.ts'
import type { RouteProblemRow, RouteRow } from './overview.ts'

export type RouteRows = {
  readonly routes: ReadonlyMap<string, RouteRow>
  readonly problems: ReadonlyMap<string, RouteProblemRow>
}

export function listRouteRows(view: View, wallMs: number): RouteRows {
  const statuses = listRouteStatuses(view, wallMs)
  const findings = checkRoutes(view, statuses).findings.filter(({ result }) => result !== 'ok')
  return {
    routes: new Map(statuses.map((each) => [`${each.service.id} ${each.key}`, routeToRow(each)])),
    problems: new Map(
      findings.map(({ result, message, advice, serviceId, isGeneral = false }) => [
        message,
        {
          IsWarning: result === 'warning',
          IsGeneral: isGeneral,
          Message: message,
          Advice: advice,
          Service: serviceId,
        },
      ]),
    ),
  }
}

function routeToRow(status: RouteStatus): RouteRow {
  const { certificate } = status
  const issued = certificate?.certificate?.issued
  return {
    Name: status.key,
    URL: status.url,
    Service: status.service.id,
    Redirect: status.route.redirect?.url ?? '',
    Healthy: status.healthy,
    Desired: status.wanted,
    Err: status.problem,
    Certificate: certificate && {
      State: certificate.state,
      Issuer: issued?.issuer ?? '',
      Expires: issued?.expiresMs ?? 0,
      Err: certificate.problem,
    },
  }
}
