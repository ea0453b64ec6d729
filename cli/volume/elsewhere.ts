/**
 * Finds a volume that the connected node lacks on the swarm's other nodes. With a context, any
 * manager may answer, so users do not know which node they ask. `remove.ts` and `volume inspect` use it.
 */
import { isCode, SwarmError } from '../../lib/errors.ts'
import type { Json } from '../../lib/json/json.ts'
import type { PlaceJson } from '../../rules/api/volume-status.ts'
import type { Client } from '../client.ts'
import { getVolume } from './calls.ts'

export type Whereabouts = {
  readonly name: string
  /** The volume's home, or else the nodes that have a volume of this name. */
  readonly places: readonly PlaceJson[]
  readonly hasHome: boolean
}

/** Returns undefined if no node has the volume, or if the swarm cannot tell, as on a worker. */
export async function findWhereabouts(
  client: Client,
  name: string,
): Promise<Whereabouts | undefined> {
  const volume = await getVolume(client, name).catch((error: unknown) => {
    if (!(error instanceof SwarmError)) throw error
    return undefined
  })
  const places = volume?.Home ? [volume.Home] : (volume?.Nodes ?? [])
  return places.length === 0 ? undefined : { name, places, hasHome: volume?.Home !== undefined }
}

/** Says where the volume is, and how to run `volume VERB` there. */
export function describeWhereabouts(
  { name, places, hasHome }: Whereabouts,
  verb: 'rm' | 'inspect',
): string {
  const nodes = places.map(({ Node }) => Node).join(', ')
  const where = `this node has no volume ${name}, which is on ${nodes}`
  const ready = places.find(({ NodeState }) => NodeState === 'ready')
  if (ready !== undefined)
    return `${where}: run 'tsswarm --node ${ready.Node} volume ${verb} ${name}'`
  const down = `${where}, which ${places.length > 1 ? 'are' : 'is'} down`
  if (verb === 'inspect') return `${down}: see 'tsswarm volume status ${name}'`
  const last = hasHome ? `run 'tsswarm volume forget ${name}'` : "remove it with 'tsswarm node rm'"
  return `${down}: start that node. If it is gone for good, ${last}`
}

/** Returns the connected node's volume. If only other nodes have one, the error names them. */
export function inspectVolume(client: Client, name: string): Promise<Json> {
  return client.get(`/volumes/${encodeURIComponent(name)}`).catch(async (error: unknown) => {
    const found = isCode(error, 'not-found') ? await findWhereabouts(client, name) : undefined
    throw found ? new SwarmError('not-found', describeWhereabouts(found, 'inspect')) : error
  })
}
