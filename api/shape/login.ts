/** Converts the swarm's logins to JSON. No answer contains a password or a token. */
import { findServiceLogin } from '../../manager/model/logins/logins.ts'
import type { View } from '../../manager/store/view.ts'
import { emptyLoginSpec, type RegistryLogin } from '../../proto/gen/logins.ts'
import type { ListedLogin, LoginJson } from '../../rules/api/logins.ts'

/** Returns the logins in the view, sorted by registry and stack. */
export function loginsToJson(view: View): readonly ListedLogin[] {
  const users = Map.groupBy(view.services.list(), (each) => findServiceLogin(view, each)?.id)
  const keyOf = ({ spec }: RegistryLogin): string => `${spec?.registry} ${spec?.stack}`
  return [...view.logins.list()]
    .sort((left, right) => (keyOf(left) < keyOf(right) ? -1 : 1))
    .map((login) => ({
      ...loginToJson(login),
      Services: (users.get(login.id) ?? []).map(({ spec }) => spec?.annotations?.name ?? '').sort(),
    }))
}

export function loginToJson(login: RegistryLogin): LoginJson {
  const { id, spec = emptyLoginSpec, credentials, changedWallMs, error, failedWallMs } = login
  const { helper, passwordSecret } = spec
  return {
    ID: id,
    Registry: spec.registry,
    Stack: spec.stack,
    Username: credentials?.username ?? '',
    PasswordSecret: passwordSecret || undefined,
    Helper: helper || undefined,
    RenewEvery: helper ? spec.renewEveryMs * 1e6 : undefined,
    ChangedAt: new Date(changedWallMs).toISOString(),
    Error: error || undefined,
    FailingSince: error ? new Date(failedWallMs).toISOString() : undefined,
  }
}
