/**
 * `tsswarm stack deploy --atomic`: if any service fails, the whole deployment is rolled back. A
 * newly created stack is removed.
 */
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { type Json, numberAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { usageError } from '../usage-error.ts'
import { changeStack } from './change-stack.ts'

type CommandContext = Pick<Invocation, 'flags' | 'world' | 'client'>

/**
 * Deploys the stack and waits for its services. On failure, it rolls back, waits for the rollback
 * to finish, and throws an error with the reason.
 */
export async function deployAtomically(
  given: CommandContext,
  { stack, send }: { readonly stack: string; readonly send: () => Promise<Json> },
): Promise<void> {
  const { flags, world, client } = given
  if (flags.has('detach'))
    throw usageError(
      '--atomic and --detach cannot be used together: the command must wait to detect failures',
    )
  const path = `/tsswarm/v1/stacks/${encodeURIComponent(stack)}`
  let reply: Json
  try {
    await changeStack(given, async () => {
      reply = await send()
      return reply
    })
  } catch (error) {
    const former = numberAt(reply, 'FormerRevision')
    const reached = numberAt(reply, 'Revision')
    // If nothing was deployed or no service changed, there is nothing to roll back.
    if (reached === former) throw error
    const reason = messageOf(error)
    try {
      if (former === 0) {
        world.warn(`the deployment failed, so the new stack ${stack} is being removed`)
        await client.delete(path, { expected: String(reached) })
      } else {
        world.warn(`the deployment failed, so stack ${stack} is being rolled back`)
        const query = { revision: String(former), expected: String(reached) }
        await changeStack(given, () => client.post(`${path}/rollback`, { query }), {
          isRollback: true,
        })
      }
    } catch (failure) {
      throw new SwarmError(
        'failed-precondition',
        `${reason}\nthe previous state could not be restored: ${messageOf(failure)}`,
      )
    }
    throw new SwarmError('failed-precondition', `${reason}\nthe previous state was restored`)
  }
}
