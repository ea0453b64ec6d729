/** Reads the services that a stack has before a deployment. */
import { isCode } from '../../lib/errors.ts'
import { at, type Json, listAt } from '../../lib/json/json.ts'
import type { Client } from '../client.ts'

/** Returns the specs of the stack's services. A new stack has none. */
export async function listDeployed(client: Client, stack: string): Promise<readonly Json[]> {
  try {
    const objects = await client.get(`/tsswarm/v1/stacks/${encodeURIComponent(stack)}`)
    return listAt(objects, 'Services').map((service) => at(service, 'Spec'))
  } catch (error) {
    if (isCode(error, 'not-found')) return []
    throw error
  }
}
