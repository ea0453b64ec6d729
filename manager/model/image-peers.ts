/**
 * Decides whether a node is allowed to fetch an image from other nodes, and which nodes it fetches
 * from.
 *
 * The nodes that use an image are sorted, with those that already have it first. Every manager
 * computes the same order. The order defines a tree, in which each node fetches from its parent and
 * serves at most two children. If no node has the image, the first node pulls it from the registry.
 * A parent always precedes its children, so the nodes cannot deadlock.
 */

import { crc32c } from '../../lib/crc32c.ts'
import { findReference, parseReference } from '../../lib/docker/image-reference.ts'
import { parseRegistryAuth } from '../../lib/docker/registry-auth.ts'
import type {
  BuiltName,
  HubName,
  ImagePeer,
  ImagePeerList,
  ImageReader,
} from '../../proto/gen/images.ts'
import type { Node, Task } from '../../proto/gen/objects.ts'
import { compareTaskState, isTerminal } from '../../proto/task-state.ts'
import { imageKey } from '../store/schema.ts'
import type { View } from '../store/view.ts'
import { listScarceImages } from './images/copies.ts'
import { canServe, describeHolders, ImageHolders } from './images/holders.ts'
import { withLogin } from './logins/logins.ts'
import { getPeerAddr, matchesPlatform } from './node.ts'
import { getState } from './task.ts'
import { listVolumeImages } from './volumes/orders.ts'

/** The maximum number of nodes that fetch an image from one node at the same time. */
const READERS_PER_NODE = 2
const PEERS_MAX = 8
/**
 * The maximum number of fallback peers to list, for use if fetching an image from the preferred
 * peer fails. Only nodes that already have the image are fallbacks.
 */
const SPARE_MAX = 3

type Ranked = { readonly node: Node; readonly rank: number }

/** Tells a node where it gets an image from. */
export function locateImage(view: View, nodeId: string, image: string): ImagePeerList {
  const all = new ImageHolders(view)
  const reference = parseReference(image)
  const pinned = all.pin(reference)
  const holders = all.listNodes(pinned)
  const isPrivate = all.isPrivate(pinned)
  const node = view.nodes.get(nodeId)
  const { platforms = [] } = all.findPreferred(reference)?.image.origin ?? {}
  // A registry may have the tag too, so it takes over if the nodes' image is of no use here.
  const isUsable =
    holders.some(canServe) && platforms.some((each) => node && matchesPlatform(node, each))
  const note = all.findContested(reference) ? ', and no builder has it' : ''
  return {
    peers: listImagePeers(view, nodeId, image),
    digest: reference.digest === undefined && (isPrivate || isUsable) ? (pinned.digest ?? '') : '',
    isPrivate,
    whereabouts: holders.length === 0 ? '' : describeHolders(holders) + note,
  }
}

/** Tells a node where the image is if its name must stay away from Docker Hub. */
export function findBuiltName(view: View, { image, allTags }: HubName): BuiltName {
  const all = new ImageHolders(view)
  const reference = parseReference(image)
  const nodes = (allTags ? all.listTags(reference) : [reference])
    .filter((each) => all.isPrivate(each))
    .flatMap((each) => {
      const tagged = all.listNodes(each)
      // Only copies without a tag are left once the node that built the image is removed.
      return tagged.length > 0 ? tagged : all.listNodes(all.pin(each))
    })
  return { whereabouts: nodes.length === 0 ? '' : describeHolders([...new Set(nodes)]) }
}

/** Returns the nodes that `nodeId` can fetch the image from, best first. */
export function listImagePeers(view: View, nodeId: string, image: string): readonly ImagePeer[] {
  const all = new ImageHolders(view)
  const reference = parseReference(image)
  const strays = all.listStrayNodes(reference)
  const holders = new Map<string, Ranked>()
  const wanting = new Map<string, Ranked>()
  const add = (to: Map<string, Ranked>, id: string): void => {
    const node = view.nodes.get(id)
    if (node === undefined || to.has(id)) return
    if (id !== nodeId && (!canServe(node) || strays.includes(node))) return
    to.set(id, { node, rank: rankOf(image, id) })
  }
  for (const task of listTasks(view, image))
    if (task.nodeId !== '' && task.nodeId !== nodeId)
      if (hasImage(task)) add(holders, task.nodeId)
      else if (!isTerminal(getState(task))) add(wanting, task.nodeId)
  for (const node of all.listNodes(reference)) if (node.id !== nodeId) add(holders, node.id)
  add(wanting, nodeId)
  const first = [...holders.values()].sort(byRank)
  const others = [...wanting.values()].filter(({ node }) => !holders.has(node.id)).sort(byRank)
  const order = [...first, ...others]
  const own = order.findIndex(({ node }) => node.id === nodeId)
  const above = listAncestors(own, first.length).flatMap((at) => order[at] ?? [])
  const spare = first.filter((each) => !above.includes(each)).slice(0, SPARE_MAX)
  return [...above.slice(0, PEERS_MAX - spare.length), ...spare].map(({ node }) =>
    toPeer(node, holders.has(node.id)),
  )
}

/**
 * Returns a node's right to fetch an image from other nodes:
 * - `allowed`: true if one of the node's tasks uses the image, or would after a volume's move. It is
 *   also true if the node may take the image's second copy.
 * - `credentials`: true if such a task has registry credentials. Private images require them.
 */
export function findImageReader(view: View, nodeId: string, image: string): ImageReader {
  const key = imageKey(image)
  const isMember = view.nodes.get(nodeId) !== undefined && key !== undefined
  const ofTasks = [...(isMember ? view.tasks.by('node', nodeId) : [])]
    .filter((task) => !isTerminal(getState(task)))
    .flatMap((task) => withLogin(view, task).spec?.container ?? [])
  const wanted = [...ofTasks, ...(isMember ? listVolumeImages(view, nodeId) : [])]
  const own = wanted.filter((each) => imageKey(each.image) === key)
  if (own.length > 0 || !isMember)
    return { allowed: own.length > 0, credentials: own.some(hasCredentials) }
  const all = new ImageHolders(view)
  const allowed =
    wanted
      .flatMap((each) => findReference(each.image) ?? [])
      .some((each) => all.pin(each).digest === key) ||
    listScarceImages(view).some(
      ({ reference, takers }) => reference.digest === key && takers.some(({ id }) => id === nodeId),
    )
  return { allowed, credentials: false }
}

/**
 * Returns whether the task's spec contains credentials for the registry. Clients without
 * credentials send an empty object, which does not count.
 */
function hasCredentials({ registryAuth }: { readonly registryAuth: string }): boolean {
  try {
    return parseRegistryAuth(registryAuth) !== undefined
  } catch {
    return false
  }
}

/**
 * Returns the nodes from which node number `own` can fetch an image: its parent in the distribution
 * tree, its grandparent, and so on.
 *
 * The first `holders` nodes already have the image and are the roots. The remaining nodes fill the
 * tree level by level, with two children per parent.
 */
function listAncestors(own: number, holders: number): readonly number[] {
  const above: number[] = []
  for (let at = own; at >= Math.max(holders, 1);) {
    // Compute the parent of node `at`, which supplies the image. If no node has the image yet, node
    // 0 pulls it from the registry.
    at = Math.floor((at - Math.max(holders, 1)) / READERS_PER_NODE)
    above.push(at)
  }
  return above
}

function listTasks(view: View, image: string): Iterable<Task> {
  const key = imageKey(image)
  return key === undefined ? [] : view.tasks.by('image', key)
}

/**
 * Returns whether the task's node pulled the image at some point, even if it removed the image
 * later.
 */
function hasImage(task: Task): boolean {
  const state = getState(task)
  if (isTerminal(state)) return task.status?.container !== undefined
  return compareTaskState(state, 'ready') >= 0
}

function toPeer(node: Node, holder: boolean): ImagePeer {
  return { nodeId: node.id, addr: getPeerAddr(node), holder }
}

/**
 * Returns a key that sets the node's position in the image's distribution tree. Nodes with low keys
 * serve the others. The key depends on the image, to spread this work over all nodes.
 */
function rankOf(image: string, nodeId: string): number {
  return crc32c(new TextEncoder().encode(`${nodeId} ${imageKey(image)}`))
}

function byRank(a: Ranked, b: Ranked): number {
  return a.rank - b.rank || (a.node.id < b.node.id ? -1 : 1)
}
