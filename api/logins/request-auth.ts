/**
 * Finds the credentials for an API request that makes this node ask a registry. The backend shows
 * only the logins that its caller may use. A worker cannot read any, and uses only the client's.
 */
import { joinRegistryAuths, parseRegistryAuth } from '../../lib/docker/registry-auth.ts'
import { ignoreRefusal } from '../../lib/errors.ts'
import {
  findRegistry,
  findRegistryAuth,
  findServiceLogin,
  type ImageUse,
  toAuth,
} from '../../manager/model/logins/logins.ts'
import type { View } from '../../manager/store/view.ts'
import type { RegistryLogin } from '../../proto/gen/logins.ts'
import type { Backend } from '../backend.ts'

/**
 * Returns the credentials for resolving a service's image. Docker's clients do not say which stack
 * they deploy, so without a stack, the logins of the caller's stacks are tried last.
 */
export async function findResolveAuth(backend: Backend, use: ImageUse): Promise<string> {
  const view = await readLogins(backend)
  if (view === undefined) return use.registryAuth ?? ''
  const guesses = use.stack === undefined ? listStackLogins(view, use.image) : []
  return joinRegistryAuths([findRegistryAuth(view, use), ...guesses.map(toAuth)])
}

/** Returns the credentials for a pull, a push or a build: the client's own, or else a login. */
export async function findTransferAuth(backend: Backend, use: ImageUse): Promise<string> {
  const { image, stack, registryAuth = '' } = use
  if (parseRegistryAuth(registryAuth) !== undefined) return registryAuth
  const view = await readLogins(backend)
  return (view && findRegistryAuth(view, { image, stack })) || registryAuth
}

/** A login comes first if a service already pulls from the same repository with it. */
function listStackLogins(view: View, image: string): readonly RegistryLogin[] {
  const registry = findRegistry(image)
  const logins = [...view.logins.list()].filter(
    ({ spec }) => spec?.registry === registry && spec?.stack !== '',
  )
  if (logins.length < 2) return logins
  const used = new Set(
    [...view.services.list()]
      .filter(({ spec }) => withoutTag(spec?.task?.container?.image ?? '') === withoutTag(image))
      .map((service) => findServiceLogin(view, service)?.id),
  )
  return logins.sort((left, right) => Number(used.has(right.id)) - Number(used.has(left.id)))
}

function withoutTag(image: string): string {
  return image.replace(/@.*/s, '').replace(/:[\w.-]{1,128}$/, '')
}

/** This manager's own copy is enough, so pulls and builds also work without a quorum. */
function readLogins(backend: Backend): Promise<View | undefined> {
  return backend.read('stale').catch(ignoreRefusal)
}
