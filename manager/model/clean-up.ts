/**
 * Says which of a node's images and volumes a clean-up must spare, because a service names them. It
 * does not matter whether the service has a task, or where. A volume that has a home is spared too.
 */
import {
  findReference,
  formatReference,
  type ImageReference,
} from '../../lib/docker/image-reference.ts'
import { refusal, SwarmError } from '../../lib/errors.ts'
import type { CleanUpCandidates, NeededObjects } from '../../proto/gen/images.ts'
import { emptyTask, type Node, type Service } from '../../proto/gen/objects.ts'
import { emptyContainerSpec } from '../../proto/gen/specs.ts'
import { emptyPlatform } from '../../proto/gen/types.ts'
import { CLEAN_UP_CANDIDATES_MAX } from '../../rules/node-reports.ts'
import { BUILD_LABEL } from '../../rules/stack/mapping.ts'
import { expandContainer } from '../../rules/task-template.ts'
import type { View } from '../store/view.ts'
import { listUsedImages } from './images/copies.ts'
import { ImageHolders } from './images/holders.ts'
import { isGlobal } from './mode.ts'

/** Stands for every slot in a name, because a service that was scaled down may grow again. */
const ANY_SLOT = 987_654_321

export function findNeeded(
  view: View,
  nodeId: string,
  candidates: CleanUpCandidates,
): NeededObjects {
  const { images, volumes } = candidates
  const node = view.nodes.get(nodeId)
  if (node === undefined)
    throw new SwarmError('not-found', `node ${nodeId} is not part of the swarm`)
  if (Math.max(images.length, volumes.length) > CLEAN_UP_CANDIDATES_MAX)
    throw refusal(
      `a node may ask about at most ${CLEAN_UP_CANDIDATES_MAX} images or volumes at once`,
    )
  const services = [...view.services.list()]
  const keys = new Set(images.length === 0 ? [] : listImageKeys(view))
  const mounted = new Set(
    volumes.length === 0 ? [] : services.flatMap((each) => listVolumeNames(each, node)),
  )
  const managed = new Set(volumes.length === 0 ? [] : listManagedNames(view))
  const perSlot = [...mounted]
    .map((name) => name.split(String(ANY_SLOT)))
    .filter((parts) => parts.length > 1)
  return {
    images: images
      .filter(({ name, digest }) => keys.has(name) || keys.has(digest))
      .map(({ name }) => name),
    volumes: volumes.filter(
      (name) =>
        mounted.has(name) || managed.has(name) || perSlot.some((parts) => hasSlot(name, parts)),
    ),
  }
}

/** After a restore of the swarm, only the nodes' copies may show that a name had a home. */
function listManagedNames(view: View): readonly string[] {
  const stored = [...view.volumes.list()].filter(
    ({ nodeId, settings, isForgotten }) => !isForgotten && (nodeId !== '' || settings?.perNode),
  )
  const copies = [...view.nodes.list()].flatMap(
    ({ description }) => description?.volumeSupport?.copies ?? [],
  )
  return [...stored, ...copies].map(({ name }) => name)
}

/** Returns the digests or full names of the images that services run, or would roll back to. */
function listImageKeys(view: View): readonly string[] {
  const holders = new ImageHolders(view)
  return [...listUsedImages(view), ...listBuilds(view)]
    .flatMap((reference) => [reference, holders.pin(reference)])
    .map((reference) => reference.digest ?? formatReference(reference))
}

/** A service with a large folder runs an image on top of its build, and the next folder needs that build. */
function listBuilds(view: View): readonly ImageReference[] {
  return [
    ...[...view.services.list()].map(({ spec }) => spec),
    ...[...view.stacks.list()].flatMap(({ services }) => services),
  ].flatMap((spec) => {
    const [, image] = spec?.annotations?.labels.get(BUILD_LABEL)?.split(' ') ?? []
    return (image && findReference(image)) || []
  })
}

/** Returns the names that the service's tasks would mount on the node. */
function listVolumeNames(service: Service, { id, description }: Node): readonly string[] {
  const { spec } = service
  const mounts = (spec?.task?.container?.mounts ?? []).filter(({ type }) => type === 'volume')
  const slot = isGlobal(service) ? 0 : ANY_SLOT
  const task = {
    ...emptyTask,
    serviceId: service.id,
    serviceAnnotations: spec?.annotations,
    nodeId: id,
    slot,
  }
  const host = {
    hostname: description?.hostname ?? '',
    platform: description?.platform ?? emptyPlatform,
  }
  return orNone(() =>
    expandContainer({ ...emptyContainerSpec, mounts }, task, host).mounts.map(
      ({ source }) => source,
    ),
  )
}

/** Returns whether the name consists of the parts, with one slot number between all of them. */
function hasSlot(name: string, parts: readonly string[]): boolean {
  const start = parts[0]?.length ?? 0
  const length = (name.length - parts.join('').length) / (parts.length - 1)
  const slot = name.slice(start, start + length)
  return /^\d+$/.test(slot) && parts.join(slot) === name
}

/** A value that no task can use needs nothing. */
function orNone(list: () => readonly string[]): readonly string[] {
  try {
    return list()
  } catch (error) {
    if (error instanceof SwarmError) return []
    throw error
  }
}
