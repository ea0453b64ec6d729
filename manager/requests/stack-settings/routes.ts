/**
 * Changes the routes that a stack remembers, alone or as a part of a deployment.
 * `model/stack-settings/route-labels.ts` puts them into specs.
 */

import { formatServiceName, SERVICE_NAME } from '../../../lib/docker/names.ts'
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import type { ObjectChange } from '../../../proto/gen/control.ts'
import type {
  StackRoute,
  StackRouteEdit,
  StackSettings,
} from '../../../proto/gen/stack-settings.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { findPortProblem } from '../../../rules/routes/exposed-port.ts'
import { getRouteName } from '../../../rules/routes/parse-route.ts'
import { getRouteKey } from '../../../rules/routes/route.ts'
import { stripStack } from '../../../rules/stack/export/names.ts'
import {
  findActiveRoute,
  findRoutedService,
  listRoutable,
  parseStackRoute,
  withStackRoutes,
} from '../../model/stack-settings/route-labels.ts'
import { putSettings, readSettings } from '../../model/stack-settings/settings.ts'
import { getSender, listLimited } from '../../model/stack-settings/writers.ts'
import { listRevisions, listStackServices } from '../../model/stacks.ts'
import { Draft } from '../../store/draft.ts'
import type { Handled, HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { changeSpec, withDependents } from '../services.ts'

const ROUTES_MAX = 100
const ROUTES_BYTES_MAX = 64 * 1024

/** Changes the routes without a deployment. A stack without services gets them with its first. */
export function handleRouteEdit(
  view: View,
  stack: string,
  edit: StackRouteEdit,
  context: HandlerContext,
): Handled {
  const draft = new Draft(view)
  const settings = withRouteEdit(view, readSettings(view, stack), edit, context)
  draft.apply(putSettings(view, settings, context.random))
  const objectChanges = updateRoutedServices(draft, settings, context)
  if (listStackServices(view, stack).length > 0) checkAddedRoutes(view, draft.view, settings)
  // A rollback keeps the routes, so a revision that only changes them would be one without effect.
  for (const current of listRevisions(view, stack).slice(0, 1)) {
    const services = current.services.map((spec) => withStackRoutes(draft.view, settings, spec))
    if (!isEqual(services, current.services))
      draft.apply([{ kind: 'update', table: 'stacks', object: { ...current, services } }])
  }
  const changes = withDependents(view, draft.changes, context.now)
  return { changes, reply: { id: stack, objectChanges } }
}

export function withRouteEdit(
  view: View,
  settings: StackSettings,
  { add, remove }: StackRouteEdit,
  context: HandlerContext,
): StackSettings {
  const { stack } = settings
  if (add.length > ROUTES_MAX) throw newTooMany()
  const known = settings.routes.map(({ text }) => getRouteName(text))
  const missing = remove.find((text) => !known.includes(getRouteName(text)))
  if (missing !== undefined)
    throw refusal(
      `stack ${stack} remembers no route ${missing.slice(0, 100)}: it has ${known.join(', ') || 'none'}`,
    )
  const [author] = listLimited(getSender(view, context))
  const added = add.map(({ service, text }): StackRoute => {
    const name = formatServiceName(stack, service)
    if (!SERVICE_NAME.test(name) || name.length > 63)
      throw refusal(`${JSON.stringify(service.slice(0, 100))} cannot be the name of a service`)
    const route = { service: stripStack(name, stack), text, author }
    // A token that repeats an administrator's route has chosen nothing.
    const unsigned = { ...route, author: undefined }
    return settings.routes.some((old) => isEqual(old, unsigned)) ? unsigned : route
  })
  const parsed = added.map((route) => parseStackRoute(view, route))
  const names = parsed.map(getRouteKey)
  const twice = names.find((name, at) => names.indexOf(name) !== at)
  if (twice !== undefined) throw refusal(`route ${twice} is given twice`)
  const gone = new Set([...names, ...remove.map(getRouteName)])
  // The order decides the keys of the labels, so a repeated route must not change it.
  const routes = [...settings.routes.filter(({ text }) => !gone.has(getRouteName(text))), ...added]
  routes.sort((left, right) => (left.text < right.text ? -1 : 1))
  const bytes = routes.reduce((sum, { text }) => sum + Buffer.byteLength(text), 0)
  if (routes.length > ROUTES_MAX || bytes > ROUTES_BYTES_MAX) throw newTooMany()
  return { ...settings, routes }
}

/** Gives the stack's services their routes, and returns those that have changed. */
export function updateRoutedServices(
  draft: Draft,
  settings: StackSettings,
  context: HandlerContext,
): readonly ObjectChange[] {
  return listStackServices(draft.view, settings.stack).flatMap((service): ObjectChange[] => {
    const spec = service.spec && withStackRoutes(draft.view, settings, service.spec)
    if (spec === undefined || isEqual(spec, service.spec)) return []
    draft.apply(changeSpec(draft.view, { service, spec, hasCredentials: true }, context))
    const name = spec.annotations?.name ?? ''
    return [{ kind: 'service', name, id: service.id, action: 'update' }]
  })
}

/**
 * Throws if a route that is new, or has waited for the first deployment, lacks its service or port.
 * A rollback keeps the routes, so it could not mend tasks that a route without a port has broken.
 */
export function checkAddedRoutes(
  before: View,
  after: View,
  { stack, routes }: StackSettings,
): void {
  const isFirst = listStackServices(before, stack).length === 0
  const known = isFirst ? [] : readSettings(before, stack).routes
  for (const route of routes.filter(
    (each) => !known.some((old) => old.service === each.service && old.text === each.text),
  )) {
    const service = findRoutedService(after, stack, route)
    if (service === undefined)
      throw refusal(
        `route ${getRouteName(route.text)}: stack ${stack} has no service ${route.service}: choose one of ${listRoutable(after, stack).join(', ')}`,
      )
    const active = findActiveRoute(after, stack, route)
    const reports = [...before.tasks.by('service', service.id)]
      .filter((task) => isWanted(task.desiredState) && task.status?.state === 'running')
      .map(({ status }) => status?.container?.exposedPorts ?? [])
    const ports = reports.find(({ length }) => length > 0) ?? reports[0]
    const problem = active && ports && findPortProblem(active, ports)
    if (problem) throw refusal(problem)
  }
}

function newTooMany(): Error {
  return refusal(
    `a stack remembers at most ${ROUTES_MAX} routes with ${ROUTES_BYTES_MAX / 1024} KiB together: write the others in x-tsswarm.routes`,
  )
}
