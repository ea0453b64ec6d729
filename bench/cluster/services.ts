/**
 * Creates services for simulated agents over HTTP, as users do, and counts their tasks in the
 * leader's store.
 */
import { Agent } from 'node:http'
import { callApi } from '../../deploy/quickstart/api.ts'
import { type Host, mustTsswarm, type State } from '../../deploy/quickstart/cluster.ts'
import { listNodes } from './loopback.ts'

const CREATORS = 16
/**
 * Keep-alive is off, because a request would fail if it reused an idle connection that the daemon
 * had closed.
 */
const CONNECTIONS = new Agent({ keepAlive: false })

export type Services = { readonly tasks: number; readonly services: number }
type Extension = Partial<Record<'Labels' | 'Networks' | 'Mounts', object>>

/**
 * Drains the manager nodes, so that all tasks go to the simulated agents. The agents on the manager
 * nodes are not simulated and would start an actual process for each task.
 */
export async function drainManagers(state: State): Promise<void> {
  const [first] = state.hosts
  if (first === undefined) return
  for (const { ID } of await listNodes(first))
    await mustTsswarm(first, 'node', 'update', '--availability', 'drain', ID)
}

export async function createServices(
  leader: Host,
  { tasks, services }: Services,
  prefix: string,
  extend: (at: number) => Extension = () => ({}),
): Promise<readonly string[]> {
  const ids: string[] = []
  let next = 0
  const create = async (): Promise<void> => {
    for (let at = next++; at < services; at = next++) {
      const Replicas =
        Math.floor((tasks * (at + 1)) / services) - Math.floor((tasks * at) / services)
      const { Labels, Networks, Mounts } = extend(at)
      const body = {
        Name: `${prefix}${at}`,
        Labels,
        TaskTemplate: { ContainerSpec: { Image: 'bench:1', Args: ['run'], Mounts }, Networks },
        Mode: { Replicated: { Replicas } },
      }
      const path = '/services/create'
      const answer = await callApi({
        socket: leader.socket,
        method: 'POST',
        path,
        body,
        agent: CONNECTIONS,
      })
      if (answer.status !== 201) throw new Error(`not created: ${JSON.stringify(answer.body)}`)
      const { ID }: { readonly ID?: string } = Object(answer.body)
      if (ID !== undefined) ids.push(ID)
    }
  }
  await Promise.all(Array.from({ length: CREATORS }, create))
  return ids
}

export async function countRunning(leader: Host): Promise<number> {
  const { body } = await callApi({ socket: leader.socket, path: '/services?status=true' })
  const services: readonly { readonly ServiceStatus?: { readonly RunningTasks?: number } }[] =
    Array.isArray(body) ? body : []
  return services.reduce((sum, { ServiceStatus }) => sum + (ServiceStatus?.RunningTasks ?? 0), 0)
}
