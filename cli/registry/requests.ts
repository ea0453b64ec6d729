/** Stores the logins that a Compose file declares. */
import { SwarmError } from '../../lib/errors.ts'
import type { StackLogin } from '../../lib/stack/map-logins.ts'
import type { Invocation } from '../command.ts'

/** A registry that is down does not stop a deployment, because the nodes may have its images. */
export async function storeStackLogins(
  { client, world }: Pick<Invocation, 'client' | 'world'>,
  logins: readonly StackLogin[],
  { stack, isPlan }: { readonly stack: string; readonly isPlan: boolean },
): Promise<void> {
  for (const { registry, readBody, refuse } of logins) {
    if (isPlan) {
      world.warn(`note: a deployment logs in to ${registry}, and a plan does not`)
      continue
    }
    await client
      .ask('POST /registries/:name', { name: registry, stack, body: readBody() })
      .catch((error: unknown) => {
        // An error without a status means that the daemon itself cannot be reached.
        if (!(error instanceof SwarmError) || error.facts['status'] === undefined) throw error
        const reason = error.message.replace(/^Error response from daemon: /, '')
        if (error.code !== 'unavailable') throw refuse(reason)
        world.warn(`warning: ${reason}`)
      })
  }
}
