/**
 * Keeps the logs and variables of a stack with copied data from a scoped token without the grant
 * `data-from`. Its programs log that data, and its variables open the copied databases.
 */
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { type ApiCaller, isInScope, isScoped } from '../../manager/model/access/access.ts'
import { checkGrants, hasGrant } from '../../manager/model/access/grants.ts'
import { labelsOfStack } from '../../manager/model/following/branches.ts'
import { getCopies, listSources } from '../../manager/model/stack-settings/copy-marks.ts'
import { listPrefixes } from '../../manager/model/stack-settings/previews.ts'
import { findStackName } from '../../manager/model/stacks.ts'
import type { View } from '../../manager/store/view.ts'
import type { LogsSubject } from '../backend.ts'
import { listNamedStacks } from './hidden-values.ts'

/** Returns whether a reply is about a stack whose values the caller may not see. */
export function isOfCopiedStack(view: View, caller: ApiCaller, text: string): boolean {
  if (getCopies(view).isEmpty) return false
  return listGrants(view, caller, listNamedStacks(text)).some((grant) => !hasGrant(caller, grant))
}

/** Throws if the request asks for the logs of such a stack. */
export function checkCopiedLogs(view: View, caller: ApiCaller, request: LogsSubject): void {
  const { taskIds, serviceId, search } = request
  const services = [serviceId, ...(search?.serviceIds ?? [])].map((id) => view.services.get(id))
  const stacks = [
    search?.kept?.stack,
    ...(search?.kept?.names.flatMap(listPrefixes) ?? []),
    ...services.map((service) => service && findStackName(service)),
    ...taskIds.map((id) => view.tasks.get(id)?.serviceAnnotations?.labels.get(STACK_LABEL)),
  ].flatMap((stack) => stack || [])
  checkGrants(caller, listGrants(view, caller, stacks), 'read the logs of a stack with copied data')
}

/** A token that can read the source learns nothing from its copy. */
function listGrants(view: View, caller: ApiCaller, stacks: readonly string[]): readonly string[] {
  if (!isScoped(caller)) return []
  return [...new Set(stacks)]
    .flatMap((stack) => getCopies(view).ofStack(stack).flatMap(listSources))
    .filter((source) => !isInScope(caller, labelsOfStack(source)))
    .map((source) => `data-from=${source}`)
}
