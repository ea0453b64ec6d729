/** Reads the services that a stack has before a deployment. */
import { isCode } from '../../lib/errors.ts'
import type { Json } from '../../lib/json/json.ts'
import type { Client } from '../client.ts'

/** Returns the specs of the stack's services. A new stack has none. */
export async function listDeployed(client: Client, stack: string): Promise<readonly Json[]> {
  try {
    const objects = await client.ask('GET /stacks/:name', { name: stack })
    return objects.Services.map((service) => service.Spec)
  } catch (error) {
    if (isCode(error, 'not-found')) return []
    throw error
  }
}
