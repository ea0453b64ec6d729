/**
 * Converts the top-level key `x-tsswarm.registries` of a Compose file to a stack's logins, and back
 * (docs/registries.md). Logins are stored before the deployment, which needs them for its images.
 */

import { formatDuration } from '../../lib/amount.ts'
import { parseRegistry } from '../../lib/docker/image-reference.ts'
import { parsePassword } from '../../lib/docker/registry-auth.ts'
import { messageOf, type SwarmError } from '../../lib/errors.ts'
import { at, compact, type Json, type JsonObject, objectAt, textAt } from '../../lib/json/json.ts'
import type { LoginJson } from '../api/logins.ts'
import { readData } from './file-data.ts'
import { nameOfObject, nanoseconds, note, type StackContext } from './mapping.ts'

export type StackLogin = {
  readonly registry: string
  /** Returns the body of the API's request. It may read a password, which a plan does not need. */
  readonly readBody: () => JsonObject
  /** Returns an error that points at the entry in the Compose file. */
  readonly refuse: (reason: string) => SwarmError
}

export function listLogins(context: StackContext): readonly StackLogin[] {
  const entries = Object.entries(objectAt(context.project.model, 'x-tsswarm', 'registries'))
  return entries.flatMap(([key, entry]) => {
    // A helper would give the manager's own credentials to a registry that a commit has chosen.
    if (context.repository === undefined || at(entry, 'helper') === undefined)
      return mapLogin(key, entry, context)
    note(
      { ...context, name: key },
      'helper',
      'has no effect in a commit: use "tsswarm registry login"',
    )
    return []
  })
}

function mapLogin(key: string, entry: Json, context: StackContext): StackLogin {
  const refuse = (reason: string): SwarmError =>
    context.project.refuse(['x-tsswarm', 'registries', key], reason)
  let registry: string
  try {
    registry = parseRegistry(key)
  } catch (error) {
    throw refuse(messageOf(error))
  }
  const { username: Username, password_secret, helper: Helper, renew_interval } = objectAt(entry)
  if (Helper !== undefined && (Username ?? password_secret) === undefined) {
    const body = compact({ Helper, RenewEvery: nanoseconds(renew_interval) })
    return { registry, refuse, readBody: () => body }
  }
  if (Username === undefined || password_secret === undefined || (Helper ?? renew_interval))
    throw refuse(
      'write either username and password_secret, or helper and optionally renew_interval',
    )
  const name = textAt(entry, 'password_secret')
  const secret = at(context.project.model, 'secrets', name)
  if (secret === undefined) throw refuse(`"${name}" is not defined in secrets`)
  const readBody = (): JsonObject =>
    at(secret, 'external') === true
      ? { Username, PasswordSecret: nameOfObject(context, 'secrets', name) }
      : { Username, Password: parsePassword(readData(['secrets', name], secret, context)) }
  return { registry, refuse, readBody }
}

/** Returns the value of the key. `keyOf` returns the key of a secret in the file. */
export function exportLogins(
  logins: readonly LoginJson[],
  keyOf: (name: string) => string,
): JsonObject {
  const entries = logins.map((login) => [
    login.Registry,
    !login.Helper
      ? {
          username: login.Username,
          password_secret: keyOf(login.PasswordSecret ?? ''),
        }
      : {
          helper: login.Helper ?? '',
          renew_interval: formatDuration(login.RenewEvery ?? 0),
        },
  ])
  return Object.fromEntries(entries)
}
