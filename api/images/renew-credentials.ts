/**
 * Renews registry credentials across services (docs/registries.md). Each service stores its own
 * copy of the credentials, and cannot pull images once the copy expires. So when a user sends new
 * credentials for one service, the copies in other services are replaced too.
 *
 * A copy is replaced only if the new credentials work for that service's image. A copy that belongs
 * to another registry user is kept as long as it works. This node tests the credentials against the
 * registry, and the leader then updates the services (`manager/requests/registry-auth.ts`).
 */
import { setTimeout as delay } from 'node:timers/promises'
import { parseReference } from '../../lib/docker/image-reference.ts'
import { type Credentials, parseRegistryAuth } from '../../lib/docker/registry-auth.ts'
import { isEqual } from '../../lib/equal.ts'
import { SwarmError } from '../../lib/errors.ts'
import { ImageHolders } from '../../manager/model/images/holders.ts'
import { type Copy, listCopies } from '../../manager/requests/registry-auth.ts'
import type { ServiceSpec } from '../../proto/gen/specs.ts'
import { toHttpError } from '../errors.ts'
import type { Api } from '../route.ts'

/**
 * How long a client waits for credential renewal, in milliseconds. After that, the renewal
 * continues in the background.
 */
const WAIT_MS = 5_000

/**
 * Takes a service's new registry credentials and copies them to the other services that have
 * outdated credentials for the same registry. Returns a warning if some services keep their old
 * credentials. Errors also become warnings, because the change that the client requested has
 * already been saved.
 */
export async function renewCredentials(
  api: Api,
  { task }: ServiceSpec,
): Promise<readonly string[]> {
  const { image = '', registryAuth = '' } = task?.container ?? {}
  const given = parseRegistryAuth(registryAuth)
  if (given === undefined) return []
  const { registry } = parseReference(image)
  const renewing = renew(api, { registry, registryAuth, given }).then(
    () => [],
    (error: unknown) => {
      const { message } = toHttpError(error, api.log)
      return [`other services keep their credentials for registry ${registry}: ${message}`]
    },
  )
  const late = `registry ${registry} is slow to respond: the credentials of other services will be renewed later`
  return Promise.race([renewing, delay(WAIT_MS, [late], { ref: false })])
}

type Login = {
  readonly registry: string
  readonly registryAuth: string
  /** The new username and password sent by the client. */
  readonly given: Credentials
}

async function renew({ backend }: Api, { registry, registryAuth, given }: Login): Promise<void> {
  const view = await backend.read('linearizable')
  const holders = new ImageHolders(view)
  const others = listCopies(view, registry).filter((copy) => !isEqual(findOwner(copy), given))
  if (others.length === 0) return
  // Test the new credentials once, before trying them for each image. A wrong password would fail
  // once per image, which could lock the account.
  await backend.images.login(registry, registryAuth)
  const outdated = await Promise.all(
    others.map(async (copy) => {
      const username = findOwner(copy)?.username ?? ''
      const isSameUser = username !== '' && username === given.username
      // The name of an image that was built in the swarm is not sent to Docker Hub.
      if (holders.isPrivate(parseReference(copy.image))) return isSameUser ? [copy] : []
      if (!isSameUser && !(await isRefused(backend, copy))) return []
      return (await isRefused(backend, { ...copy, registryAuth })) ? [] : [copy]
    }),
  )
  const copies = outdated.flat()
  if (copies.length > 0)
    await backend.write({ kind: 'registryAuthRenew', registryAuthRenew: { registryAuth, copies } })
}

function findOwner({ registryAuth }: Copy): Credentials | undefined {
  try {
    return parseRegistryAuth(registryAuth)
  } catch {
    return undefined
  }
}

async function isRefused(
  { images }: Api['backend'],
  { image, registryAuth }: Copy,
): Promise<boolean> {
  try {
    if ((await images.resolveOwn(image)) === undefined)
      await images.resolve({ image, registryAuth })
    return false
  } catch (error) {
    if (!(error instanceof SwarmError)) throw error
    return error.code === 'permission-denied' || error.code === 'unauthenticated'
  }
}
