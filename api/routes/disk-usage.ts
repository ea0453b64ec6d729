/**
 * Reports this node's disk usage (`docker system df`) for images, containers' writable data, and
 * volumes. Only the requested types are measured, because measuring can mean reading many files.
 */

import { listCache } from '../../engine/builds/build-cache.ts'
import { isBuildStep } from '../../engine/images/image-removal.ts'
import { type ImageLayer, type NodeImage, sizeOf } from '../../engine/runtime/node-image.ts'
import { refusal } from '../../lib/errors.ts'
import { readFacts } from '../containers/container-facts.ts'
import { ignoreNotFound } from '../errors.ts'
import type { ApiRequest } from '../request.ts'
import { type Answer, type Api, json, type Route } from '../route.ts'
import { cacheToJson, sizeOfCache } from '../shape/build-cache.ts'
import { imageSummaryToJson } from '../shape/image.ts'
import type { JsonObject } from '../shape/shape.ts'
import { volumeToJson } from '../shape/volume.ts'
import { listOwn, measure, newestFirst, summaryToJson } from './containers/containers.ts'
import { listShared } from './images/images.ts'

const TYPES = ['image', 'container', 'volume', 'build-cache']
/**
 * API version 1.42 changed the disk usage endpoint in two ways:
 * - Clients can request the disk usage of a single object type.
 * - The reply omits the total build cache size, which clients compute themselves.
 */
const API_VERSION_TYPES = 142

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
  return json({
    ...(isWanted('image') ? showImages(images, ask.version) : {}),
    ...(isWanted('container') ? { Containers: await showContainers(api, images) } : {}),
    ...(isWanted('volume') ? { Volumes: await showVolumes(api) } : {}),
    ...(isWanted('build-cache') ? { BuildCache: listCache(images).map(cacheToJson) } : {}),
    ...(knowsTypes ? {} : { BuilderSize: sizeOfCache(listCache(images)) }),
  })
}

function showImages(images: readonly NodeImage[], version: number): JsonObject {
  const layers = new Map(
    images.flatMap((image) =>
      image.layers.map((layer): [string, ImageLayer] => [layer.chainId, layer]),
    ),
  )
  const shared = listShared(images)
  return {
    LayersSize: sizeOf({ layers: [...layers.values()] }),
    Images: images
      .filter((image) => !isBuildStep(images, image))
      .map((image) =>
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
async function showContainers(
  api: Api,
  images: readonly NodeImage[],
): Promise<readonly JsonObject[]> {
  const { factsOf } = await readFacts(api)
  const shown: JsonObject[] = []
  for (const task of newestFirst(listOwn(api)))
    shown.push({
      ...summaryToJson(task, { ...factsOf(task), nowMs: api.wallMs() }),
      ...(await measure(api, task, images)),
    })
  return shown
}

async function showVolumes({ backend }: Api): Promise<readonly JsonObject[]> {
  const shown: JsonObject[] = []
  for (const volume of await backend.volumes.list()) {
    const size = await backend.volumes.measure(volume.name).catch(ignoreNotFound)
    // Skip the volume, because it was removed after it was listed.
    if (size === undefined) continue
    const UsageData = { Size: size, RefCount: volume.taskIds.length }
    shown.push({ ...volumeToJson(volume), UsageData })
  }
  return shown
}
