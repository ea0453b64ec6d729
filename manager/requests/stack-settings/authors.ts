/**
 * Checks a deployment with the rights of everybody who has stored one of its inputs: variables, the
 * file that it repeats, the settings for Git, or routes (docs/stack-settings.md). The leader gets
 * finished specs and cannot tell where a value went. So each author needs the rights for everything
 * that the deployment changes. `model/claims/inputs.ts` knows the authors.
 */
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { isEqual } from '../../../lib/equal.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { StackDeploy } from '../../../proto/gen/control.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import { emptyStackSettings } from '../../../proto/gen/stack-settings.ts'
import { getRouteName } from '../../../rules/routes/parse-route.ts'
import { newValueHider } from '../../../rules/stack/stored-env.ts'
import {
  ADMIN,
  type ApiCaller,
  describePause,
  getCaller,
  isExpired,
  isInScope,
  type Labels,
  NOBODY,
} from '../../model/access/access.ts'
import { checkGrants } from '../../model/access/grants.ts'
import { type InputClaim, toClaims } from '../../model/claims/inputs.ts'
import { CLAIMS } from '../../model/claims/table.ts'
import { labelsOfStack } from '../../model/following/branches.ts'
import { listReachedGrants } from '../../model/stack-settings/copy-marks.ts'
import { findRoutedService, withStackRoutes } from '../../model/stack-settings/route-labels.ts'
import { listStoredValues, readSettings } from '../../model/stack-settings/settings.ts'
import type { Writer } from '../../model/stack-settings/writers.ts'
import type { Change } from '../../store/change.ts'
import { viewAfter } from '../../store/draft.ts'
import type { HandlerContext } from '../../store/handler.ts'
import type { View } from '../../store/view.ts'
import { checkMentions, type Write } from '../claimed-names.ts'
import { checkInfluence, isDependentRestart } from '../restricted-write.ts'
import { toRoutedSpec } from './restricted.ts'

const KEYS_SHOWN_MAX = 10

/** Throws SwarmError `permission-denied` if the author of an input may not make these changes. */
export function checkAuthors(
  view: View,
  stackDeploy: StackDeploy,
  all: readonly Change[],
  context: HandlerContext,
): void {
  const { name } = stackDeploy
  const claims = CLAIMS.inputs(view, stackDeploy).filter((claim) => !isSender(claim, context))
  if (claims.length === 0 && !readSettings(view, name).routes.some(({ author }) => author)) return
  const changes = all.flatMap((change) => toInfluenced(view, change))
  const body = { kind: 'stackDeploy', stackDeploy } as const
  const states = { before: view, after: viewAfter(view, changes), body }
  checkWaitingRoutes(states, name, context)
  for (const claim of claims)
    checkAs(view, claim, labelsOfStack(name), context, (caller) =>
      checkInfluence({ ...states, caller }, changes),
    )
}

/** A remembered route was checked when it was stored, but others may have got its host since. */
export function checkWaitingRoutes(
  states: Omit<Write, 'caller'>,
  stack: string,
  context: HandlerContext,
): void {
  const { before, after } = states
  for (const route of readSettings(after, stack).routes) {
    const service = findRoutedService(after, stack, route)
    if (service === undefined || before.services.get(service.id) !== undefined) continue
    for (const claim of toClaims('route', route.author, getRouteName(route.text)))
      checkAs(before, claim, service.spec?.annotations?.labels, context, (caller) => {
        checkMentions({ ...states, caller }, undefined, toRoutedSpec(stack, [route]))
        // A route with a password of the author's choice would show the copied data.
        checkGrants(caller, listReachedGrants(after, service.spec), `route to stack ${stack}`)
      })
  }
}

/**
 * Runs a check with the present rights of an input's author, and explains its refusal. `labels` are
 * those of the object for which the input was stored.
 */
export function checkAs(
  view: View,
  claim: InputClaim,
  labels: Labels | undefined,
  context: HandlerContext,
  check: (caller: ApiCaller, isGone: boolean) => void,
): void {
  const rights = findRights(view, claim, labels, context.wallMs)
  if (rights?.isAdmin || isSender(claim, context)) return
  const stack = labels?.get(STACK_LABEL) ?? ''
  const token = view.tokens.get(claim.tokenId)
  // The hosts of a route and of a revision were checked when they were stored.
  const hasLostDomains = token === undefined && claim.kind !== 'route' && claim.kind !== 'revision'
  const domains = token?.domains ?? []
  const former = {
    ...NOBODY,
    name: claim.name,
    role: 'none',
    stacks: [stack],
    domains,
    hasLostDomains,
  }
  try {
    // A role says which requests a caller may send, and the author sends none here.
    check({ ...(rights ?? former), allowed: ADMIN.allowed }, rights === undefined)
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    const pause = token?.isPaused ? ` (${describePause(claim.name)})` : ''
    const cause = newValueHider(listStoredValues(view, stack))(error.message) + pause
    const isReplaced = !token && [...view.tokens.list()].some(({ name }) => name === claim.name)
    const fate = isReplaced ? 'replaced' : rights === undefined ? 'gone' : 'present'
    throw new SwarmError('permission-denied', formatRefusal(stack, claim, fate, cause))
  }
}

/** The sender's own rights are checked anyway. */
function isSender({ tokenId, narrowedTo }: Writer, { identity }: HandlerContext): boolean {
  return tokenId === identity?.tokenId && narrowedTo === identity.narrowedTo
}

/** The remembered routes have authors of their own. */
export function withoutStackRoutes(view: View, spec: ServiceSpec): ServiceSpec {
  return withStackRoutes(view, emptyStackSettings, spec)
}

/** Returns the part of a change that an input can have caused. */
function toInfluenced(view: View, change: Change): readonly Change[] {
  if (change.table !== 'services' || change.kind === 'remove') return [change]
  const [was, is] = [view.services.get(change.object.id)?.spec, change.object.spec]
  if (is === undefined || isEqual(was, is) || (was && isDependentRestart(was, is))) return []
  const spec = withoutStackRoutes(view, is)
  return [{ ...change, object: { ...change.object, spec } }]
}

/** Returns an author's present rights, or undefined if the token is gone or has lost the stack. */
function findRights(
  view: View,
  author: Writer,
  labels: Labels | undefined,
  wallMs: number,
): ApiCaller | undefined {
  const token = view.tokens.get(author.tokenId)
  const isGone = token === undefined || token.isPaused || isExpired(token, wallMs)
  if (author.tokenId !== '' && isGone) return undefined
  const caller = getCaller(view, author, wallMs)
  return isInScope(caller, labels) ? caller : undefined
}

function formatRefusal(
  stack: string,
  { kind, name, keys }: InputClaim,
  fate: 'present' | 'gone' | 'replaced',
  cause: string,
): string {
  const others = keys.length - KEYS_SHOWN_MAX
  const shown = `${keys.slice(0, KEYS_SHOWN_MAX).join(', ')}${others > 0 ? ` and ${others} more` : ''}`
  const from = {
    present: `from token ${name}`,
    gone: `from token ${name}, which no longer has access and counts as having no grants`,
    replaced: `from an earlier token ${name}, which was removed and counts as having no grants`,
  }[fate]
  switch (kind) {
    case 'variables': {
      const again = keys.some((key) => key.startsWith('removed '))
        ? `, or removes them again with "tsswarm stack env rm ${stack} NAME",`
        : ''
      const who = fate === 'present' ? 'An administrator who' : 'Any token of the stack that'
      return `stack ${stack} has stored variables (${shown}) ${from}, and they keep its rights: ${cause}. ${who} sets the values with "tsswarm stack env update ${stack} NAME=VALUE"${again} becomes their author`
    }
    case 'file':
      return `the stored file of stack ${stack} is ${from}, and keeps its rights: ${cause}. An administrator who reads the file and deploys it with "tsswarm stack deploy" or the editor becomes its author`
    case 'branch':
      return `the settings for Git of stack ${stack} are ${from}, and keep its rights: ${cause}. Whoever sets them again with "tsswarm stack follow" becomes their author`
    case 'route':
      return `stack ${stack} remembers the route ${shown} ${from}, and it keeps its rights: ${cause}. An administrator who gives the route again with --route becomes its author`
    case 'revision':
      return `that revision of service ${shown} is ${from}, and keeps its rights: ${cause}. An administrator who deploys those settings with "tsswarm stack deploy" or "tsswarm service update" becomes their author`
    default:
      return kind satisfies never
  }
}
