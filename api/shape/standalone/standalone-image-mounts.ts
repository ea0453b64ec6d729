/**
 * Reads the mounts of type `image`, which only standalone containers have.
 * `engine/volumes/image-mounts.ts` mounts them.
 */
import { cleanTarget } from '../../../engine/containerd/spec/mounts.ts'
import { getNodeImage, type NodeImage } from '../../../engine/runtime/node-image.ts'
import { isCode, refusal, type SwarmError } from '../../../lib/errors.ts'
import { isLocal } from '../../../manager/requests/validate-mounts.ts'
import type { Mount } from '../../../proto/gen/specs.ts'
import { emptyImageMount, type ImageMount } from '../../../proto/gen/standalone.ts'
import { mount } from '../service-spec.ts'
import { fieldsOf, findMember, group, isBlank, object, type Shape, text } from '../shape.ts'

export type RequestedMount = Mount | (ImageMount & { readonly type: 'image' })

const of = fieldsOf<ImageMount>()
/** As in Docker, the mount is read-only whatever `ReadOnly` says. */
const imageMount: Shape<ImageMount> = object(emptyImageMount, {
  Source: of.some('source', text),
  Target: of.some('target', text),
  ImageOptions: group({ Subpath: of.some('subpath', text) }),
})

/** An item of `HostConfig.Mounts`. */
export const requestedMount: Shape<RequestedMount> = {
  read: (json, path) => {
    if (findMember(json, 'Type') !== 'image') return mount.read(json, path)
    const given = imageMount.read(json, path)
    for (const name of ['BindOptions', 'VolumeOptions', 'TmpfsOptions', 'ClusterOptions'])
      if (!isBlank(findMember(json, name))) throw invalid(`field ${name} must not be specified`)
    if (given.source === '') throw invalid('field Source must not be empty')
    if (!isLocal(given.subpath)) throw invalid('subpath must be a relative path within the volume')
    return { ...given, type: 'image', target: cleanTarget(given.target) }
  },
  write: () => undefined,
  isEmpty: () => false,
}

/** Finds the image of a mount. A mount from another container already has the image's ID. */
export function resolveImageMount(
  { source, imageId, target, subpath }: ImageMount,
  images: readonly NodeImage[],
): ImageMount {
  try {
    const { id, names, layers } = getNodeImage(images, imageId || source)
    if (layers.length === 0) throw invalid(`image ${source} has no files`)
    return { source, imageId: id, imageName: names[0]?.name ?? id, target, subpath }
  } catch (error) {
    // After status 404, clients would pull the container's own image.
    throw isCode(error, 'not-found') ? invalid(`${error.message}: pull it first`) : error
  }
}

function invalid(reason: string): SwarmError {
  return refusal(`invalid mount config for type "image": ${reason}`)
}
