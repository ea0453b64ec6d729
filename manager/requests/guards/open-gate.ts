/**
 * Every write passes this gate, whichever client has sent it. The gate compares who can reach what
 * before and after the write (`rules/routes/openings.ts`). It names what opens, and refuses that to
 * a followed branch, to an agent's tools, and to a token without the grant `open` (docs/routes.md).
 */
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import type { WriteRequest } from '../../../proto/gen/control.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { type ApiCaller, getCaller, newDenial } from '../../model/access/access.ts'
import { hasGrant } from '../../model/access/grants.ts'
import { CLAIMS } from '../../model/claims/table.ts'
import { labelsOfStack } from '../../model/following/branches.ts'
import { describeOpenings, listServiceOpenings, warnOfOpenings } from '../../model/routes/sites.ts'
import { listStackServices } from '../../model/stacks.ts'
import { type Change, changedId } from '../../store/change.ts'
import { viewAfter } from '../../store/draft.ts'
import type { HandlerContext } from '../../store/handler.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { checkAs } from '../stack-settings/authors.ts'

type Body = WriteRequest['body']

/** Only an administrator changes middlewares, and `route update` compares those itself. */
const TABLES: readonly Change['table'][] = ['services', 'stackSettings']
const BY_PERSON = 'a person must do this with "tsswarm stack"'
const KEEP =
  'keep the guard. A failed deployment leaves its new guards in place, and "tsswarm stack export" shows them'

/** Returns a warning for each thing that these changes open. Throws if the sender may not open it. */
export function passOpenGate(
  view: View,
  outer: Body,
  changes: readonly Change[],
  given: HandlerContext,
): readonly string[] {
  const relevant = changes.filter(({ table }) => TABLES.includes(table))
  if (relevant.length === 0) return []
  const isRestricted = outer?.kind === 'restricted'
  const body = isRestricted ? outer.restricted.request?.body : outer
  const identity = isRestricted ? outer.restricted.identity : undefined
  const after = viewAfter(view, changes)
  const ids = relevant.flatMap((change) => listTouched(view, after, change))
  const deployment = body?.kind === 'stackDeploy' ? body.stackDeploy : undefined
  const isOfAgent =
    body?.kind === 'stackRollback' ? body.stackRollback.keepsGuards : deployment?.keepsGuards
  if (isOfAgent) checkLoginServices(view, after, ids)
  const openings = listServiceOpenings(view, after, ids)
  if (openings.length === 0) return []
  const what = describeOpenings(openings).join('; ')
  if (isOfAgent) throw refusal(`${what}: keep the guards as they are, or else ${BY_PERSON}`)
  if (deployment?.commitRunId)
    throw refusal(
      `a commit cannot lift or bypass a guard (${what}): if you mean to, deploy it once with "tsswarm stack deploy". Otherwise, ${KEEP}`,
    )
  const check = (caller: ApiCaller): void => {
    if (!hasGrant(caller, 'open'))
      throw newDenial(
        caller,
        `may not lift or bypass a guard (${what}): this needs a token with --grant open. To go on without it, ${KEEP}`,
      )
  }
  if (identity !== undefined) check(getCaller(view, identity, given.wallMs))
  // A stored variable can hold a password or an address.
  if (deployment !== undefined)
    for (const claim of CLAIMS.inputs(view, deployment))
      checkAs(view, claim, labelsOfStack(deployment.name), { ...given, identity }, check)
  return warnOfOpenings(openings)
}

/** Returns the IDs of the services whose entrances a change may alter. */
function listTouched(before: View, after: View, change: Change): readonly string[] {
  const id = changedId(change)
  if (change.table === 'services')
    return before.services.get(id)?.spec === after.services.get(id)?.spec ? [] : [id]
  const stack = before.stackSettings.get(id)?.stack
  return stack === undefined ? [] : listStackServices(before, stack).map((service) => service.id)
}

/** Whoever changes a login service decides whom it lets in. */
function checkLoginServices(before: View, after: View, ids: readonly string[]): void {
  const names = new Set(CLAIMS.logins(before).map(({ service }) => nameKey(service)))
  for (const id of ids) {
    const [was, is] = [before.services.get(id), after.services.get(id)]
    if (
      is !== undefined &&
      names.has(nameKey(nameOf(is))) &&
      !isEqual(was?.spec?.task, is.spec?.task)
    )
      throw refusal(
        `service ${nameOf(is)} answers for a login, and this would change it: keep it as it is, or else ${BY_PERSON}`,
      )
  }
}
