/**
 * Decides whether an image can be removed from a node, and which of its names to remove. The rules
 * and messages match `docker rmi`, with one exception: removal never leaves a dangling (unnamed)
 * image. So if a container uses an image, the image's last name cannot be removed, even with
 * `--force`.
 */

import { parseReference } from '../../lib/docker/image-reference.ts'
import { SHORT_ID_LENGTH } from '../../lib/docker/short-id.ts'
import { SwarmError } from '../../lib/errors.ts'
import {
  type ImageName,
  isImageId,
  listMatchingNames,
  type NodeImage,
  UNNAMED,
} from '../runtime/node-image.ts'

/**
 * Returns the image names to remove. Throws if Docker would refuse the removal, for example because
 * a container uses the image. The error is a SwarmError with the code `already-exists`, because the
 * API maps that code to Docker's HTTP status 409.
 */
export function planRemoval(
  image: NodeImage,
  reference: string,
  { force }: { readonly force: boolean },
): readonly ImageName[] {
  const isById = isImageId(image, reference)
  const meant = isById
    ? image.names
    : withDigestNames(image, listMatchingNames(image.names, reference))
  // tsswarm stores an untagged image under a hidden placeholder name, which remains if the image is
  // tagged later. Remove the placeholder together with the last visible name.
  const isLast = image.names.every((name) => meant.includes(name) || isHidden(name))
  const going = isLast && meant.length > 0 ? image.names : meant
  const id = shorten(image.id.replace('sha256:', ''))
  const refuse = (remedy: string, reason: string): never => {
    throw conflict(`unable to delete ${id} (${remedy}) - ${reason}`)
  }
  if (isById && !force && countRepositories(image) > 1)
    refuse('must be forced', 'image is referenced in multiple repositories')
  if (going.length < image.names.length) return going
  const running = image.users.find(({ isRunning }) => isRunning)
  const user = running ?? image.users[0]
  if (user === undefined) return going
  const container = shorten(user.taskId)
  if (!isById && !force)
    throw conflict(
      `unable to remove repository reference "${reference}" (must force) - container ${container} is using its referenced image ${id}`,
    )
  if (running !== undefined)
    refuse('cannot be forced', `image is being used by running container ${container}`)
  if (!force) refuse('must be forced', `image is being used by stopped container ${container}`)
  return going
}

/**
 * Returns the intermediate build images to remove along with `image`: the unnamed ones that no
 * other image or container needs.
 */
export function listUnneededSteps(
  images: readonly NodeImage[],
  image: NodeImage,
): readonly NodeImage[] {
  const steps: NodeImage[] = []
  let child = image
  for (;;) {
    const { id, parentId } = child
    const parent = images.find((each) => each.id === parentId)
    if (parent === undefined || !parent.names.every(isHidden) || parent.users.length > 0)
      return steps
    if (images.some((each) => each.parentId === parentId && each.id !== id)) return steps
    steps.push(parent)
    child = parent
  }
}

/** Whether this is an intermediate build image. These images are listed only on request. */
export function isBuildStep(images: readonly NodeImage[], { id, names }: NodeImage): boolean {
  return names.every(isHidden) && images.some(({ parentId }) => parentId === id)
}

/**
 * Extends `going`, the image names that the user asked to remove. As in Docker, a repository that
 * loses its last tag also loses its names that contain a digest. Pulling an image for a service
 * creates such a name.
 */
function withDigestNames({ names }: NodeImage, going: readonly ImageName[]): readonly ImageName[] {
  const isTag = ({ name }: ImageName): boolean => !name.includes('@')
  const emptied = new Set(going.filter(isTag).map(repositoryOf))
  for (const name of names)
    if (isTag(name) && !going.includes(name)) emptied.delete(repositoryOf(name))
  return names.filter((name) => going.includes(name) || emptied.has(repositoryOf(name)))
}

function countRepositories({ names }: NodeImage): number {
  return new Set(names.filter((name) => !isHidden(name)).map(repositoryOf)).size
}

function repositoryOf({ name }: ImageName): string {
  const { registry, repository } = parseReference(name)
  return `${registry}/${repository}`
}

/**
 * Whether an image name is an internal placeholder that users do not see. Untagged images get one,
 * because containerd keeps only named images.
 */
function isHidden({ name }: ImageName): boolean {
  return name.startsWith(`${UNNAMED}@`)
}

function shorten(id: string): string {
  return id.slice(0, SHORT_ID_LENGTH)
}

function conflict(reason: string): SwarmError {
  return new SwarmError('already-exists', `conflict: ${reason}`)
}
