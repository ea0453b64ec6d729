/**
 * Lists the images on all swarm nodes through one manager. If the connected node is a worker or is
 * not in a swarm, only its own images are listed.
 */
import { isCode, messageOf } from '../../lib/errors.ts'
import { type Json, listAt, textAt, textsAt } from '../../lib/json/json.ts'
import { type Client, encodeFilters, type Query } from '../client.ts'
import type { World } from '../command.ts'

export type SwarmImage = {
  readonly image: Json
  /**
   * The names of the nodes that have the image. Empty if the connected node is not a manager,
   * because only managers can list nodes.
   */
  readonly nodes: readonly string[]
}

/** A swarm node and an API client whose requests go to that node. */
export type ImageNode = { readonly name: string; readonly client: Client }

const BATCH_SIZE = 16

/**
 * Returns the nodes that an image command applies to: all ready nodes when connected to a manager,
 * and otherwise only the connected node.
 */
export async function listImageNodes(client: Client): Promise<readonly ImageNode[]> {
  const own = [{ name: '', client }]
  if (client.node !== undefined) return own
  try {
    const nodes = listAt(await client.get('/nodes'))
    return nodes
      .filter((node) => textAt(node, 'Status', 'State') === 'ready')
      .map((node) => ({
        name: textAt(node, 'Description', 'Hostname'),
        client: client.atNode(textAt(node, 'ID')),
      }))
  } catch (error) {
    // The daemon that the CLI called is not a manager, so it cannot list the other nodes.
    if (isCode(error, 'unavailable')) return own
    throw error
  }
}

/** Lists the images of the given nodes. Prints a warning for each node that does not answer. */
export async function listSwarmImages(
  world: Pick<World, 'warn'>,
  nodes: readonly ImageNode[],
  query: Query,
): Promise<readonly SwarmImage[]> {
  const found = new Map<string, SwarmImage>()
  for (let from = 0; from < nodes.length; from += BATCH_SIZE) {
    const some = nodes.slice(from, from + BATCH_SIZE)
    const lists = await Promise.all(
      some.map(async ({ name, client }) => {
        try {
          return listAt(await client.get('/images/json', query))
        } catch (error) {
          if (nodes.length === 1) throw error
          world.warn(`WARNING: node ${name}: ${messageOf(error)}`)
          return []
        }
      }),
    )
    for (const [at, images] of lists.entries())
      for (const image of images) add(found, image, some[at]?.name ?? '')
  }
  return withCopies([...found.values()])
}

/**
 * Merges untagged copies of an image into the row of the tagged image. A node has such a copy if it
 * pulled the image by digest for a service.
 */
function withCopies(images: readonly SwarmImage[]): readonly SwarmImage[] {
  return [...Map.groupBy(images, ({ image }) => textAt(image, 'Id')).values()].flatMap((same) => {
    const copies = same.find(({ image }) => !hasTags(image))
    const tagged = same.filter((each) => each !== copies)
    if (copies === undefined || tagged.length === 0) return same
    return tagged.map(({ image, nodes }) => ({ image, nodes: [...nodes, ...copies.nodes] }))
  })
}

/**
 * Adds the nodes that hold an untagged copy of an image to that image's `nodes`. A query by name
 * misses these nodes. A copy is untagged if it was pulled by digest.
 */
export async function addCopyNodes(
  images: readonly SwarmImage[],
  nodes: readonly ImageNode[],
): Promise<readonly SwarmImage[]> {
  if (nodes.length < 2) return images
  const filters = encodeFilters({ dangling: ['true'] })
  // Suppress warnings about nodes that do not answer. The query that produced `images` has already
  // printed those warnings.
  const copies = await listSwarmImages({ warn: () => undefined }, nodes, { filters })
  return images.map(({ image, nodes: known }) => {
    const copy = copies.find((each) => textAt(each.image, 'Id') === textAt(image, 'Id'))
    return { image, nodes: [...new Set([...known, ...(copy?.nodes ?? [])])] }
  })
}

export function hasTags(image: Json): boolean {
  return textsAt(image, 'RepoTags').length > 0
}

/**
 * Adds a node's image to the list. If nodes have the same image under different names, each name
 * gets its own row.
 */
function add(found: Map<string, SwarmImage>, image: Json, node: string): void {
  const key = [textAt(image, 'Id'), ...textsAt(image, 'RepoTags')].join(' ')
  const known = found.get(key)
  const nodes = node === '' ? [] : [node]
  found.set(key, { image: known?.image ?? image, nodes: [...(known?.nodes ?? []), ...nodes] })
}
