/** Decides who may use and change which login (docs/registries.md#rights). */
import { refusal } from '../../../lib/errors.ts'
import type { LoginSpec, RegistryLogin } from '../../../proto/gen/logins.ts'
import type { View } from '../../store/view.ts'
import {
  type ApiCaller,
  checkAdmin,
  checkMay,
  checkUnscoped,
  isInScope,
  isScoped,
  may,
  newDenial,
} from '../access/access.ts'
import { checkGrants } from '../access/grants.ts'
import { includesStack } from '../access/stack-patterns.ts'
import { checkBackupSecret } from '../backup-schedule.ts'
import { listVersions } from '../references.ts'
import { findStackName } from '../stacks.ts'

/**
 * Returns a function that shows a login as the caller may see it, or hides it. The API needs the
 * credentials to ask registries for the caller, and never shows them. A caller with labels may use
 * the login of each stack in which it has a service.
 */
export function newLoginFilter(
  view: View,
  caller: ApiCaller,
): (login: RegistryLogin) => RegistryLogin | undefined {
  let ownStacks: ReadonlySet<string | undefined> | undefined
  const mayUse = (stack: string): boolean => {
    if (stack === '' || !isScoped(caller) || includesStack(caller.stacks, stack)) return true
    if (caller.labels.size === 0) return false
    ownStacks ??= new Set(
      [...view.services.list()]
        .filter(({ spec }) => isInScope(caller, spec?.annotations?.labels))
        .map(findStackName),
    )
    return ownStacks.has(stack)
  }
  return (login) => {
    if (!mayUse(login.spec?.stack ?? '')) return undefined
    // A helper's error may describe the manager's host.
    if (login.error === '' || (!isScoped(caller) && may(caller, 'registry:read'))) return login
    return { ...login, error: 'its helper fails: ask an administrator' }
  }
}

/** Throws unless the caller may store or remove this login. */
export function checkLoginChange(
  caller: ApiCaller,
  { stack = '', helper = '' }: Partial<LoginSpec> = {},
): void {
  checkMay(caller, 'stack:update')
  if (stack === '') {
    checkUnscoped(caller, 'change a login of the whole swarm')
    checkMay(caller, 'cluster:update')
  } else if (isScoped(caller) && !includesStack(caller.stacks, stack))
    throw newDenial(caller, `may not change the logins of stack ${stack}`)
  if (helper !== '') checkAdmin(caller, 'run a credential helper on the managers')
}

/**
 * Returns the data of a secret that holds a password. The caller chooses the registry that gets it,
 * so it must be able to read the secret through a service anyway.
 */
export function getPasswordData(view: View, caller: ApiCaller, name: string): Uint8Array {
  checkMay(caller, 'service:create')
  const spec = listVersions(view, 'secret', name).at(-1)?.spec
  // A scoped caller gets the same answer for a secret that does not exist.
  if (!isInScope(caller, spec?.annotations?.labels))
    checkGrants(caller, [`secret=${name}`], `use secret ${name}`)
  if (spec === undefined)
    throw refusal(`secret ${name} does not exist: create it with 'tsswarm secret create'`)
  checkBackupSecret(view, caller, 'use', name)
  return spec.data
}
