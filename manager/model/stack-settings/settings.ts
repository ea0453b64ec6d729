/**
 * Reads and stores a stack's remembered routes and stored variables, and says who may see them
 * (docs/stack-settings.md). `requests/stack-settings` changes them.
 */
import { isEqual } from '../../../lib/equal.ts'
import { refusal } from '../../../lib/errors.ts'
import { newId } from '../../../lib/id.ts'
import type { Random } from '../../../lib/random.ts'
import { emptyStackSettings, type StackSettings } from '../../../proto/gen/stack-settings.ts'
import type { Change } from '../../store/change.ts'
import type { View } from '../../store/view.ts'
import { type ApiCaller, isInScope, isScoped, may, newDenial } from '../access/access.ts'
import { STACK_SETTINGS_MAX } from '../access/shares.ts'
import { includesStack } from '../access/stack-patterns.ts'
import { listStackServices } from '../stacks.ts'
import { listFormerValues, listValues } from './former-values.ts'

/** Returns the stored settings, or else empty ones without an ID. */
export function readSettings(view: View, stack: string): StackSettings {
  const [stored] = view.stackSettings.by('stack', stack)
  return stored ?? { ...emptyStackSettings, stack }
}

/** Returns the changes that store the settings. Empty settings are removed. */
export function putSettings(view: View, given: StackSettings, random: Random): readonly Change[] {
  const { id, stack, routes, revisions, preview } = given
  const stored = readSettings(view, stack)
  const formerValues = listFormerValues(view, stored, given)
  const object = { ...given, formerValues }
  if (isEqual(stored, object)) return []
  if (routes.length + revisions.length + formerValues.length === 0 && preview === undefined)
    return id === '' ? [] : [{ kind: 'remove', table: 'stackSettings', id }]
  if (id !== '') return [{ kind: 'update', table: 'stackSettings', object }]
  if (view.stackSettings.size >= STACK_SETTINGS_MAX)
    throw refusal(
      `${STACK_SETTINGS_MAX} stacks have routes, variables or an expiry, which is the limit`,
    )
  return [{ kind: 'create', table: 'stackSettings', object: { ...object, id: newId(random) } }]
}

/** Returns the present and former values, so that a text can be shown without them. */
export function listStoredValues(view: View, stack: string): readonly string[] {
  const settings = readSettings(view, stack)
  return [...listValues(settings), ...settings.formerValues]
}

/** A token with a scope of labels could get a stack's variables by adding a service to it. */
function namesStack(caller: ApiCaller, stack: string): boolean {
  return !isScoped(caller) || includesStack(caller.stacks, stack)
}

export function checkNamesStack(caller: ApiCaller, stack: string, action: string): void {
  if (!namesStack(caller, stack))
    throw newDenial(caller, `may not ${action} of stack ${stack}: this needs --stack ${stack}`)
}

/**
 * Returns the settings as the caller may see them. Whoever may deploy a stack gets the values,
 * because a deployment could put them into any service.
 */
export function showSettings(
  view: View,
  caller: ApiCaller,
  settings: StackSettings,
): StackSettings | undefined {
  const mayDeploy = may(caller, 'stack:update')
  if (!mayDeploy && !may(caller, 'stack:read')) return undefined
  if (!namesStack(caller, settings.stack)) {
    const services = listStackServices(view, settings.stack)
    const isOwn = services.every(({ spec }) => isInScope(caller, spec?.annotations?.labels))
    return isOwn && services.length > 0
      ? { ...settings, revisions: [], formerValues: [] }
      : undefined
  }
  if (mayDeploy) return settings
  const revisions = settings.revisions.map((revision) => ({
    ...revision,
    variables: revision.variables.map((variable) => ({ ...variable, value: '' })),
  }))
  return { ...settings, revisions, formerValues: [] }
}
