/** Finds the copies that the nodes have listed for a volume's name, without reading all nodes. */
import { isEqual } from '../../lib/equal.ts'
import type { NodeCopy } from '../../proto/gen/objects.ts'
import { VOLUME_NAME } from '../../rules/volume-options.ts'
import type { Changed } from '../store/round.ts'
import type { View } from '../store/view.ts'

export type ListedCopy = NodeCopy & { readonly nodeId: string }

export class CopyIndex {
  readonly #byNode = new Map<string, readonly ListedCopy[]>()
  readonly #byName = new Map<string, readonly ListedCopy[]>()

  /** Returns the names whose copies have changed. */
  update(view: View, { all, ids }: Changed): ReadonlySet<string> {
    const touched = new Set<string>()
    const nodeIds = all
      ? new Set([...this.#byNode.keys(), ...[...view.nodes.list()].map(({ id }) => id)])
      : ids.nodes
    for (const nodeId of nodeIds) {
      const before = this.#byNode.get(nodeId) ?? []
      const after = readCopies(view, nodeId)
      if (!all && isEqual(before, after)) continue
      setList(this.#byNode, nodeId, after)
      const named = Map.groupBy(after, ({ name }) => name)
      for (const name of new Set([...before, ...after].map((copy) => copy.name))) {
        const others = this.list(name).filter((copy) => copy.nodeId !== nodeId)
        const copies = [...others, ...(named.get(name) ?? [])]
        copies.sort((a, b) => Number(a.nodeId > b.nodeId) - Number(a.nodeId < b.nodeId))
        setList(this.#byName, name, copies)
        touched.add(name)
      }
    }
    return touched
  }

  list(name: string): readonly ListedCopy[] {
    return this.#byName.get(name) ?? []
  }
}

/** A copy whose name nobody knows any more goes by its volume's id. */
function readCopies(view: View, nodeId: string): readonly ListedCopy[] {
  return (view.nodes.get(nodeId)?.description?.volumeSupport?.copies ?? [])
    .map((copy) => {
      const name = view.volumes.get(copy.volumeId)?.name ?? (copy.name || copy.volumeId)
      return { ...copy, nodeId, name }
    })
    .filter(({ name }) => VOLUME_NAME.test(name))
}

function setList<T>(lists: Map<string, readonly T[]>, key: string, list: readonly T[]): void {
  if (list.length === 0) lists.delete(key)
  else lists.set(key, list)
}
