/** Builds nodes that report built images, and services that use them. */
import {
  emptyLoadedImage,
  type ImageOrigin,
  type LoadedImage,
  type Node,
  type Service,
} from '../proto/gen/objects.ts'
import { node, service } from './build.ts'

export function digestOfBuild(number: number): string {
  return `sha256:${String(number).repeat(64)}`
}

/** Returns a build of `shop:7`. Higher numbers are newer. An empty name makes it a copy. */
export function buildOf(
  number: number,
  { name = 'docker.io/library/shop:7', ...origin }: Partial<ImageOrigin & { name: string }> = {},
): LoadedImage {
  const platforms = [{ os: 'linux', architecture: 'amd64' }]
  return {
    ...emptyLoadedImage,
    name,
    digest: digestOfBuild(number),
    mediaType: 'application/vnd.oci.image.manifest.v1+json',
    origin: { taggedMs: number, built: true, pushed: false, platforms, stack: '', ...origin },
  }
}

/** Returns a ready node with these images. It is a manager unless its ID starts with `w`. */
export function holder(
  id: string,
  images: readonly LoadedImage[] = [],
  part: Parameters<typeof node>[0] = {},
): Node {
  return node({
    id,
    ...(part.spec && { spec: part.spec }),
    ...(id.startsWith('w') ? {} : { member: { raftId: 1, nodeId: id, addr: '10.0.0.1:2377' } }),
    status: { state: 'ready', addr: '10.0.0.1', ...part.status },
    description: {
      hostname: id,
      imagePort: 2_377,
      loadedImages: images.filter(({ name }) => name !== ''),
      imageCopies: images.filter(({ name }) => name === ''),
      ...part.description,
    },
  })
}

/** Returns a service that is pinned to a build of `shop:7`, or that names only the tag. */
export function userOf(number?: number): Service {
  const image = number === undefined ? 'shop:7' : `shop:7@${digestOfBuild(number)}`
  return service({ spec: { task: { container: { image } } } })
}
