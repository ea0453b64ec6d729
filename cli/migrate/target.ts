/** Reads the swarm that a migration moves stacks into. */
import { isCode, refusal } from '../../lib/errors.ts'
import { type Json, listAt } from '../../lib/json/json.ts'
import type { Client } from '../client.ts'
import type { Target } from './swarms.ts'

export async function readTarget(client: Client): Promise<Target> {
  const volumes = await client.ask('GET /volumes', {}).catch((error: unknown) => {
    if (!isCode(error, 'not-found')) throw error
    throw refusal(
      `${client.host} is no tsswarm daemon: choose the new swarm with --context, and unset DOCKER_HOST`,
      'failed-precondition',
    )
  })
  const list = async (path: string): Promise<readonly Json[]> => listAt(await client.get(path))
  const [info, nodes, services, networks, secrets, configs] = await Promise.all([
    client.get('/info'),
    list('/nodes'),
    list('/services'),
    list('/networks'),
    list('/secrets'),
    list('/configs'),
  ])
  return { info, nodes, services, networks, secrets, configs, volumes }
}
