/** Stores the passwords and keys from a form as secrets. */
import { STACK_LABEL } from '../model/cluster-state.js'
import { encodeBase64 } from '../model/format.js'
import { ask, isRefusal, send } from './api.js'
import { caller } from './caller.js'

/** @import { NewSecret } from '../model/secrets.js' */

/**
 * Creates the secrets, and then runs `use`. Removes them again if a request is refused.
 * @param {readonly NewSecret[]} secrets
 * @param {string} stack the stack to which they belong, or an empty text
 * @param {() => Promise<unknown>} use
 */
export async function withNewSecrets(secrets, stack, use) {
  const Labels = { ...caller.peek()?.Labels, ...(stack && { [STACK_LABEL]: stack }) }
  const ids = []
  try {
    for (const { name, text } of secrets) {
      const body = { Name: name, Labels, Data: encodeBase64(text) }
      /** @type {{ ID: string }} */
      const { ID } = await ask('POST /secrets/create', { body })
      ids.push(ID)
    }
    await use()
  } catch (error) {
    if (isRefusal(error))
      await Promise.allSettled(ids.map((id) => send(`DELETE /secrets/${encodeURIComponent(id)}`)))
    throw error
  }
}
