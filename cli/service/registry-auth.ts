/** Encodes the user's stored registry credentials (`../image/credentials.ts`) for the daemon. */
import { parseReference } from '../../lib/docker/image-reference.ts'
import { messageOf } from '../../lib/errors.ts'
import type { JsonObject } from '../../lib/json/json.ts'
import type { World } from '../command.ts'
import { findLogin, listServers, toServer } from '../image/credentials.ts'

/**
 * Returns the value of the X-Registry-Auth header: the credentials for the image's registry, or an
 * empty string if there are none. Throws if they cannot be read. A caller that may not need them
 * passes `warn` to get a warning instead.
 */
export function findRegistryAuth(image: string, env: World['env'], warn?: World['warn']): string {
  const found = findAuth(toServer(parseReference(image).registry), env, warn)
  return found === undefined ? '' : Buffer.from(JSON.stringify(found)).toString('base64url')
}

/**
 * Returns the value of the X-Registry-Config header: the credentials of all registries, because a
 * build may need any of them.
 */
export function newRegistryConfig({ env, warn }: World): string {
  const known = listServers(env).map((server) => [server, findAuth(server, env, warn)])
  return Buffer.from(JSON.stringify(Object.fromEntries(known))).toString('base64')
}

function findAuth(server: string, env: World['env'], warn?: World['warn']): JsonObject | undefined {
  try {
    const login = findLogin(server, env)
    return login && { ...login, serveraddress: server }
  } catch (error) {
    if (warn === undefined) throw error
    warn(`WARNING: ${messageOf(error)}`)
    return undefined
  }
}
