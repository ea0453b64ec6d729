/**
 * Reports this node's disk usage (`docker system df`) for images, containers' writable data, and
 * volumes. Only the requested types are measured, because measuring can mean reading many files.
 */

import { listCache } from '../../engine/builds/build-cache.ts'
import { isBuildStep } from '../../engine/images/image-removal.ts'
import { type NodeImage, sizeOf } from '../../engine/runtime/node-image.ts'
import { ignoreNotFound, refusal } from '../../lib/errors.ts'
import { readFacts } from '../containers/container-facts.ts'
import { isSet } from '../query.ts'
import type { ApiRequest } from '../request.ts'
import { type Answer, type Api, json, type Route } from '../route.ts'
import { cacheToJson, sizeOfCache } from '../shape/build-cache.ts'
import { imageSummaryToJson } from '../shape/image.ts'
import type { JsonObject } from '../shape/shape.ts'
import { volumeToJson } from '../shape/volumes/volume.ts'
import { listOwn, measure, newestFirst, summaryToJson } from './containers/containers.ts'
import { listShared } from './images/images.ts'

const TYPES = ['image', 'container', 'volume', 'build-cache']
/**
 * API version 1.42 changed the disk usage endpoint in two ways:
 * - Clients can request the disk usage of a single object type.
 * - The reply omits the total build cache size, which clients compute themselves.
 */
const API_VERSION_TYPES = 142
/** From this version on, clients read totals, and get the items in them with `verbose`. */
const API_VERSION_TOTALS = 152

/** The fields that Docker requires of a volume, for data that no container can mount. */
const NO_VOLUME = { Driver: 'local', Mountpoint: '', Labels: {}, Options: {}, Scope: 'local' }

/** The disk usage of one type of object. */
type Usage = {
  readonly Items: readonly JsonObject[]
  readonly ActiveCount: number
  readonly TotalSize: number
  readonly Reclaimable: number
}

type Measured = { readonly item: JsonObject; readonly bytes: number; readonly isActive: boolean }

export const diskUsageRoutes: readonly Route[] = [
  { method: 'GET', path: '/system/df', answer: showDiskUsage, isPatient: true },
]

async function showDiskUsage(api: Api, ask: ApiRequest): Promise<Answer> {
  const knowsTypes = ask.version >= API_VERSION_TYPES
  const given = knowsTypes ? ask.query.getAll('type').filter((type) => type !== '') : []
  const unknown = given.find((type) => !TYPES.includes(type))
  if (unknown !== undefined) throw refusal(`unknown object type: ${unknown}`)
  const isWanted = (type: string): boolean => given.length === 0 || given.includes(type)
  const needsImages = ['image', 'container', 'build-cache'].some(isWanted)
  const images = needsImages ? await api.backend.images.list() : []
  const image = isWanted('image') ? showImages(images, ask.version) : undefined
  const container = isWanted('container') ? await showContainers(api, images) : undefined
  const volume = isWanted('volume') ? await showVolumes(api) : undefined
  const cache = isWanted('build-cache') ? showCache(images) : undefined
  const lists = {
    LayersSize: image?.TotalSize,
    Images: image?.Items,
    Containers: container?.Items,
    Volumes: volume?.Items,
    BuildCache: cache?.Items,
    BuilderSize: knowsTypes ? undefined : cache?.TotalSize,
  }
  if (ask.version < API_VERSION_TOTALS) return json(lists)
  const isVerbose = isSet(ask.query, 'verbose')
  const show = (usage: Usage | undefined): JsonObject | undefined =>
    usage && {
      ...usage,
      TotalCount: usage.Items.length,
      Items: isVerbose ? usage.Items : undefined,
    }
  return json({
    ...(isVerbose ? {} : lists),
    ImageUsage: show(image),
    ContainerUsage: show(container),
    VolumeUsage: show(volume),
    BuildCacheUsage: show(cache),
  })
}

function addUp(all: readonly Measured[]): Usage {
  const unused = all.filter(({ isActive }) => !isActive)
  return {
    Items: all.map(({ item }) => item),
    ActiveCount: all.length - unused.length,
    TotalSize: all.reduce((sum, { bytes }) => sum + bytes, 0),
    Reclaimable: unused.reduce((sum, { bytes }) => sum + bytes, 0),
  }
}

function showCache(images: readonly NodeImage[]): Usage {
  return addUp(
    listCache(images).map((step) => ({
      item: cacheToJson(step),
      bytes: sizeOfCache([step]),
      isActive: step.image.users.length > 0,
    })),
  )
}

/** Returns the size of the images. A layer that they share counts once. */
function sizeOfLayers(images: readonly NodeImage[]): number {
  const layers = new Map(
    images.flatMap((image) => image.layers).map((each) => [each.chainId, each]),
  )
  return sizeOf({ layers: [...layers.values()] })
}

function showImages(images: readonly NodeImage[], version: number): Usage {
  const shared = listShared(images)
  const listed = images.filter((image) => !isBuildStep(images, image))
  const isUsed = ({ users }: NodeImage): boolean => users.length > 0
  return {
    ActiveCount: listed.filter(isUsed).length,
    TotalSize: sizeOfLayers(images),
    Reclaimable: sizeOfLayers(images) - sizeOfLayers(images.filter(isUsed)),
    Items: listed.map((image) =>
      imageSummaryToJson(image, {
        version,
        sharedBytes: sizeOf({
          layers: image.layers.filter(({ chainId }) => shared.has(chainId)),
        }),
        containerCount: image.users.length,
      }),
    ),
  }
}

/**
 * Returns the disk usage of the containers. They are measured sequentially, because each
 * measurement reads many files.
 */
async function showContainers(api: Api, images: readonly NodeImage[]): Promise<Usage> {
  const { factsOf } = await readFacts(api)
  const shown: Measured[] = []
  for (const task of newestFirst(listOwn(api))) {
    const item = {
      ...summaryToJson(task, { ...factsOf(task), nowMs: api.wallMs() }),
      ...(await measure(api, task, images)),
    }
    const isActive = item['State'] !== 'created' && item['State'] !== 'exited'
    shown.push({ item, bytes: Number(item['SizeRw']), isActive })
  }
  return addUp(shown)
}

/** Docker's clients add up the items, so mirrors, old copies and checkpoints are items too. */
async function showVolumes({ backend: { volumes } }: Api): Promise<Usage> {
  const stored = (await volumes.listStored?.()) ?? []
  const shown: Measured[] = []
  for (const volume of await volumes.list()) {
    const reserved = stored.find(({ name, part }) => name === volume.name && part === '')
    const bytes = reserved?.bytes ?? (await volumes.measure(volume.name).catch(ignoreNotFound))
    // Without a size, the volume was removed after it was listed.
    if (bytes !== undefined)
      shown.push(toMeasured(volumeToJson(volume), bytes, volume.taskIds.length))
  }
  for (const { name, part, bytes, isOld } of stored)
    if (part !== '')
      shown.push(toMeasured({ ...NO_VOLUME, Name: `${name} (${part})` }, bytes, isOld ? 0 : 1))
  return addUp(shown)
}

function toMeasured(volume: JsonObject, bytes: number, users: number): Measured {
  const UsageData = { Size: bytes, RefCount: users }
  return { item: { ...volume, UsageData }, bytes, isActive: users > 0 }
}
