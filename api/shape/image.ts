/**
 * Converts a node's images to Docker's JSON, for listing images and for showing one image's details
 * and history.
 */

import {
  type ImageDetails,
  type ImageStep,
  type ImageVariant,
  type NodeImage,
  sizeOf,
  UNNAMED,
} from '../../engine/runtime/node-image.ts'
import { formatFamiliar, parseReference } from '../../lib/docker/image-reference.ts'
import type { ImagePlatform } from '../../lib/docker/platform.ts'
import { healthcheck } from './healthcheck.ts'
import { formatTime } from './objects.ts'
import type { JsonObject } from './shape.ts'

/**
 * The first API version (1.44) whose images lack `VirtualSize`, an obsolete duplicate of `Size`.
 */
const API_VERSION_ONE_SIZE = 144
/** The ID that Docker shows for build steps that did not create an image of their own. */
const MISSING = '<missing>'

/**
 * Returns the image's names with a tag, such as `nginx:1`, in the short form that Docker shows.
 * Names with a digest are left out.
 */
export function listTags({ names }: NodeImage): readonly string[] {
  const tagged = names.map(({ name }) => parseReference(name)).filter(({ digest }) => !digest)
  return tagged.map(formatFamiliar).sort()
}

function listDigests({ names }: NodeImage): readonly string[] {
  const all = names
    .filter(({ name }) => !name.startsWith(`${UNNAMED}@`))
    .map(({ name, digest }) => formatFamiliar({ ...parseReference(name), digest }))
  return [...new Set(all)].sort()
}

/**
 * Returns an image's entry in the image list. As in Docker, the shared size and the container count
 * are -1 if they were not computed.
 */
export function imageSummaryToJson(
  image: NodeImage,
  options: {
    readonly version: number
    readonly sharedBytes: number
    readonly containerCount: number
  },
): JsonObject {
  return {
    Id: image.id,
    ParentId: '',
    RepoTags: listTags(image),
    RepoDigests: listDigests(image),
    Created: Math.floor(image.createdMs / 1_000),
    Size: sizeOf(image),
    ...sizeBefore(image, options.version),
    SharedSize: options.sharedBytes,
    Labels: Object.fromEntries(image.labels),
    Containers: options.containerCount,
  }
}

/** Returns an entry of an image's `Manifests`. Containers use only the variant with the image's ID. */
export function variantToJson(image: NodeImage, variant: ImageVariant): JsonObject {
  const { mediaType, digest, sizeBytes: size, contentBytes } = variant
  const isUsed = variant.id === image.id
  const unpackedBytes = isUsed ? sizeOf(image) : 0
  const platform = platformToJson(variant.platform)
  return {
    ID: digest,
    Descriptor: { mediaType, digest, size, platform },
    Available: true,
    Size: { Content: contentBytes, Total: contentBytes + unpackedBytes },
    Kind: 'image',
    ImageData: {
      Platform: platform,
      Containers: isUsed ? image.users.map(({ taskId }) => taskId) : [],
      Size: { Unpacked: unpackedBytes },
    },
  }
}

/** Returns a platform as an OCI object. */
export function platformToJson({ os, architecture, variant }: ImagePlatform): JsonObject {
  return { architecture, os, ...(variant === '' ? {} : { variant }) }
}

export function imageToJson(image: NodeImage, details: ImageDetails, version: number): JsonObject {
  const { os, architecture, variant } = details.platform
  const { containerId = '', image: name = '', imageId = '' } = details.origin ?? {}
  return {
    Id: image.id,
    RepoTags: listTags(image),
    RepoDigests: listDigests(image),
    Parent: image.parentId || imageId,
    Comment: details.comment,
    Created: formatTime(image.createdMs),
    DockerVersion: details.dockerVersion,
    Author: details.author,
    Config: configToJson(image, details),
    // Docker dropped `Container` and `ContainerConfig` in API 1.45. They are sent for all API
    // versions anyway, because docker-compose 1.29 needs them.
    Container: containerId,
    ContainerConfig: { ...configToJson(image, details), ...(name === '' ? {} : { Image: name }) },
    Architecture: architecture,
    ...(variant === '' ? {} : { Variant: variant }),
    Os: os,
    ...(details.osVersion === '' ? {} : { OsVersion: details.osVersion }),
    Size: sizeOf(image),
    ...sizeBefore(image, version),
    GraphDriver: { Name: 'containerd', Data: null },
    RootFS: { Type: 'layers', Layers: details.diffIds },
    Metadata: { LastTagTime: formatTime(0) },
  }
}

/**
 * Returns the history of an image in Docker's JSON format, last build step first. If the node still
 * has the image that a step produced, the step shows that image's ID. The parameter `all` holds the
 * node's images.
 */
export function historyToJson(
  image: NodeImage,
  { history }: ImageDetails,
  all: readonly NodeImage[],
): readonly JsonObject[] {
  const layers = [...image.layers]
  // Some image builders do not record build steps. In that case, the history has one entry per
  // layer, each with the image's creation time.
  const { createdMs: builtMs } = image
  const unknown: ImageStep = { createdMs: builtMs, createdBy: '', comment: '', hasLayer: true }
  const steps = history.length > 0 ? history : layers.map(() => unknown)
  const shown = steps.map(({ createdMs, createdBy, comment, hasLayer }) => ({
    Id: MISSING,
    Created: Math.floor(createdMs / 1_000),
    CreatedBy: createdBy,
    Tags: null,
    Size: hasLayer ? (layers.shift()?.sizeBytes ?? 0) : 0,
    Comment: comment,
  }))
  let next: NodeImage | undefined = image
  return shown.toReversed().map((step) => {
    const own = next
    if (own === undefined) return step
    next = all.find(({ id }) => id === own.parentId)
    const tags = listTags(own)
    return { ...step, Id: own.id, Tags: own === image || tags.length > 0 ? tags : null }
  })
}

function sizeBefore(image: NodeImage, version: number): JsonObject {
  return version < API_VERSION_ONE_SIZE ? { VirtualSize: sizeOf(image) } : {}
}

function configToJson(image: NodeImage, details: ImageDetails): JsonObject {
  const { entrypoint, command, healthcheck: check, stopSignal } = details
  return {
    User: details.user,
    ...setOf('ExposedPorts', details.ports),
    Env: details.env,
    Cmd: command.length === 0 ? null : command,
    ...(check === undefined ? {} : { Healthcheck: healthcheck.write(check) }),
    ...setOf('Volumes', details.volumes),
    WorkingDir: details.directory,
    Entrypoint: entrypoint.length === 0 ? null : entrypoint,
    OnBuild: details.onBuild.length === 0 ? null : details.onBuild,
    Labels: Object.fromEntries(image.labels),
    ...(stopSignal === '' ? {} : { StopSignal: stopSignal }),
    ...(details.shell.length === 0 ? {} : { Shell: details.shell }),
  }
}

/**
 * Encodes a set of names as a JSON field called `name`, in Docker's form: `{"80/tcp": {}}`. Returns
 * an object with only that field, or an empty object if the set is empty.
 */
export function setOf(name: string, keys: readonly string[]): JsonObject {
  return keys.length === 0 ? {} : { [name]: Object.fromEntries(keys.map((key) => [key, {}])) }
}
