/** Says what a stack's remembered routes and stored variables mean for a deployment. */

import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { ROUTE_PORT_LABEL } from '../../lib/docker/route-labels.ts'
import { findBranch, isDue } from '../../manager/model/following/branches.ts'
import { listDriverWarnings } from '../../manager/model/networks.ts'
import { findPreview } from '../../manager/model/stack-settings/previews.ts'
import {
  findActiveRoute,
  findRoutedService,
} from '../../manager/model/stack-settings/route-labels.ts'
import { readSettings } from '../../manager/model/stack-settings/settings.ts'
import type { View } from '../../manager/store/view.ts'
import type { StackDeploy } from '../../proto/gen/control.ts'
import type { EnvResult } from '../../rules/api/stack-settings.ts'
import type { PlanJson, StackChanges } from '../../rules/api/stacks.ts'
import { getRouteName } from '../../rules/routes/parse-route.ts'
import type { Subjects } from './data-notes.ts'
import { describeFormerData } from './former-data-notes.ts'
import { describeAccess, describeDataEffect } from './preview-data.ts'
import { describePreview } from './preview-notes.ts'

/** Returns a note for each route. It leaves the options out, because they can hold passwords. */
export function listRouteNotes(after: View, stack: string): readonly string[] {
  return readSettings(after, stack).routes.map((route) => {
    const start = `stack ${stack} remembers the route ${getRouteName(route.text)} to`
    const service = findRoutedService(after, stack, route)
    if (service === undefined) return `${start} ${route.service}, which is not deployed`
    const { port = 0 } = findActiveRoute(after, stack, route) ?? {}
    const replaces =
      service.spec?.annotations?.labels.has(ROUTE_PORT_LABEL) && !findPreview(after, stack)
    return `${start} ${port > 0 ? `port ${port} of ` : ''}${route.service}${replaces ? ', in place of its published HTTP port' : ''}`
  })
}

/** Adds the notes and warnings about the settings to a deployment's plan or result. */
export function withSettingsNotes<T extends PlanJson & Pick<StackChanges, 'Data' | 'Password'>>(
  { before, after }: Readonly<Record<'before' | 'after', View>>,
  request: StackDeploy,
  subjects: Subjects,
  reply: T,
): T {
  const { name, envRevision } = request
  const preview = describePreview(before, after, request, subjects)
  const data = describeDataEffect({ before, after }, name, reply.Data)
  const former = describeFormerData(before, after, name)
  const networks = [...after.networks.list()].filter(
    ({ spec }) => spec?.annotations?.labels.get(STACK_LABEL) === name,
  )
  const ignores =
    envRevision === undefined && readSettings(after, name).revisions[0]?.variables[0] !== undefined
  const warning = `stack ${name} has stored variables, and this client has not used them: deploy with "tsswarm stack deploy"`
  return {
    ...reply,
    Notes: [
      ...listRouteNotes(after, name),
      ...(reply.Notes ?? []),
      ...former.Notes,
      ...preview.Notes,
      ...data.Notes,
      ...describeAccess(after, name, reply.Password),
    ],
    Warnings: [
      ...(ignores ? [warning] : []),
      ...(reply.Warnings ?? []),
      ...networks.flatMap(listDriverWarnings),
      ...former.Warnings,
      ...preview.Warnings,
      ...data.Warnings,
    ],
  }
}

/** Says when the newest variables reach the services. */
export function describeEnvEffect(view: View, stack: string): EnvResult {
  const { revisions, deployedRevision } = readSettings(view, stack)
  const Revision = revisions[0]?.number ?? 0
  const branch = findBranch(view, stack)
  const later = (when: string): EnvResult => ({
    Revision,
    Effect: 'later',
    Message: `the variables apply ${when}`,
  })
  if (Revision > 0 && Revision === deployedRevision)
    return { Revision, Effect: 'deployed', Message: 'the last deployment used these variables' }
  if (branch === undefined) return later('at the next deployment')
  if (branch.following.pause !== 'none')
    return later(`after "tsswarm stack follow resume ${stack}"`)
  if (branch.head !== '' && !isDue(branch, branch.head)) return later('with the next commit')
  const Message = `the branch is being deployed again: "tsswarm stack follow run ${stack}" waits for it`
  return { Revision, Effect: 'branch', Message }
}
