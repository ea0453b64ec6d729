/**
 * Replaces node, service and network IDs in messages with names, which are easier for users to
 * recognize. An ID in parentheses is kept, because it already follows the name, as in Docker's
 * `name (ID)`.
 */
import { ID_LENGTH } from '../../lib/id.ts'
import { nameOfNode } from '../../manager/model/node.ts'
import type { View } from '../../manager/store/view.ts'
import type { Backend } from '../backend.ts'

const IDS = new RegExp(`(?<!\\()\\b[0-9a-z]{${ID_LENGTH}}\\b`, 'g')

/**
 * Returns the text with names instead of IDs. Unknown IDs are kept. On a worker, the text stays
 * unchanged, because workers do not know the names.
 */
export async function withNames(backend: Backend, text: string): Promise<string> {
  if (text.search(IDS) < 0 || !backend.local().isManager) return text
  const view = await backend.read('stale').catch(() => undefined)
  return view === undefined ? text : text.replaceAll(IDS, (id) => findName(view, id) ?? id)
}

function findName(view: View, id: string): string | undefined {
  const node = view.nodes.get(id)
  const name =
    node === undefined
      ? (view.services.get(id) ?? view.networks.get(id))?.spec?.annotations?.name
      : nameOfNode(node)
  return name || undefined
}
