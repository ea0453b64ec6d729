/**
 * Removes an image from all nodes. A node that pulled the image for a service has it only by
 * digest, without the tag. The image is therefore first removed by tag, and the untagged copies are
 * then removed by ID.
 */
import { isCode, messageOf } from '../../lib/errors.ts'
import { type Json, labelsAt, listAt, textAt } from '../../lib/json/json.ts'
import type { Invocation } from '../command.ts'
import { hasTags, type ImageNode } from './swarm-images.ts'

/**
 * Removes the image from the given nodes. Throws if no node has the image. If any nodes refuse, the
 * error has one line for each.
 */
export async function removeEverywhere(
  { flags, world }: Invocation,
  nodes: readonly ImageNode[],
  name: string,
): Promise<void> {
  const query = flags.has('force') ? { force: '1' } : {}
  const failures: string[] = []
  const missing = new Map<ImageNode, unknown>()
  const prefixOf = (node: ImageNode): string => (nodes.length === 1 ? '' : `${node.name}: `)
  const remove = async (node: ImageNode, reference: string): Promise<readonly Json[]> => {
    try {
      const gone = listAt(await node.client.delete(`/images/${encodeURI(reference)}`, query))
      if (flags.has('json')) world.print(JSON.stringify(gone))
      else for (const line of formatRemoved(gone)) world.print(`${prefixOf(node)}${line}`)
      return gone
    } catch (error) {
      if (isCode(error, 'not-found')) missing.set(node, error)
      else failures.push(`${prefixOf(node)}${messageOf(error)}`)
      return []
    }
  }
  const ids = new Set<string>()
  for (const node of nodes) {
    // The first deleted ID in the response is the image itself. Any others are intermediate build
    // images.
    const id = (await remove(node, name)).map((each) => textAt(each, 'Deleted')).find(Boolean)
    if (id !== undefined) ids.add(id)
  }
  if (missing.size === nodes.length) throw missing.values().next().value
  for (const node of [...missing.keys()])
    for (const id of ids) if (await hasCopy(node, id)) await remove(node, id)
  if (failures.length > 0) throw new Error(failures.join('\n'))
}

/** Whether the node has an untagged copy of the image. */
async function hasCopy({ client }: ImageNode, id: string): Promise<boolean> {
  try {
    return !hasTags(await client.get(`/images/${id}/json`))
  } catch (error) {
    if (isCode(error, 'not-found')) return false
    throw error
  }
}

/**
 * Formats the daemon's response to an image removal. Returns one line for each removed tag or
 * image, such as `Untagged: shop:6`.
 */
export function formatRemoved(removed: readonly Json[]): readonly string[] {
  return removed.flatMap((each) => [...labelsAt(each)].map(([key, value]) => `${key}: ${value}`))
}
