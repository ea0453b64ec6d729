/**
 * Decides which built or loaded images need a second copy, and which nodes may take it. No registry
 * can replace such an image, so the loss of one node must not end a service or its rollback.
 * `node/images/image-copier.ts` has the copies made.
 */
import { crc32c } from '../../../lib/crc32c.ts'
import type { ImageReference } from '../../../lib/docker/image-reference.ts'
import type { LoadedImage, Node } from '../../../proto/gen/objects.ts'
import { isTerminal } from '../../../proto/task-state.ts'
import { IMAGE_COPIES_MAX } from '../../../rules/node-reports.ts'
import type { View } from '../../store/view.ts'
import { isNodeReady, matchesPlatform } from '../node.ts'
import { getState } from '../task.ts'
import { canServe, ImageHolders, listReferences } from './holders.ts'

export type ScarceImage = {
  /** The image's name, with its digest. */
  readonly reference: ImageReference
  /** The nodes that have the image, whether they are up or not. */
  readonly holders: readonly Node[]
  /** The nodes that may take a copy, best first. Empty if no holder can send the image. */
  readonly takers: readonly Node[]
}

const COPIES_MIN = 2
/** Each taker is allowed to read the image, so there are only enough to survive a few refusals. */
const TAKERS_MAX = 3

/** Returns the images that services run, or that a rollback of a service or a stack would run. */
export function listUsedImages(view: View): readonly ImageReference[] {
  return listReferences([
    ...[...view.services.list()].flatMap(({ spec, previousSpec }) => [spec, previousSpec]),
    ...[...view.stacks.list()].flatMap(({ services }) => services),
  ])
}

/** Returns the used images that were built or loaded, and that fewer than two ready nodes have. */
export function listScarceImages(view: View): readonly ScarceImage[] {
  const all = new ImageHolders(view)
  if (all.isEmpty) return []
  const used = listUsedImages(view).map((each) => all.pin(each))
  return [...new Map(used.map((each) => [each.digest, each]))].flatMap(([digest, reference]) => {
    const found = digest === undefined ? undefined : all.find(reference)
    if (found === undefined) return []
    const holders = all.listNodes(reference)
    const senders = holders.filter(canServe)
    if (senders.length >= COPIES_MIN) return []
    const having = new Set([...senders, ...listRunners(view, found.image)].map(({ id }) => id))
    if (having.size >= COPIES_MIN) return []
    const takers = having.size === 0 ? [] : listTakers(view, found.image, having)
    return [{ reference, holders, takers }]
  })
}

/** Returns the nodes that have or are fetching the image for a task. */
function listRunners(view: View, { digest }: LoadedImage): readonly Node[] {
  return [...view.tasks.by('image', digest)]
    .filter((task) => !isTerminal(getState(task)) && !task.status?.error)
    .flatMap(({ nodeId }) => view.nodes.get(nodeId) ?? [])
    .filter(canServe)
}

/**
 * Nodes that could run the image come first. Among them managers do, because they can read every
 * image anyway. The digest spreads the copies over equal nodes.
 */
function listTakers(view: View, image: LoadedImage, having: ReadonlySet<string>): readonly Node[] {
  const { platforms = [] } = image.origin ?? {}
  const rankOf = (node: Node): number =>
    (platforms.some((each) => matchesPlatform(node, each)) ? 0 : 4) +
    (isNodeReady(node) ? 0 : 2) +
    (node.member === undefined ? 1 : 0) +
    (crc32c(new TextEncoder().encode(`${node.id} ${image.digest}`)) >>> 0) / 2 ** 32
  return [...view.nodes.list()]
    .filter((node) => !having.has(node.id) && canTake(node))
    .map((node) => ({ node, rank: rankOf(node) }))
    .sort((a, b) => a.rank - b.rank)
    .slice(0, TAKERS_MAX)
    .map(({ node }) => node)
}

function canTake(node: Node): boolean {
  const { diskFull = false, imageCopies = [] } = node.description ?? {}
  return canServe(node) && !diskFull && imageCopies.length < IMAGE_COPIES_MAX
}
