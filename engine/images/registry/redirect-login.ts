/**
 * Finds the login for a host that a registry redirected to. That host never gets the first
 * registry's credentials. It gets only a login that names it: in the request's `serveraddress`, or
 * in the `authorization` header of its own `hosts.toml`.
 */

import type { ImageReference } from '../../../lib/docker/image-reference.ts'
import { type Credentials, parseAuthorization } from '../../../lib/docker/registry-auth.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { isOwnHost, listEndpoints, type RegistryOptions } from './endpoint.ts'
import { readHostConfig } from './host-config.ts'

/**
 * Returns the credentials for the host of `url`, or undefined if there are none. `given` are the
 * request's credentials. Plain HTTP gets a login only if the host is set up as insecure.
 */
export async function findRedirectLogin(
  url: URL,
  given: Credentials | undefined,
  options: RegistryOptions,
): Promise<Credentials | undefined> {
  const config = await readHostConfig(url.host, options.registryFolders)
  const own = listEndpoints(url.host, options, config).filter((each) => isOwnHost(each, url))
  if (own.length === 0) return undefined
  if (given?.serverHost === url.host) return given
  const header = own
    .flatMap(({ headers }) => Object.entries(headers))
    .find(([name]) => name.toLowerCase() === 'authorization')
  return header === undefined ? undefined : parseAuthorization(header[1])
}

/** Returns the error for a host that refused the request after a redirect. */
export function newRedirectDenial(
  { registry, repository }: ImageReference,
  action: 'pull' | 'push',
  { host }: URL,
): SwarmError {
  const name = `${registry}/${repository}`
  return new SwarmError(
    'permission-denied',
    `${action} access denied for ${name}: the registry redirects to ${host}, which needs its own ` +
      `login: set a valid "authorization" header in /etc/containerd/certs.d/${host}/hosts.toml`,
    { facts: { image: name } },
  )
}
