/** Turns the stored verdict that a service's routes fail (`failure-judge.ts`) into a problem. */
import type { Service } from '../../../proto/gen/objects.ts'
import { formatNames } from '../../model/routes/status.ts'
import { type Problem, subjectOfService } from '../problem.ts'

/** A manager that has just started finds the cause within this time, or learns that it has ended. */
const CAUSE_DELAY_MS = 60_000

export function keyOfFailure(serviceId: string): string {
  return `failing-routes ${serviceId}`
}

export function checkFailure(service: Service): readonly Problem[] {
  if (service.routeFailure === undefined) return []
  const { routes, requests, errors, causeKey } = service.routeFailure
  const subject = subjectOfService(service)
  const { name } = subject
  const back = service.previousSpec
    ? `; to undo the last update: tsswarm service rollback ${name}`
    : ''
  return [
    {
      key: keyOfFailure(service.id),
      check: 'routes',
      severity: 'problem',
      subject,
      title: `${routes.length === 1 ? 'route' : 'routes'} ${formatNames(routes)} of "${name}" ${routes.length === 1 ? 'fails' : 'fail'}`,
      cause: `when it began, ${errors} of ${requests} requests got a status of 500 or more, or no answer`,
      fix: `see tsswarm service logs --tail 50 ${name}, and check the route's port if no request arrives${back}`,
      ...(causeKey !== '' && { follows: [causeKey], delayMs: CAUSE_DELAY_MS }),
      isOutage: true,
    },
  ]
}
