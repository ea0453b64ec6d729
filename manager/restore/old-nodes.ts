/**
 * Decides what becomes of the nodes in a backup when a new host restores it. A node is lost unless
 * the user names it as a survivor. `restored-state.ts` acts on the result.
 */
import { refusal } from '../../lib/errors.ts'
import type { Node } from '../../proto/gen/objects.ts'
import { nameOfNode } from '../model/node.ts'
import type { View } from '../store/view.ts'

export type OldNodes = {
  readonly survivorIds: ReadonlySet<string>
  /** The survivor that is the new host itself. The host keeps its id, and so its volumes. */
  readonly self: Node | undefined
  /** The lost node whose hostname the new host has. It is removed, and passes its labels on. */
  readonly replaced: Node | undefined
}

const ALL = '*'
const NAMES_MAX = 20

/** `survivors` are hostnames, ids or `*`. Throws if one names no node, or several. */
export function sortOldNodes(view: View, host: Node, survivors: readonly string[]): OldNodes {
  const survivorIds = new Set(
    survivors.flatMap((name) => listNamed(view, name)).map(({ id }) => id),
  )
  const namesakes = [...view.nodes.by('hostname', host.description?.hostname ?? '')]
  // Hosts may share a name such as `debian`, and two hosts must never share an id.
  const self = namesakes.find(
    ({ id, status }) => survivorIds.has(id) && status?.addr === host.status?.addr,
  )
  const [only] = namesakes.length === 1 ? namesakes : []
  return { survivorIds, self, replaced: only && !survivorIds.has(only.id) ? only : undefined }
}

function listNamed(view: View, name: string): readonly Node[] {
  const all = [...view.nodes.list()]
  if (name === ALL) return all
  const named = all.filter((node) => node.id === name || nameOfNode(node) === name)
  if (named.length === 1) return named
  const choices = (named.length === 0 ? all.map(nameOfNode) : named.map(({ id }) => id))
    .toSorted()
    .slice(0, NAMES_MAX)
  throw refusal(
    `the backup has ${named.length === 0 ? 'no node' : 'several nodes named'} "${name}": name one of ${choices.join(', ')}`,
  )
}
