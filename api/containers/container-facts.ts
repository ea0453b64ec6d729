/**
 * Collects data that Docker's clients expect in a container's JSON, but that tasks do not contain:
 * - the image's configuration
 * - the names of networks
 * - the paths of volumes
 *
 * The data is read once for a whole list of containers. Images and volumes are looked up on the
 * node that answers the request.
 */

import type { ImageDetails, NodeImage } from '../../engine/runtime/node-image.ts'
import { ignoreRefusal } from '../../lib/errors.ts'
import { listTaskAddresses } from '../../manager/model/networks.ts'
import type { Network, Task } from '../../proto/gen/objects.ts'
import type { Api } from '../route.ts'
import type { ContainerFacts, ContainerNetwork } from '../shape/container.ts'

export type FactsReader = {
  readonly images: readonly NodeImage[]
  readonly factsOf: (task: Task) => ContainerFacts
}

/**
 * A cache of image configurations by image ID. It never goes stale, because the ID is a hash of the
 * configuration.
 */
type Configs = Map<string, ImageDetails>
const CONFIGS_MAX = 500
/** Each request has a backend of its own, so the server's event log stands for the server. */
const CONFIGS: WeakMap<Api['events'], Configs> = new WeakMap()

/**
 * Collects the container details that clients expect but tasks do not store, such as image
 * settings. Image details are omitted if containerd does not respond.
 */
export async function readFacts(api: Api): Promise<FactsReader> {
  const { backend } = api
  const [images = [], volumes = [], networks] = await Promise.all([
    backend.images.list().catch(ignoreRefusal),
    backend.volumes.list().catch(ignoreRefusal),
    listKnownNetworks(api),
  ])
  const configs = await readConfigs(api, images)
  const volumesByName = new Map(volumes.map((volume) => [volume.name, volume]))
  const standalone = new Map(backend.standalone.list().map((each) => [each.id, each]))
  const links = [...standalone.values()].flatMap(({ id: ownerId, name, options }) =>
    (options?.links ?? []).map(({ containerId: targetId, alias }) => ({
      ownerId,
      name: `/${name}/${alias}`,
      targetId,
      targetName: standalone.get(targetId)?.name ?? targetId,
    })),
  )
  const { bridge } = backend.standalone
  const { nodeId } = backend.local()
  return {
    images,
    factsOf: (task) => {
      const image = findImage(images, task)
      const own = standalone.get(task.id)
      return {
        imageId: own?.imageId ?? image?.id ?? '',
        imageConfig: configs.get(image?.id ?? ''),
        imageLabels: image?.labels ?? new Map(),
        networks: listNetworks(networks, task),
        place: own !== undefined || task.nodeId === nodeId ? backend.findPlace(task.id) : undefined,
        volumes: volumesByName,
        bridge,
        links,
        standalone: own,
      }
    },
  }
}

async function readConfigs(
  { backend, events }: Api,
  images: readonly NodeImage[],
): Promise<Configs> {
  const known = CONFIGS.getOrInsert(events, new Map())
  const used = images.filter(({ users }) => users.length > 0)
  if (known.size > CONFIGS_MAX) known.clear()
  for (const { id } of used) {
    if (known.has(id)) continue
    const found = await backend.images.get(id).catch(ignoreRefusal)
    if (found !== undefined) known.set(id, found.details)
  }
  return known
}

/**
 * Returns this node's local networks and the swarm networks that it knows. A manager knows all
 * swarm networks, but a worker knows only those that its tasks use.
 */
export async function listKnownNetworks({ backend }: Api): Promise<readonly Network[]> {
  const own = backend.standalone.listNetworks()
  if (!backend.local().isManager) return [...own, ...backend.listNetworks()]
  return [...own, ...(await backend.read('stale')).networks.list()]
}

export function findImage(images: readonly NodeImage[], { id }: Task): NodeImage | undefined {
  return images.find(({ users }) => users.some(({ taskId }) => taskId === id))
}

function listNetworks(networks: readonly Network[], task: Task): readonly ContainerNetwork[] {
  return listTaskAddresses(task).map(({ networkId, addresses }) => {
    const network = networks.find(({ id }) => id === networkId)
    const name = network?.spec?.annotations?.name ?? networkId
    return { id: networkId, name, gateway: network?.ipam[0]?.gateway ?? '', addresses }
  })
}
